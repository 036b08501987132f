//! Tells the linker a file's syntax.
//!
//! In proto3, `prost-reflect` rejects two fields such as `user_name` and `username`, as protoc did
//! before version 22. A file with such fields is linked as proto2 instead. So that it can still be
//! recognized, it states its syntax, while a real proto2 file is linked without one.

use std::collections::HashSet;

use prost_reflect::FileDescriptor;
use prost_types::{DescriptorProto, FileDescriptorProto};

/// Returns the `syntax` to link a file with.
pub(super) fn for_linker(is_proto3: bool, file: &FileDescriptorProto) -> Option<String> {
    let syntax = if file.message_type.iter().any(has_similar_fields) { "proto2" } else { "proto3" };
    is_proto3.then(|| syntax.to_owned())
}

/// Returns whether a linked file was declared as proto3. `FileDescriptor::syntax` can be wrong.
pub(in crate::protobuf) fn is_proto3(file: &FileDescriptor) -> bool {
    file.file_descriptor_proto().syntax.is_some()
}

fn has_similar_fields(message: &DescriptorProto) -> bool {
    let mut seen = HashSet::new();
    !message.field.iter().all(|it| seen.insert(it.name().replace('_', "").to_ascii_lowercase()))
        || message.nested_type.iter().any(has_similar_fields)
}
