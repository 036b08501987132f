//! Turns a schema and its imports into linked descriptors.
//!
//! Each file is read ([`source`] or [`descriptor`]), checked for what would make the linker panic
//! or take quadratic time ([`bounds`]), linked without its options, and checked for what protoc
//! rejects and the linker does not ([`validate`]). Only then are the schema's own options
//! interpreted. Of its imports' options, only the [`features`] matter.

mod bounds;
mod builtin;
mod descriptor;
mod edition;
mod encoded;
mod features;
mod file;
mod linker;
mod literal;
mod options;
mod problem;
mod scan;
mod serialize;
mod source;
mod syntax;
mod unsigned;
mod validate;

use std::collections::{HashMap, HashSet};

use prost::Message as _;
use prost_reflect::{FileDescriptor, MessageDescriptor};

use self::edition::Keyword;
pub(super) use self::features::Features;
use self::file::File;
pub(super) use self::file::{Dependency, Visibility};
use self::linker::Linker;
use self::options::{Interpret, TextOptions};
pub(super) use self::problem::Problem;
pub(super) use self::scan::{is_word, outline};
pub(super) use self::syntax::is_proto3;
use super::numbering::{Indexes, MARKER, Numbering, View};
use crate::Import;

/// The schema's file name while it is linked. No import can have it, as imports are relative.
const LINKED_NAME: &str = "/schema";

/// A value of [`Linked::new_syntax`].
pub(super) const LEGACY_FILES: &str = "a Protobuf file that protoc rejects";

/// How to treat mistakes that do not prevent reading values. Imports are always read leniently.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Strictness {
    Strict,
    Lenient,
}

/// A schema's file, in a pool with everything that it imports, and what the pool cannot hold.
#[derive(Debug)]
pub(super) struct Linked {
    pub(super) file: FileDescriptor,
    /// The imports as declared. Those of `file` are flattened: see [`Linker::header`].
    pub(super) dependencies: Vec<Dependency>,
    /// The imports under the names that a client can load them by.
    loadable: Vec<Dependency>,
    pub(super) is_source: bool,
    pub(super) numbering: Numbering,
    pub(super) text_options: TextOptions,
    /// Whether a descriptor may have options without a declaration. They have no name to print.
    pub(super) drops_unknown_options: bool,
    pub(super) edition: Option<Keyword>,
    /// The `export` or `local` of messages and enums, by full name.
    pub(super) modifiers: HashMap<String, Keyword>,
    /// By full name, for the declarations of all files that have an edition.
    pub(super) features: HashMap<String, Features>,
    /// Syntax that not every parser accepts.
    pub(super) new_syntax: Option<&'static str>,
}

impl Linked {
    pub(super) fn indexes(&self, view: View) -> Indexes {
        self.numbering.indexes(&self.file, view)
    }
}

/// Parses and links `text` with the files that it imports, directly or indirectly.
pub(super) fn link(
    text: &str,
    imports: &[Import<'_>],
    strictness: Strictness,
) -> Result<Linked, Problem> {
    let is_lenient = strictness == Strictness::Lenient;
    let mut linker = Linker::new(imports);
    let mut root = File::read(text, &mut linker.budget)?;
    linker.add_imports(&mut root)?;
    linker.budget.check_options(root.body.len().saturating_sub(root.bare.encoded_len()))?;
    let (file, text_options) = link_root(&mut linker, &root, strictness)?;

    if let Err(problem) = validate::conventions(&file) {
        if !is_lenient {
            return Err(root.locate(problem));
        }
        linker.new_syntax = Some(LEGACY_FILES);
    }
    if !text_options.is_empty() {
        linker.new_syntax.get_or_insert("an undeclared Protobuf option");
    } else if !is_lenient && let Some(problem) = linker.missing_import(&root) {
        return Err(problem);
    }
    let is_written_out = |entry: &MessageDescriptor| {
        root.source.as_ref().is_none_or(|it| it.written_out_entries.contains(entry.path()))
    };
    let has_marker = text.split(['\r', '\n']).any(|line| line == MARKER);
    Ok(Linked {
        numbering: Numbering::new(&file, is_written_out, has_marker),
        file,
        loadable: linker.loadable(&root),
        dependencies: root.header.dependencies,
        is_source: root.source.is_some(),
        text_options,
        // Clients register neither the files of `import option` nor their language's features.
        drops_unknown_options: is_lenient || root.header.edition.is_some(),
        edition: root.header.edition,
        modifiers: root.modifiers,
        features: linker.features,
        new_syntax: linker.new_syntax,
    })
}

/// Links the schema's own file, first without its options and then with them.
fn link_root(
    linker: &mut Linker<'_>,
    root: &File,
    strictness: Strictness,
) -> Result<(FileDescriptor, TextOptions), Problem> {
    let header = linker.header(LINKED_NAME, root)?;
    let imported = linker.pool.clone();
    let bare = linker.add(&header, root)?;
    let with_options = |interpret| {
        let (body, text_options) = options::separate(root, &bare, interpret)?;
        let mut pool = imported.clone();
        pool.decode_file_descriptor_proto([header.encode_to_vec(), body].concat().as_slice())?;
        let file = pool.get_file_by_name(LINKED_NAME).expect("it was just added");
        // An option may have turned a message into a map entry since the first check.
        validate::declarations(&file, &mut HashSet::new()).map(|()| (file, text_options))
    };
    match with_options(Interpret::All) {
        Err(_) if strictness == Strictness::Lenient => with_options(Interpret::Standard),
        result => result,
    }
    .map_err(|problem| root.locate(problem))
}
