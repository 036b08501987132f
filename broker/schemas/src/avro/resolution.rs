//! The specification's rules of schema resolution, for one reader type and one writer type.

use std::collections::{HashMap, HashSet};
use std::mem::discriminant;

use super::name::Name;
use super::print;
use super::types::{Field, Kind, Named, Primitive, TypeId, Types};
use crate::{Incompatibility, excerpt};

#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub(super) struct Pair {
    pub(super) reader: TypeId,
    pub(super) writer: TypeId,
}

/// What must hold for a reader's type to read a writer's type.
#[derive(Default)]
pub(super) struct Requirements<'a> {
    /// The rules that the pair itself breaks.
    pub(super) violations: Vec<Violation<'a>>,
    /// The inner pairs, each with the reader's field that leads to it.
    pub(super) pairs: Vec<(Option<&'a str>, Pair)>,
    /// Whether one compatible inner pair is enough. Otherwise all must be compatible.
    pub(super) is_choice: bool,
}

pub(super) enum Violation<'a> {
    Type,
    Name { reader: &'a Name, writer: &'a Name },
    Size { reader: usize, writer: usize },
    Symbols(Vec<&'a str>),
    Branch,
    NoDefault(&'a Field),
    AmbiguousAlias { field: &'a Field, matches: [&'a str; 2] },
}

/// The branches of a reader's union, indexed so that two large unions compare in linear time.
#[derive(Default)]
struct Branches<'a> {
    unnamed: Vec<TypeId>,
    by_simple_name: HashMap<&'a str, Vec<TypeId>>,
    by_alias: HashMap<&'a Name, Vec<TypeId>>,
}

pub(super) struct Resolver<'a> {
    reader: &'a Types,
    writer: &'a Types,
    unions: HashMap<TypeId, Branches<'a>>,
    /// The number of fields, symbols, branches and aliases examined so far.
    pub(super) steps: usize,
}

impl<'a> Resolver<'a> {
    pub(super) fn new(reader: &'a Types, writer: &'a Types) -> Self {
        Self { reader, writer, unions: HashMap::new(), steps: 0 }
    }

