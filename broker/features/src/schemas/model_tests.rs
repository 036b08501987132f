//! Compares random sequences of requests with a model, and copies that read a compacted log with
//! the leader's.

use std::collections::{BTreeMap, HashMap};

use highwater_proto::internal::SchemaRecord;
use highwater_proto::schema::SchemaKey;
use highwater_proto::v1::CompatibilityLevel as Level;
use rand::rngs::SmallRng;
use rand::seq::IndexedRandom;
use rand::{Rng, SeedableRng};

use super::registry::Registry;
use super::testing::{Fixture, Shape, register_request};

const SUBJECTS: [&str; 3] = ["a", "a/b", "c"];

#[derive(Default)]
struct Model {
    /// A schema's ID is its position, from 1.
    schemas: Vec<Shape>,
    /// Each version's schema, and whether it is soft-deleted.
    subjects: BTreeMap<&'static str, BTreeMap<i32, (Shape, bool)>>,
    levels: BTreeMap<&'static str, Level>,
}

impl Model {
    fn id_of(&mut self, shape: Shape) -> i32 {
        if !self.schemas.contains(&shape) {
            self.schemas.push(shape);
        }
        (1..).zip(&self.schemas).find(|(_, it)| **it == shape).unwrap().0
    }

    fn register(&mut self, subject: &'static str, new: Shape) -> Result<(i32, i32), &'static str> {
        let set = |scope| self.levels.get(scope).copied().filter(|it| *it != Level::Unspecified);
        let level = set(subject).or(set("")).unwrap_or(Level::Backward);
        let versions = self.subjects.entry(subject).or_default();
        let live: Vec<_> = versions.values().filter(|it| !it.1).map(|it| it.0).collect();
        let number = match versions.iter().find(|(_, it)| **it == (new, false)) {
            Some((number, _)) => *number,
            None if new.may_follow(&live, level) => versions.keys().max().map_or(1, |it| it + 1),
            None => return Err("INCOMPATIBLE_SCHEMA"),
        };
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
            let (shape, _) = versions.remove(number).unwrap();
            versions.extend((!permanent).then_some((*number, (shape, true))));
        }
        if number.is_none() {
            self.levels.remove(subject);
        }
        Some(deleted)
    }

    fn resolve(&self, shape: Shape) -> Option<Shape> {
        self.subjects.values().flat_map(BTreeMap::values).map(|it| it.0).find(|it| *it == shape)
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
                let registered = fixture.register(register_request(subject, shape));
                assert_eq!(registered, model.register(subject, shape), "seed {seed}");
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
            }
        }
    }
    let registry = fixture.local.registry.read();
    for (id, shape) in (1..).zip(&model.schemas) {
        let found = registry.version_with(SchemaKey::Id(id), &|_| true).ok();
        let found = found.map(|it| Shape::of(&it.definition.unwrap().text));
        assert_eq!(found, model.resolve(*shape), "seed {seed}, ID {id}");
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
