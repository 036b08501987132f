//! Decides whether a released fact still holds.
//!
//! Paths are compared by the item to which they lead today. An item can therefore be moved or
//! renamed, provided that a re-export or an alias keeps each of its released paths working.

use std::collections::{BTreeSet, HashMap};

use crate::api::{Api, ends_path, first_path};

/// Today's API, with one spelling for each path.
pub struct Comparison {
    facts: BTreeSet<String>,
    canonical_paths: HashMap<String, String>,
    /// The target of each type alias that only renames a type.
    aliases: HashMap<String, String>,
}

impl Comparison {
    pub fn new(today: Api) -> Self {
        let aliases = today.facts.iter().filter_map(|fact| split_alias(fact));
        let aliases = aliases
            .filter(|pair| {
                [pair.0, pair.1].iter().all(|&it| today.canonical_paths.contains_key(it))
            })
            .map(|(name, target)| (name.to_owned(), target.to_owned()))
            .collect();
        let mut this =
            Self { facts: BTreeSet::new(), canonical_paths: today.canonical_paths, aliases };
        for fact in &today.facts {
            let fact = this.normalize(fact);
            this.facts.insert(fact.replacen("pub const fn ", "pub fn ", 1));
            this.facts.insert(fact);
        }
        this
    }

    /// Returns why `released` no longer holds, or `None` if it does.
    pub fn breakage(&self, released: &str) -> Option<String> {
        let is_alias = first_path(released).is_some_and(|path| self.aliases.contains_key(path));
        let has_constructor = released.starts_with("exhaustive ") && !released.ends_with('}');
        if is_alias && (has_constructor || released.contains("pub enum ")) {
            return Some("an alias has no constructor or importable variants: re-export it".into());
        }
        let fact = self.normalize(released);
        let is_reexport = split_alias(&fact).is_some_and(|(name, target)| name == target);
        if self.facts.contains(&fact) || is_reexport {
            return None;
        }
        let Some((subject, before)) = split_members(&fact) else {
            return Some("removed or changed".into());
        };
        let mut lists = self.facts.iter().filter_map(|fact| split_members(fact));
        let Some((_, now)) = lists.find(|(other, _)| *other == subject) else {
            return Some("removed, made non-exhaustive, or given a private field".into());
        };
        // A removed member has a fact of its own.
        let added: Vec<_> = now.difference(&before).copied().collect();
        (!added.is_empty()).then(|| format!("now also requires {}", added.join(", ")))
    }

    fn normalize(&self, fact: &str) -> String {
        let words = fact.split_inclusive(ends_path).flat_map(|word| {
            let path = word.trim_end_matches(ends_path).trim_end_matches(':');
            // A field, variant or method follows the path of its type.
            let shorter = path.rmatch_indices("::").map(|(end, _)| end);
            let mut ends = [path.len()].into_iter().chain(shorter);
            ends.find_map(|end| Some([self.resolve(&word[..end])?, &word[end..]]))
                .unwrap_or([word, ""])
        });
        words.collect()
    }

    fn resolve(&self, path: &str) -> Option<&str> {
        match self.aliases.get(path) {
            Some(target) => self.resolve(target),
            None => self.canonical_paths.get(path).map(String::as_str),
        }
    }
}

/// Returns the two paths of `pub type A<T> = B<T>`, if the parameters are the same.
fn split_alias(fact: &str) -> Option<(&str, &str)> {
    let sides = fact.strip_prefix("pub type ")?.split_once(" = ")?;
    let [(name, parameters), (target, arguments)] =
        [sides.0, sides.1].map(|side| side.split_at(side.find(ends_path).unwrap_or(side.len())));
    (parameters == arguments).then_some((name, target))
}

/// Splits `SUBJECT { a, b }`.
fn split_members(fact: &str) -> Option<(&str, BTreeSet<&str>)> {
    let (subject, members) = fact.strip_suffix(" }")?.split_once(" { ")?;
    Some((subject, members.split_terminator(", ").collect()))
}
