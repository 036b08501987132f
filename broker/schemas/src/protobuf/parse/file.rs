//! One parsed file, before it is linked.

use std::collections::HashSet;
use std::mem::take;

use prost_types::source_code_info::Location;
use prost_types::{DescriptorProto, EnumDescriptorProto, FileDescriptorProto, UninterpretedOption};

use super::bounds::{self, Budget, EDITIONS, NAME_BYTES_MAX};
use super::{Problem, descriptor, source};

/// An `import` statement.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(in crate::protobuf) struct Dependency {
    pub(in crate::protobuf) path: String,
    pub(in crate::protobuf) visibility: Visibility,
}

/// The modifier of an `import` statement.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(in crate::protobuf) enum Visibility {
    Private,
    Public,
    Weak,
}

/// A file's syntax and imports.
pub(super) struct Header {
    pub(super) is_proto3: bool,
    pub(super) dependencies: Vec<Dependency>,
}

/// A file within [`bounds`]. Neither `bare` nor `body` has a name, a syntax or imports.
pub(super) struct File {
    pub(super) header: Header,
    /// The declarations, without custom or uninterpreted options.
    pub(super) bare: FileDescriptorProto,
    /// The encoded declarations with all options, which `prost_types` cannot hold.
    pub(super) body: Vec<u8>,
    /// Kept from the linker, which would search all of them for each option and each error.
    pub(super) locations: Vec<Location>,
}

impl File {
    /// Reads source text or a base64 descriptor.
    pub(super) fn read(text: &str, budget: &mut Budget) -> Result<Self, Problem> {
        let text = text.strip_prefix('\u{feff}').unwrap_or(text);
        if text.trim().is_empty() {
            return Err(Problem::new("the schema is empty; provide the text of a .proto file"));
        }
        let file = if descriptor::is_base64(text) {
            descriptor::read(text, budget)?
        } else {
            source::read(text, budget)?
        };
        bounds::check(&file.bare, budget).map_err(|problem| file.locate(problem))?;
        Ok(file)
    }

    /// Converts a problem's descriptor path to the position of the closest enclosing element.
    pub(super) fn locate(&self, problem: Problem) -> Problem {
        let Some(path) = problem.path() else { return problem };
        let enclosing =
            self.locations.iter().filter(|it| !it.path.is_empty() && path.starts_with(&it.path));
        let position = |index: i32| usize::try_from(index).unwrap_or_default() + 1;
        match enclosing.max_by_key(|it| it.path.len()).map(|it| it.span.as_slice()) {
            Some(&[line, column, ..]) => problem.at(position(line), position(column)),
            _ => problem,
        }
    }
}

/// Removes a file's name, syntax and imports. A repeated import counts once.
pub(super) fn take_header(file: &mut FileDescriptorProto) -> Result<Header, Problem> {
    file.name = None;
    let is_proto3 = match file.syntax.take().as_deref() {
        None | Some("" | "proto2") => false,
        Some("proto3") => true,
        Some("editions") => return Err(Problem::new(EDITIONS)),
        Some(other) => {
            return Err(Problem::new(format!("unknown syntax '{other}'; use proto2 or proto3")));
        }
    };
    let public: HashSet<i32> = take(&mut file.public_dependency).into_iter().collect();
    let weak: HashSet<i32> = take(&mut file.weak_dependency).into_iter().collect();
    let mut seen = HashSet::new();
    let mut dependencies = Vec::new();
    for (index, path) in (0..).zip(take(&mut file.dependency)) {
        if path.len() > NAME_BYTES_MAX || path.starts_with('/') {
            return Err(Problem::new(format!(
                "an import must be a relative path of at most {NAME_BYTES_MAX} bytes: \"{path}\""
            )));
        }
        let visibility = match (public.contains(&index), weak.contains(&index)) {
            (true, _) => Visibility::Public,
            (_, true) => Visibility::Weak,
            _ => Visibility::Private,
        };
        if seen.insert(path.clone()) {
            dependencies.push(Dependency { path, visibility });
        }
    }
    Ok(Header { is_proto3, dependencies })
}

/// Calls `visit` for every message, outer ones first.
pub(super) fn each_message(
    messages: &mut [DescriptorProto],
    visit: &mut impl FnMut(&mut DescriptorProto),
) {
    for message in messages {
        visit(message);
        each_message(&mut message.nested_type, visit);
    }
}

/// Calls `visit` for every enum.
pub(super) fn each_enum(
    file: &mut FileDescriptorProto,
    mut visit: impl FnMut(&mut EnumDescriptorProto),
) {
    file.enum_type.iter_mut().for_each(&mut visit);
    each_message(&mut file.message_type, &mut |it| it.enum_type.iter_mut().for_each(&mut visit));
}

/// Calls `visit` with the uninterpreted options of every element.
pub(super) fn each_option_list(
    file: &mut FileDescriptorProto,
    mut visit: impl FnMut(&mut Vec<UninterpretedOption>),
) {
    // Each kind of element has its own type of options, and the types share no trait.
    macro_rules! visit {
        ($($elements:expr),+) => {{$(
            for options in $elements.into_iter().filter_map(|element| element.options.as_mut()) {
                visit(&mut options.uninterpreted_option);
            }
        )+}};
    }
    visit!([&mut *file], &mut file.extension, &mut file.service);
    for service in &mut file.service {
        visit!(&mut service.method);
    }
    each_enum(file, |it| visit!([&mut *it], &mut it.value));
    each_message(&mut file.message_type, &mut |it| {
        visit!([&mut *it], &mut it.field, &mut it.extension);
        visit!(&mut it.oneof_decl, &mut it.extension_range);
    });
}
