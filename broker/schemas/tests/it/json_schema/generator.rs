//! Random schemas and values over so few names and numbers that they often interact.

use rand::rngs::SmallRng;
use rand::seq::IndexedRandom;
use rand::{RngExt, SeedableRng};
use serde_json::{Map, Value, json};

type Predicate = fn(&str) -> bool;

/// Each pattern with its meaning. The crate cannot evaluate the last one.
pub(super) const PATTERNS: [(&str, Predicate); 6] = [
    ("^a", |text| text.starts_with('a')),
    ("^b", |text| text.starts_with('b')),
    ("^ab?", |text| text.starts_with('a')),
    ("b$", |text| text.ends_with('b')),
    ("a*", |_| true),
    ("^(?!a)", |text| !text.starts_with('a')),
];
const NAMES: [&str; 4] = ["a", "b", "ab", "é"];
const TYPES: [&str; 7] = ["null", "boolean", "integer", "number", "string", "array", "object"];

/// Keywords that concern the same values. A schema takes most of its keywords from one family.
const FAMILIES: [&str; 5] = [
    "type minimum maximum exclusiveMinimum exclusiveMaximum multipleOf enum",
    "type minLength maxLength pattern enum const",
    "type items prefixItems minItems maxItems uniqueItems contains minContains maxContains \
     unevaluatedItems",
    "type properties properties required required additionalProperties patternProperties \
     propertyNames minProperties maxProperties dependentRequired dependentSchemas \
     unevaluatedProperties",
    "allOf anyOf anyOf oneOf oneOf not if then else",
];

pub(super) struct Generator {
    pub(super) rng: SmallRng,
    family: usize,
}

impl Generator {
    pub(super) fn new(seed: u64) -> Self {
        let mut rng = SmallRng::seed_from_u64(seed);
        Self { family: rng.random_range(0..4), rng }
    }

    fn pick<T: Copy>(&mut self, items: &[T]) -> T {
        *items.choose(&mut self.rng).unwrap()
    }

    fn several<T>(&mut self, min: usize, max: usize, item: impl Fn(&mut Self) -> T) -> Vec<T> {
        (0..self.rng.random_range(min..=max)).map(|_| item(self)).collect()
    }

    fn number(&mut self) -> Value {
        let halves = self.rng.random_range(-3..=5);
        if halves % 2 == 0 { json!(halves / 2) } else { json!(f64::from(halves) / 2.0) }
    }

    pub(super) fn value(&mut self, depth: u32) -> Value {
        let kind = if self.rng.random() { self.family } else { self.rng.random_range(0..5) };
        match kind {
            1 => json!(self.pick(&["", "a", "b", "ab", "é", "bab"])),
            2 if depth > 0 => json!(self.several(0, 3, |this| this.value(depth - 1))),
            3 if depth > 0 => {
                let member =
                    |this: &mut Self| (this.pick(&NAMES).to_owned(), this.value(depth - 1));
                Map::from_iter(self.several(0, 3, member)).into()
            }
            4 => json!(self.pick(&[None, Some(false), Some(true)])),
            _ => self.number(),
        }
    }

    pub(super) fn schema(&mut self, depth: u32) -> Value {
        if self.rng.random_ratio(1, 10) {
            return json!(self.rng.random::<bool>());
        }
        let mut keywords = Map::new();
        for _ in 0..self.rng.random_range(1..=1 + depth) {
            self.add_keyword(&mut keywords, depth);
        }
        keywords.into()
    }

    /// Returns the schema of a property or item, where a reference cannot form an endless cycle.
    fn member(&mut self, depth: u32) -> Value {
        match self.rng.random_range(0..8) {
            0 => json!({"$ref": "#"}),
            1 => json!(false),
            2 | 3 => json!({"type": self.pick(&TYPES)}),
            _ => self.schema(depth),
        }
    }

