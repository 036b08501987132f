//! Describes an API as facts that a program can rely on, one line each.
//!
//! Besides declarations (`pub fn ...`, `impl ...`), the facts are:
//!
//! | fact | a program can |
//! | --- | --- |
//! | `exhaustive PATH { a, b }` | construct or match it with exactly these fields or variants |
//! | `implementable PATH { a, b }` | implement the trait with only these items |
//! | `dyn PATH` | use the trait as a trait object |

use std::collections::{BTreeMap, BTreeSet, HashMap};
use std::fs;
use std::path::PathBuf;

use rustdoc_types::{Attribute, Crate, Id, Item, ItemEnum, StructKind, VariantKind};

use crate::Result;
use crate::link::link;

/// The messages between nodes, whose compatibility is governed by the feature level.
const EXCLUDED_MODULE: &str = "highwater_proto::internal";
/// Traits that the compiler implements, and that stable Rust cannot name.
const UNSTABLE_TRAITS: [&str; 4] = ["Freeze", "StructuralPartialEq", "TrivialClone", "UnsafeUnpin"];

#[derive(Default)]
pub struct Api {
    pub facts: BTreeSet<String>,
    /// For each public path of a module's item, one path that stands for all paths of that item.
    pub canonical_paths: HashMap<String, String>,
}

impl Api {
    /// Reads rustdoc's JSON files, and leaves `linked.json` beside the first.
    pub fn read(public: &[PathBuf], internal: &[PathBuf]) -> Result<Self> {
        let file = public.first().ok_or("no public crate was given")?.with_file_name("linked.json");
        let linked = link(public, internal)?;
        fs::write(&file, serde_json::to_vec(&linked)?)?;
        let declarations = public_api::Builder::from_rustdoc_json(file)
            .include_function_parameter_names(false)
            .sorted(false)
            .build()?;

        let mut api = Self::default();
        let mut first_paths = HashMap::new();
        for declaration in declarations.items() {
            let Some(parent) = declaration.parent_id() else { continue };
            let (item, parent) = (&linked.index[&declaration.id()], &linked.index[&parent]);
            let line = without_private_details(&declaration.to_string());
            if is_excluded(item, &line) || !is_promise(item, parent) {
                continue;
            }
            if let Some(path) = first_path(&line) {
                if matches!(parent.inner, ItemEnum::Module(_)) {
                    let first = first_paths.entry(item.id).or_insert_with(|| path.to_owned());
                    api.canonical_paths.insert(path.to_owned(), first.clone());
                }
                api.add_implied_facts(&linked, item, path);
            }
            api.facts.insert(line);
        }
        Ok(api)
    }

    fn add_implied_facts(&mut self, linked: &Crate, item: &Item, path: &str) {
        if let Some(members) = exhaustive_members(linked, item) {
            self.facts.insert(format!("exhaustive {path}{members}"));
        }
        if let ItemEnum::Trait(definition) = &item.inner {
            let required = definition.items.iter().filter(|id| is_required(&linked.index[id]));
            self.facts.insert(format!("implementable {path}{}", names(linked, required)));
            if definition.is_dyn_compatible {
                self.facts.insert(format!("dyn {path}"));
            }
        }
    }
}

/// Formats facts for a file. A type's traits share a line: `impl A | B for T`.
pub fn format_record(facts: &BTreeSet<String>) -> String {
    let mut lines = Vec::new();
    let mut traits = BTreeMap::<_, Vec<_>>::new();
    for fact in facts {
        match split_impl(fact) {
            Some((name, target)) => traits.entry(target).or_default().push(name),
            None => lines.push(format!("{fact}\n")),
        }
    }
    for (target, names) in traits {
        lines.push(format!("impl {} for {target}\n", names.join(" | ")));
    }
    lines.concat()
}

