//! Compares random sequences of requests with a model, and copies that read a compacted log with
//! the leader's.

use std::collections::{BTreeMap, HashMap};

use highwater_wire::internal::SchemaRecord;
use highwater_wire::schema::{LATEST_VERSION, SchemaKey};
use highwater_wire::v1::CompatibilityLevel as Level;
use rand::rngs::SmallRng;
use rand::seq::IndexedRandom;
use rand::{RngExt, SeedableRng};

use super::registry::Registry;
use super::testing::{Fixture, Shape, register_request};

const SUBJECTS: [&str; 3] = ["a", "a/b", "c"];

/// A schema and its metadata.
#[derive(Clone, Copy, Debug, PartialEq)]
struct Content {
    shape: Shape,
    owner: Option<u8>,
    /// The version that the metadata names.
    number: Option<i32>,
}

#[derive(Default)]
struct Model {
    /// A schema's ID is its position, from 1.
    schemas: Vec<Content>,
    /// Each version's schema, and whether it is soft-deleted.
    subjects: BTreeMap<&'static str, BTreeMap<i32, (Content, bool)>>,
    levels: BTreeMap<&'static str, Level>,
}

impl Model {
    fn id_of(&mut self, content: Content) -> i32 {
        if !self.schemas.contains(&content) {
            self.schemas.push(content);
        }
        (1..).zip(&self.schemas).find(|(_, it)| **it == content).unwrap().0
    }

    fn register(
        &mut self,
        subject: &'static str,
        mut new: Content,
        as_latest: bool,
    ) -> Result<(i32, i32), &'static str> {
        let set = |scope| self.levels.get(scope).copied().filter(|it| *it != Level::Unspecified);
        let level = set(subject).or(set("")).unwrap_or(Level::Backward);
        let versions = self.subjects.entry(subject).or_default();
        let live: Vec<_> = versions.iter().filter(|it| !it.1.1).map(|it| (*it.0, it.1.0)).collect();
        let searched = &live[if as_latest { live.len().saturating_sub(1) } else { 0 }..];
        let matching = searched.iter().filter(|(_, it)| {
            it.shape == new.shape && (new.owner.is_none() || it.owner == new.owner)
        });
        if let Some(&(number, found)) = matching.max_by_key(|(_, it)| *it == new) {
            return Ok((self.id_of(found), number));
        }
        if !new.shape.may_follow(&Vec::from_iter(live.iter().map(|it| it.1.shape)), level) {
            return Err("INCOMPATIBLE_SCHEMA");
        }
        let number = versions.keys().max().map_or(1, |it| it + 1);
        if let Some((_, latest)) = live.last().filter(|_| new.owner.is_none()) {
            new = Content { shape: new.shape, ..*latest };
        }
        new.number = (as_latest || new.number.is_some()).then_some(number);
        versions.insert(number, (new, false));
        Ok((self.id_of(new), number))
    }

    /// Returns `None` for any error.
    fn delete(&mut self, subject: &str, number: Option<i32>, permanent: bool) -> Option<Vec<i32>> {
        let versions = self.subjects.get_mut(subject)?;
        let named = || versions.iter().filter(|(it, _)| number.is_none_or(|n| n == **it));
        let deleted: Vec<i32> =
            named().filter(|(_, it)| it.1 == permanent).map(|it| *it.0).collect();
        if deleted.is_empty() || (permanent && deleted.len() < named().count()) {
            return None;
        }
        for number in &deleted {
            let (content, _) = versions.remove(number).unwrap();
            versions.extend((!permanent).then_some((*number, (content, true))));
        }
        if versions.is_empty() {
            self.levels.remove(subject);
        }
        Some(deleted)
    }

    fn resolve(&self, content: Content) -> Option<Content> {
        self.subjects.values().flat_map(BTreeMap::values).map(|it| it.0).find(|it| *it == content)
    }
}

/// Keeps only the last record of each key.
fn compact(log: &mut Vec<SchemaRecord>) {
    let last: HashMap<_, _> = log.iter().map(|it| (it.key.clone(), it.offset)).collect();
    log.retain(|record| last[&record.key] == record.offset);
}

fn run(seed: u64) {
    let random = &mut SmallRng::seed_from_u64(seed);
    let (mut fixture, mut model) = (Fixture::new(), Model::default());
    let mut lagging = Registry::new(Level::Backward);
    for _ in 0..300 {
        let subject = *SUBJECTS.choose(random).unwrap();
        match random.random_range(0..20) {
            0..10 => {
                let shape = Shape { revision: 0, ..Shape::random(random) };
                let owner = random.random_bool(0.2).then(|| random.random_range(0..2));
                let as_latest = random.random_bool(0.1);
                let mut request = register_request(subject, shape);
                request.version = as_latest.then_some(LATEST_VERSION);
                let metadata = owner.map(|it| format!(r#"{{"properties":{{"owner":"{it}"}}}}"#));
                request.definition.as_mut().unwrap().metadata = metadata.unwrap_or_default();
                let expected =
                    model.register(subject, Content { shape, owner, number: None }, as_latest);
                assert_eq!(fixture.register(request), expected, "seed {seed}");
            }
            10..16 => {
                let number = random.random_bool(0.6).then(|| random.random_range(1..=4));
                let permanent = random.random();
                let deleted = fixture.delete(subject, number, permanent).ok();
                assert_eq!(deleted, model.delete(subject, number, permanent), "seed {seed}");
            }
            16 => {
                let scope = *[subject, ""].choose(random).unwrap();
                let level = Level::try_from(random.random_range(0..=7)).unwrap();
                fixture.set_level(scope, level).unwrap();
                model.levels.insert(scope, level);
            }
            17 => compact(&mut fixture.log),
            _ => {
                let (from, count) = (lagging.next_offset, random.random_range(0..20));
                let unread = fixture.log.iter().filter(|it| it.offset >= from);
                unread.take(count).for_each(|record| lagging.apply(record).unwrap());
                lagging.check_invariants();
            }
        }
        fixture.local.registry.read().check_invariants();
    }
    let registry = fixture.local.registry.read();
    for (id, content) in (1..).zip(&model.schemas) {
        let found = registry.version_with(SchemaKey::Id(id), &|_| true).ok();
        let found = found.map(|it| Shape::of(&it.definition.unwrap().text));
        assert_eq!(found, model.resolve(*content).map(|it| it.shape), "seed {seed}, ID {id}");
    }
    for mut copy in [lagging, Registry::new(Level::Backward)] {
        fixture.log.iter().for_each(|record| copy.apply(record).unwrap());
        assert_eq!(copy, *registry, "seed {seed}");
    }
}

#[test]
fn requests_match_the_model_and_copies_survive_compaction() {
    (0..40).for_each(run);
}
