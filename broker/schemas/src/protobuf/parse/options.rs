//! Separates the options that the linker can interpret from those that are only kept as text.
//!
//! Confluent never checks an option against its declaration, so its users' schemas often lack one.

use std::collections::{HashMap, HashSet};

use prost::Message as _;
use prost_reflect::{DescriptorPool, FileDescriptor};
use prost_types::{FileDescriptorProto, UninterpretedOption};

use super::file::{self, File};
use super::literal::Literal;
use super::scan::LIST_KEY;
use super::{Problem, unsigned};
use crate::protobuf::{qualify, scopes};

/// The features of edition 2024, which the linker's `descriptor.proto` lacks.
const NEWER_FEATURES: [&str; 2] = ["enforce_naming_style", "default_symbol_visibility"];

/// The names and values of options as source text, by the descriptor path of their element.
pub(in crate::protobuf) type TextOptions = HashMap<Vec<i32>, Vec<(String, String)>>;

/// Which declared options to interpret.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Interpret {
    All,
    /// Those in `descriptor.proto`.
    Standard,
}

/// Returns whether an option is one that `confluent/meta.proto` declares.
pub(super) fn is_confluent_meta(option: &UninterpretedOption) -> bool {
    let name = option.name.first().filter(|it| it.is_extension).map_or("", |it| &it.name_part);
    name.trim_start_matches('.').starts_with("confluent.") && name.ends_with("_meta")
}

/// Returns the body to link, and the options that it lacks. `bare` is the file without options.
pub(super) fn separate(
    file: &File,
    bare: &FileDescriptor,
    interpret: Interpret,
) -> Result<(Vec<u8>, TextOptions), Problem> {
    let mut as_text = TextOptions::new();
    if file.source.is_none() {
        return Ok((file.body.clone(), as_text));
    }
    let mut proto = FileDescriptorProto::decode(file.body.as_slice())
        .map_err(|error| Problem::new(error.to_string()))?;
    let imports = bare.file_descriptor_proto().dependency.iter().map(String::as_str);
    let resolver = Resolver { bare, visible: imports.chain([bare.name()]).collect(), interpret };
    let mut problem = None;
    file::each_option_list(&mut proto, |kind, path, options| {
        let scope = resolver.scope(path);
        for option in options.extract_if(.., |it| !resolver.resolve(kind, &scope, it)) {
            let name = name(&option);
            let Some(value) = Literal::of(&option) else {
                let why = format!("the value of the option {name} is not in the text format");
                problem.get_or_insert(Problem::new(why).at_path(path));
                continue;
            };
            as_text.entry(path.to_vec()).or_default().push((name, value.to_string()));
        }
        for option in options {
            unsigned::restore(bare.parent_pool(), option);
        }
    });
    problem.map_or_else(|| Ok((proto.encode_to_vec(), as_text)), Err)
}

struct Resolver<'a> {
    bare: &'a FileDescriptor,
    visible: HashSet<&'a str>,
    interpret: Interpret,
}

impl Resolver<'_> {
    /// Returns the full name of the innermost message on `path`, or else the package.
    fn scope(&self, path: &[i32]) -> String {
        let file = self.bare.file_descriptor_proto();
        let mut scope = file.package().to_owned();
        let (mut messages, mut field) = (&file.message_type, file::FILE_MESSAGES);
        for &[number, index] in path.as_chunks().0 {
            let index = usize::try_from(index).ok().filter(|_| number == field);
            let Some(message) = index.and_then(|index| messages.get(index)) else { break };
            scope = qualify(&scope, message.name());
            (messages, field) = (&message.nested_type, file::NESTED_MESSAGES);
        }
        scope
    }

    /// Returns whether to interpret an option of a `kind` of element.
    fn resolve(&self, kind: &str, scope: &str, option: &mut UninterpretedOption) -> bool {
        if option.aggregate_value().starts_with(LIST_KEY) {
            return false;
        }
        match option.name.as_mut_slice() {
            [first, ..] if first.is_extension => self.extension(scope, &mut first.name_part),
            [first, feature, ..] if first.name_part == "features" && feature.is_extension => {
                self.extension(scope, &mut feature.name_part)
            }
            [first, feature] if first.name_part == "features" => {
                !NEWER_FEATURES.contains(&feature.name_part.as_str())
            }
            [first, ..] => {
                let name = format!("google.protobuf.{kind}Options");
                (self.bare.parent_pool().get_message_by_name(&name))
                    .or_else(|| DescriptorPool::global().get_message_by_name(&name))
                    .is_some_and(|it| it.get_field_by_name(&first.name_part).is_some())
            }
            [] => true,
        }
    }

    /// Makes `name` absolute if it is declared. Java writes `confluent.field_meta` even in the
    /// package `io.confluent`, where protoc would search no further.
    fn extension(&self, scope: &str, name: &mut String) -> bool {
        let (scope, relative) = name.strip_prefix('.').map_or((scope, &**name), |it| ("", it));
        let found = scopes(scope)
            .filter_map(|it| self.bare.parent_pool().get_extension_by_name(&qualify(it, relative)))
            .find(|it| self.visible.contains(it.parent_file().name()))
            .filter(|_| self.interpret == Interpret::All);
        let Some(extension) = found else { return false };
        *name = format!(".{}", extension.full_name());
        true
    }
}

fn name(option: &UninterpretedOption) -> String {
    let parts = option.name.iter().map(|part| {
        if part.is_extension { format!("({})", part.name_part) } else { part.name_part.clone() }
    });
    parts.collect::<Vec<_>>().join(".")
}
