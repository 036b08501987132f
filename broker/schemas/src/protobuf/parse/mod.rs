//! Turns a schema and its imports into linked descriptors.
//!
//! Each file is read ([`source`] or [`descriptor`]), checked for what would make the linker panic
//! or take quadratic time ([`bounds`]), linked without its options, and checked for what protoc
//! rejects and the linker does not ([`validate`]). Only then are the schema's own options
//! interpreted. Those of its imports never are, because nothing depends on them.

mod bounds;
mod builtin;
mod descriptor;
mod file;
mod problem;
mod scan;
mod source;
mod syntax;
mod validate;

use std::collections::{BTreeSet, HashMap, HashSet};

use prost::Message as _;
use prost_reflect::{DescriptorPool, FileDescriptor};
use prost_types::FileDescriptorProto;

use self::bounds::Budget;
use self::file::File;
pub(super) use self::file::{Dependency, Visibility};
pub(super) use self::problem::Problem;
pub(super) use self::syntax::is_proto3;
use crate::Import;

/// The schema's file name while it is linked. No import can have it, as imports are relative.
const LINKED_NAME: &str = "/schema";
/// The file name in a serialized schema. Clients replace it with the name of their reference.
const SERIALIZED_NAME: &str = "default";

/// A schema's file, in a pool with everything that it imports.
#[derive(Debug)]
pub(super) struct Linked {
    pub(super) file: FileDescriptor,
    /// The imports as declared. Those of `file` are flattened: see [`Linker::header`].
    pub(super) dependencies: Vec<Dependency>,
}

impl Linked {
    /// Returns the encoded `FileDescriptorProto`, with its custom options.
    pub(super) fn encode(&self) -> Vec<u8> {
        let indexes = |visibility| {
            let numbered = (0..).zip(&self.dependencies);
            numbered.filter(|(_, it)| it.visibility == visibility).map(|(index, _)| index).collect()
        };
        let header = FileDescriptorProto {
            name: Some(SERIALIZED_NAME.to_owned()),
            dependency: self.dependencies.iter().map(|it| it.path.clone()).collect(),
            public_dependency: indexes(Visibility::Public),
            weak_dependency: indexes(Visibility::Weak),
            syntax: is_proto3(&self.file).then(|| "proto3".to_owned()),
            ..FileDescriptorProto::default()
        };
        let (_, body) = descriptor::split(&self.file.encode_to_vec()).expect("prost encoded it");
        [header.encode_to_vec(), body].concat()
    }

    /// Returns the name and position of each message that an event can identify.
    pub(super) fn message_positions(&self) -> Vec<(String, Vec<i32>)> {
        let messages = self.file.parent_pool().all_messages();
        messages
            .filter(|message| message.parent_file() == self.file && !message.is_map_entry())
            .map(|message| (message.full_name().to_owned(), message.path().to_vec()))
            .collect()
    }
}

/// Parses and links `text` with the files that it imports, directly or indirectly.
pub(super) fn link(text: &str, imports: &[Import<'_>]) -> Result<Linked, Problem> {
    let mut linker = Linker {
        references: imports.iter().map(|import| (import.name, import.text)).collect(),
        ..Linker::default()
    };
    let root = File::read(text, &mut linker.budget)?;
    linker.add_imports(&root)?;
    linker.budget.check_options(root.body.len().saturating_sub(root.bare.encoded_len()))?;

    let header = linker.header(LINKED_NAME, &root)?;
    let mut pool = linker.pool.clone();
    linker.add(&header, &root)?;
    drop(linker);
    let encoded = [header.encode_to_vec().as_slice(), &root.body].concat();
    pool.decode_file_descriptor_proto(encoded.as_slice())
        .map_err(|error| root.locate(error.into()))?;
    let file = pool.get_file_by_name(LINKED_NAME).expect("it was just added");
    // An option may have turned a message into a map entry since the first check.
    validate::declarations(&file, &mut HashSet::new())
        .and_then(|()| validate::options(&file))
        .map_err(|problem| root.locate(problem))?;
    Ok(Linked { file, dependencies: root.header.dependencies })
}

#[derive(Default)]
struct Linker<'a> {
    references: HashMap<&'a str, &'a str>,
    pool: DescriptorPool,
    /// For each linked file, the files that importing it makes visible, including itself.
    exports: HashMap<String, BTreeSet<usize>>,
    /// The paths of the linked files, which `exports` indexes.
    paths: Vec<String>,
    /// The extended messages and the field numbers that their extensions have taken.
    extension_numbers: HashSet<(String, u32)>,
    budget: Budget,
}