    pub(super) fn requirements(&mut self, pair: Pair) -> Requirements<'a> {
        let (reader_types, writer_types) = (self.reader, self.writer);
        let (reader, writer) = (&reader_types[pair.reader], &writer_types[pair.writer]);
        let mut result = Requirements::default();
        if discriminant(&reader.kind) == discriminant(&writer.kind)
            && let Some((reader, writer)) = reader.named().zip(writer.named())
            && !self.names_match(reader, writer)
        {
            result.violations.push(Violation::Name { reader: &reader.name, writer: &writer.name });
            return result;
        }
        match (&reader.kind, &writer.kind) {
            (_, Kind::Union(branches)) => {
                result.pairs.extend(branches.iter().map(|&writer| (None, Pair { writer, ..pair })));
            }
            (Kind::Union(branches), _) => {
                let candidates = self.candidates(pair, branches).into_iter();
                result.pairs.extend(candidates.map(|reader| (None, Pair { reader, ..pair })));
                result.is_choice = true;
                if result.pairs.is_empty() {
                    result.violations.push(Violation::Branch);
                }
            }
            (Kind::Primitive(reader), Kind::Primitive(writer)) if reads(*reader, *writer) => {}
            (&Kind::Array(reader), &Kind::Array(writer))
            | (&Kind::Map(reader), &Kind::Map(writer)) => {
                result.pairs.push((None, Pair { reader, writer }));
            }
            (&Kind::Fixed { size: reader, .. }, &Kind::Fixed { size: writer, .. }) => {
                if reader != writer {
                    result.violations.push(Violation::Size { reader, writer });
                }
            }
            (Kind::Enum { default: Some(_), .. }, Kind::Enum { .. }) => {}
            (Kind::Enum { symbols: reader, .. }, Kind::Enum { symbols: writer, .. }) => {
                self.steps += reader.len() + writer.len();
                let known: HashSet<_> = reader.iter().collect();
                let missing = writer.iter().filter(|symbol| !known.contains(symbol));
                let missing: Vec<_> = missing.map(String::as_str).collect();
                if !missing.is_empty() {
                    result.violations.push(Violation::Symbols(missing));
                }
            }
            (Kind::Record { fields: reader, .. }, Kind::Record { fields: writer, .. }) => {
                self.fields(reader, writer, &mut result);
            }
            _ => result.violations.push(Violation::Type),
        }
        self.steps += 1 + result.pairs.len();
        result
    }

    /// Namespaces do not matter, except in aliases.
    fn names_match(&mut self, reader: &Named, writer: &Named) -> bool {
        self.steps += reader.aliases.len();
        reader.name.simple == writer.name.simple || reader.aliases.contains(&writer.name)
    }

    /// Returns the branches of the reader's union whose kind and name fit the writer's type.
    fn candidates(&mut self, pair: Pair, branches: &[TypeId]) -> Vec<TypeId> {
        let (types, writer) = (self.reader, &self.writer[pair.writer]);
        let index = self.unions.entry(pair.reader).or_insert_with(|| {
            let mut index = Branches::default();
            for &id in branches {
                let Some(named) = types[id].named() else {
                    index.unnamed.push(id);
                    continue;
                };
                index.by_simple_name.entry(&named.name.simple).or_default().push(id);
                for alias in &named.aliases {
                    index.by_alias.entry(alias).or_default().push(id);
                }
                self.steps += 1 + named.aliases.len();
            }
            index
        });
        let mut candidates = match writer.named() {
            None => index.unnamed.clone(),
            Some(Named { name, .. }) => {
                let lists = [index.by_simple_name.get(&*name.simple), index.by_alias.get(name)];
                lists.into_iter().flatten().flatten().copied().collect()
            }
        };
        self.steps += candidates.len();
        candidates.retain(|&id| match (&types[id].kind, &writer.kind) {
            (Kind::Primitive(reader), Kind::Primitive(writer)) => reads(*reader, *writer),
            (reader, writer) => discriminant(reader) == discriminant(writer),
        });
        candidates
    }

    fn fields(&mut self, reader: &'a [Field], writer: &'a [Field], result: &mut Requirements<'a>) {
        self.steps += writer.len();
        let written: HashMap<_, _> = writer.iter().map(|field| (&*field.name, field)).collect();
        for field in reader {
            self.steps += 1 + field.aliases.len();
            let aliases = field.aliases.iter().map(String::as_str);
            let names = [&*field.name].into_iter().chain(aliases.filter(|a| **a != *field.name));
            let mut matches = names.filter_map(|name| written.get(name).copied());
            match (matches.next(), matches.next()) {
                (Some(only), None) => {
                    let pair = Pair { reader: field.type_id, writer: only.type_id };
                    result.pairs.push((Some(&field.name), pair));
                }
                (Some(first), Some(second)) => {
                    let matches = [&*first.name, &*second.name];
                    result.violations.push(Violation::AmbiguousAlias { field, matches });
                }
                (None, _) if field.default.is_some() => {}
                (None, _) => result.violations.push(Violation::NoDefault(field)),
            }
        }
    }

    /// Explains a violation by `pair`, which `path` leads to. The rules have Java's names.
    pub(super) fn explain(
        &self,
        pair: Pair,
        violation: &Violation<'a>,
        mut path: Vec<&'a str>,
    ) -> Incompatibility {
        let reader_type = self.reader.describe(pair.reader);
        let writer_type = self.writer.describe(pair.writer);
        let (rule, message) = match violation {
            Violation::Type => (
                "TYPE_MISMATCH",
                format!(
                    "the reader's {reader_type} cannot read the writer's {writer_type}; keep the \
                     type, or give the reader a union of both"
                ),
            ),
            Violation::Name { reader, writer } => (
                "NAME_MISMATCH",
                format!(
                    "the reader's {reader_type} does not have the name of the writer's \
                     {writer_type}; keep the name, or add \"{}\" to the reader's \"aliases\"",
                    print::alias(writer, reader)
                ),
            ),
            Violation::Size { reader, writer } => (
                "FIXED_SIZE_MISMATCH",
                format!(
                    "the reader's {reader_type} has {reader} bytes and the writer's has {writer}; \
                     keep the size, or add a new field"
                ),
            ),
            Violation::Symbols(missing) => (
                "MISSING_ENUM_SYMBOLS",
                format!(
                    "the reader's {reader_type} lacks the writer's {}; keep every symbol, or give \
                     the reader's enum a \"default\"",
                    excerpt::list(missing)
                ),
            ),
            Violation::Branch => (
                "MISSING_UNION_BRANCH",
                format!(
                    "no branch of the reader's {reader_type} can read the writer's {writer_type}; \
                     add that type to the union"
                ),
            ),
            Violation::NoDefault(field) => {
                path.push(&field.name);
                (
                    "READER_FIELD_MISSING_DEFAULT_VALUE",
                    format!(
                        "the reader's field \"{}\" is missing from the writer and has no default; \
                         give it a \"default\", or list its former name in \"aliases\"",
                        field.name
                    ),
                )
            }
            Violation::AmbiguousAlias { field, matches: [first, second] } => {
                path.push(&field.name);
                (
                    "AMBIGUOUS_FIELD_ALIAS",
                    format!(
                        "the reader's field matches both \"{first}\" and \"{second}\" of the \
                         writer; remove \"{second}\" from its \"aliases\""
                    ),
                )
            }
        };
        let path = if path.is_empty() { "schema".to_owned() } else { excerpt::path(&path) };
        Incompatibility { rule, path, message }
    }
}

/// Returns whether the types are equal, or the writer's can be promoted to the reader's.
fn reads(reader: Primitive, writer: Primitive) -> bool {
    use Primitive::{Bytes, Double, Float, Int, Long, String};
    reader == writer
        || matches!(
            (writer, reader),
            (Int, Long | Float | Double)
                | (Long, Float | Double)
                | (Float, Double)
                | (String, Bytes)
                | (Bytes, String)
        )
}