/// Returns the facts that [`format_record`] wrote.
pub fn parse_record(record: &str) -> BTreeSet<String> {
    let facts = record.lines().flat_map(|line| match split_impl(line) {
        Some((names, target)) => {
            names.split(" | ").map(|name| format!("impl {name} for {target}")).collect()
        }
        None => vec![line.to_owned()],
    });
    facts.collect()
}

fn split_impl(line: &str) -> Option<(&str, &str)> {
    line.strip_prefix("impl ")?.split_once(" for ")
}

pub fn ends_path(character: char) -> bool {
    !(character.is_alphanumeric() || character == '_' || character == ':')
}

/// Returns the path that a line declares.
pub fn first_path(line: &str) -> Option<&str> {
    line.split(ends_path).find(|word| word.contains("::")).map(|path| path.trim_end_matches(':'))
}

/// Removes what matters only through the `exhaustive` fact.
fn without_private_details(line: &str) -> String {
    let line = line.replace("#[non_exhaustive] ", "");
    match line.split_once("(_") {
        Some((name, fields)) if name.contains("pub struct ") && !fields.contains("pub ") => {
            name.to_owned()
        }
        _ => line,
    }
}

/// A function outside the excluded module counts even if it takes one of that module's types.
fn is_excluded(item: &Item, line: &str) -> bool {
    let subject =
        if matches!(item.inner, ItemEnum::Impl(_)) { Some(line) } else { first_path(line) };
    subject.is_some_and(|subject| subject.contains(EXCLUDED_MODULE))
}

fn is_promise(item: &Item, parent: &Item) -> bool {
    match (&item.inner, &parent.inner) {
        (ItemEnum::Impl(block), _) => match &block.trait_ {
            Some(name) => !block.is_negative && !UNSTABLE_TRAITS.contains(&name.path.as_str()),
            // The bounds of an inherent impl apply to its methods.
            None => !block.generics.params.is_empty() && !block.items.is_empty(),
        },
        // The trait determines the methods of its impls.
        (ItemEnum::Function(_), ItemEnum::Impl(block)) => block.trait_.is_none(),
        _ => true,
    }
}

/// Lists the fields or variants of `item`, unless another crate has to allow for more.
fn exhaustive_members(linked: &Crate, item: &Item) -> Option<String> {
    if item.attrs.contains(&Attribute::NonExhaustive) {
        return None;
    }
    let named = |ids: &[Id], has_more: bool| (!has_more).then(|| names(linked, ids.iter()));
    let positional = |ids: &[Option<Id>]| {
        ids.iter().all(Option::is_some).then(|| format!("({})", vec!["_"; ids.len()].join(", ")))
    };
    match &item.inner {
        ItemEnum::Enum(definition) => named(&definition.variants, definition.has_stripped_variants),
        ItemEnum::Struct(definition) => match &definition.kind {
            StructKind::Unit => Some(String::new()),
            StructKind::Tuple(fields) => positional(fields),
            StructKind::Plain { fields, has_stripped_fields } => {
                named(fields, *has_stripped_fields)
            }
        },
        ItemEnum::Variant(definition) => match &definition.kind {
            VariantKind::Plain => Some(String::new()),
            VariantKind::Tuple(fields) => positional(fields),
            VariantKind::Struct { fields, has_stripped_fields } => {
                named(fields, *has_stripped_fields)
            }
        },
        _ => None,
    }
}

fn is_required(trait_item: &Item) -> bool {
    match &trait_item.inner {
        ItemEnum::Function(function) => !function.has_body,
        ItemEnum::AssocConst { value, .. } => value.is_none(),
        ItemEnum::AssocType { type_, .. } => type_.is_none(),
        _ => false,
    }
}

fn names<'a>(linked: &Crate, ids: impl Iterator<Item = &'a Id>) -> String {
    let mut names: Vec<_> = ids.filter_map(|id| linked.index[id].name.as_deref()).collect();
    names.sort_unstable();
    format!(" {{ {} }}", names.join(", "))
}