impl Linker<'_> {
    /// Links the imports depth first. The stack is explicit because a chain can be long.
    fn add_imports(&mut self, root: &File) -> Result<(), Problem> {
        let mut stack: Vec<(String, File, usize)> = Vec::new();
        let mut started = HashSet::new();
        let mut direct = root.header.dependencies.iter();
        loop {
            let next = match stack.last_mut() {
                Some((_, file, visited)) => {
                    *visited += 1;
                    file.header.dependencies.get(*visited - 1)
                }
                None => direct.next(),
            };
            let Some(path) = next.map(|dependency| dependency.path.clone()) else {
                let Some((path, file, _)) = stack.pop() else { return Ok(()) };
                let header = self.header(&path, &file)?;
                self.add(&header, &file).map_err(|problem| problem.in_import(&path))?;
                continue;
            };
            if self.exports.contains_key(&path) {
                continue;
            }
            if !started.insert(path.clone()) {
                return Err(Problem::new(format!("\"{path}\" imports itself; remove the cycle")));
            }
            let file = self.open(&path)?;
            stack.push((path, file, 0));
        }
    }

    fn open(&mut self, path: &str) -> Result<File, Problem> {
        let file = match self.references.get(path) {
            Some(text) => File::read(text, &mut self.budget),
            None => builtin::open(path, &mut self.budget).ok_or_else(|| {
                Problem::new(format!(
                    "the import \"{path}\" was not found; register that file, and add a reference \
                     to it with this name"
                ))
            })?,
        };
        file.map_err(|problem| problem.in_import(path))
    }

    /// Returns a file's name, syntax and imports for the linker, with public imports resolved into
    /// plain ones. `prost-reflect` 0.16 misses files behind two public imports, and takes
    /// exponential time if many public imports lead to the same file.
    fn header(&mut self, path: &str, file: &File) -> Result<FileDescriptorProto, Problem> {
        let mut dependency = Vec::new();
        for index in self.exported_by(file.header.dependencies.iter())? {
            self.budget.add_name_bytes(self.paths[index].len())?;
            dependency.push(self.paths[index].clone());
        }
        let syntax = syntax::for_linker(file.header.is_proto3, &file.bare);
        Ok(FileDescriptorProto {
            name: Some(path.to_owned()),
            dependency,
            syntax,
            ..Default::default()
        })
    }

    fn exported_by<'d>(
        &mut self,
        dependencies: impl Iterator<Item = &'d Dependency>,
    ) -> Result<BTreeSet<usize>, Problem> {
        let mut visible = BTreeSet::new();
        for dependency in dependencies {
            let exports = &self.exports[&dependency.path];
            self.budget.add_name_bytes(exports.len())?;
            visible.extend(exports);
        }
        Ok(visible)
    }

    /// Links and validates a file without its options.
    fn add(&mut self, header: &FileDescriptorProto, file: &File) -> Result<(), Problem> {
        let path = header.name();
        let proto = FileDescriptorProto {
            name: header.name.clone(),
            dependency: header.dependency.clone(),
            syntax: header.syntax.clone(),
            ..file.bare.clone()
        };
        self.pool.add_file_descriptor_proto(proto).map_err(|error| file.locate(error.into()))?;
        let linked = self.pool.get_file_by_name(path).expect("it was just added");
        validate::declarations(&linked, &mut self.extension_numbers)
            .map_err(|problem| file.locate(problem))?;

        let public =
            file.header.dependencies.iter().filter(|it| it.visibility == Visibility::Public);
        let mut exports = self.exported_by(public)?;
        exports.insert(self.paths.len());
        self.paths.push(path.to_owned());
        self.exports.insert(path.to_owned(), exports);
        Ok(())
    }
}