    fn add_keyword(&mut self, keywords: &mut Map<String, Value>, depth: u32) {
        let any = self.rng.random_range(0..5);
        let family = self.pick(&[self.family, self.family, self.family, any, 4]);
        let keyword = self.pick(&Vec::from_iter(FAMILIES[family].split(' ')));
        let names = |this: &mut Self| json!(this.several(1, 2, |this| this.pick(&NAMES)));
        let map = |this: &mut Self, keys: &[&str], entry: &dyn Fn(&mut Self) -> Value| {
            Map::from_iter(this.several(1, 2, |this| (this.pick(keys).to_owned(), entry(this))))
                .into()
        };
        let argument = match keyword {
            "type" if self.rng.random() => {
                json!(["number", "string", "array", "object"][self.family])
            }
            "type" => json!(self.several(1, 3, |this| this.pick(&TYPES))),
            "enum" => json!(self.several(1, 4, |this| this.value(1))),
            "const" => self.value(1),
            "minimum" | "maximum" | "exclusiveMinimum" | "exclusiveMaximum" => self.number(),
            "multipleOf" => json!(self.pick(&[0.5, 1.0, 1.5, 2.0])),
            "pattern" => json!(self.pick(&PATTERNS).0),
            "uniqueItems" => json!(true),
            "required" => names(self),
            "dependentRequired" => map(self, &NAMES, &names),
            _ if keyword.starts_with('m') => json!(self.rng.random_range(0..3)),
            _ if depth == 0 => {
                return drop(keywords.insert("type".into(), self.pick(&TYPES).into()));
            }
            "properties" => map(self, &NAMES, &|this| this.member(depth - 1)),
            "patternProperties" => {
                map(self, &PATTERNS.map(|(text, _)| text), &|this| this.member(depth - 1))
            }
            "dependentSchemas" => map(self, &NAMES, &|this| this.schema(depth - 1)),
            "prefixItems" => json!(self.several(1, 2, |this| this.member(depth - 1))),
            "allOf" | "anyOf" | "oneOf" => json!(self.several(1, 3, |this| this.schema(depth - 1))),
            "propertyNames" => {
                let (pattern, names) = (self.pick(&PATTERNS).0, names(self));
                let schemas =
                    [json!({"pattern": pattern}), json!({"enum": names}), json!({"maxLength": 1})];
                self.pick(&schemas.each_ref()).clone()
            }
            "then" | "else" => {
                keywords.insert("if".into(), self.schema(depth - 1));
                self.schema(depth - 1)
            }
            "not" | "if" => self.schema(depth - 1),
            _ => self.member(depth - 1),
        };
        keywords.insert(keyword.to_owned(), argument);
    }

    /// Adds, replaces or removes a keyword of the schema or of one of its subschemas.
    pub(super) fn mutate(&mut self, schema: &mut Value) {
        let Value::Object(keywords) = schema else { return *schema = self.schema(1) };
        let existing = Vec::from_iter(keywords.keys().cloned());
        let action = self.rng.random_range(0..5);
        let Some(keyword) = existing.choose(&mut self.rng).filter(|_| action > 0) else {
            return self.add_keyword(keywords, 1);
        };
        let mut children = subschemas(keyword, keywords.get_mut(keyword).unwrap());
        if action > 1 && !children.is_empty() {
            let index = self.rng.random_range(0..children.len());
            return self.mutate(children.swap_remove(index));
        }
        keywords.remove(keyword);
        if self.rng.random() {
            self.add_keyword(keywords, 1);
        }
    }
}

/// Returns the schemas in a keyword's argument.
pub(super) fn subschemas<'a>(keyword: &str, argument: &'a mut Value) -> Vec<&'a mut Value> {
    match (keyword, argument) {
        ("properties" | "patternProperties" | "dependentSchemas", Value::Object(schemas)) => {
            schemas.values_mut().collect()
        }
        ("allOf" | "anyOf" | "oneOf" | "prefixItems", Value::Array(schemas)) => {
            schemas.iter_mut().collect()
        }
        ("const" | "dependentRequired" | "uniqueItems", _) => Vec::new(),
        (_, schema @ (Value::Object(_) | Value::Bool(_))) => vec![schema],
        _ => Vec::new(),
    }
}
