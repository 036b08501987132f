//! Seeded property tests. `HIGHWATER_JSON_SCHEMA_SEEDS=START..END` runs other seeds.

#[path = "../../../../../tests/fuzz/json_schema.rs"]
mod fuzz;

use std::ops::Range;

use highwater_schemas::{Schema, SchemaType};
use rand::RngExt;
use rand::seq::IndexedRandom;
use serde_json::{Value, json};

use super::generator::{Generator, subschemas};
use super::validator::is_valid;
use super::{compare, parse};

fn seeds(count: u64) -> Range<u64> {
    let Ok(range) = std::env::var("HIGHWATER_JSON_SCHEMA_SEEDS") else { return 0..count };
    let (start, end) = range.split_once("..").expect("a range such as 100..200");
    start.parse().unwrap()..end.parse().unwrap()
}

/// Returns two schemas, which are usually similar.
fn pair(generator: &mut Generator) -> [Value; 2] {
    let depth = generator.rng.random_range(1..=3);
    let first = generator.schema(depth);
    let mut second =
        if generator.rng.random_ratio(1, 4) { generator.schema(1) } else { first.clone() };
    for _ in 0..generator.rng.random_range(1..=2) {
        generator.mutate(&mut second);
    }
    [first, second]
}

#[test]
fn compatible_reader_accepts_every_value_of_the_writer() {
    let (mut compared, mut compatible, mut unexplained) = (0, 0, 0);
    for seed in seeds(2_000) {
        let mut generator = Generator::new(seed);
        let schemas = pair(&mut generator);
        let parsed = schemas.each_ref().map(parse);
        let values = Vec::from_iter((0..60).map(|_| generator.value(2)));
        let valid = schemas
            .each_ref()
            .map(|schema| Vec::from_iter(values.iter().map(|value| is_valid(schema, value))));
        for (writer, reader) in [(0, 1), (1, 0)] {
            let lost =
                (0..values.len()).find(|index| valid[writer][*index] && !valid[reader][*index]);
            let is_compatible = parsed[reader].incompatibilities(&parsed[writer]).is_empty();
            if let (true, Some(index)) = (is_compatible, lost) {
                let (writer, reader) = (&schemas[writer], &schemas[reader]);
                panic!("seed {seed}: {reader} cannot read {} of {writer}", values[index]);
            }
            compared += 1;
            compatible += u32::from(is_compatible);
            unexplained += u32::from(!is_compatible && lost.is_none());
        }
    }
    // Rejecting everything would be sound too. Most rejections must have a counterexample.
    println!(
        "{compared} compared, {compatible} compatible, {unexplained} without a counterexample"
    );
    assert!(compatible > compared / 3 && unexplained < compared / 10);
}

#[test]
fn verdict_on_a_constant_equals_its_validity() {
    for seed in seeds(500) {
        let mut generator = Generator::new(seed);
        let schema = generator.schema(3);
        let reader = parse(&schema);
        for _ in 0..10 {
            let value = generator.value(2);
            let reasons = reader.incompatibilities(&parse(&json!({"const": value})));
            if reasons.iter().all(|reason| reason.rule != "VALUE_UNDECIDED") {
                assert_eq!(
                    reasons.is_empty(),
                    is_valid(&schema, &value),
                    "seed {seed}: {value} in {schema}"
                );
            }
        }
    }
}

#[test]
fn exactly_the_valid_values_are_encoded() {
    for seed in seeds(500) {
        let mut generator = Generator::new(seed);
        let schema = generator.schema(3);
        let encoder = crate::encoder(parse(&schema));
        for _ in 0..10 {
            let value = generator.value(2);
            let outcome = crate::payload(&encoder, &value.to_string());
            if outcome.as_ref().is_err_and(|error| error.contains("cannot be validated")) {
                assert!(schema.to_string().contains("(?"), "seed {seed}: no lookahead in {schema}");
                continue;
            }
            assert_eq!(
                outcome.is_ok(),
                is_valid(&schema, &value),
                "seed {seed}: {value} in {schema}: {outcome:?}"
            );
        }
    }
}

fn annotate(schema: &mut Value) {
    let Value::Object(keywords) = schema else { return };
    for (keyword, argument) in keywords.iter_mut() {
        subschemas(keyword, argument).into_iter().for_each(annotate);
    }
    for keyword in ["title", "description", "default", "format", "x-owner"] {
        keywords.insert(keyword.to_owned(), json!("changed"));
    }
}

#[test]
fn annotations_never_affect_compatibility() {
    for seed in seeds(500) {
        let plain = Generator::new(seed).schema(3);
        let mut annotated = plain.clone();
        annotate(&mut annotated);
        for (writer, reader) in [(&plain, &plain), (&plain, &annotated), (&annotated, &plain)] {
            assert_eq!(compare(writer, reader), [], "seed {seed}: {plain}");
        }
    }
}

#[test]
fn mutated_texts_are_rejected_or_survive_printing() {
    const INSERTIONS: &[&str] = &[
        r##""$ref":"#","##,
        r##""$ref":"#/allOf/0","##,
        r##""$ref":"other.json#/properties/a","##,
        r##""$id":"../é:/a#b","##,
        r##""$dynamicAnchor":"a","$dynamicRef":"#a","##,
        r#""$schema":"http://json-schema.org/draft-04/schema","#,
        r#""multipleOf":1e-2147483648,"minimum":-9e2147483647,"#,
        r#""pattern":"(a{99}){99}\\é","#,
        "/**/",
    ];
    for seed in seeds(1_500) {
        let mut generator = Generator::new(seed);
        let [first, second] = pair(&mut generator);
        let mut bytes = format!("{first}\0{second}").into_bytes();
        let rng = &mut generator.rng;
        for _ in 0..rng.random_range(0..3) {
            let at = rng.random_range(0..bytes.len());
            match bytes[at..].iter().position(|byte| *byte == b'{').filter(|_| rng.random()) {
                Some(brace) => {
                    let after = at + brace + 1;
                    bytes.splice(after..after, INSERTIONS.choose(rng).unwrap().bytes());
                }
                None => bytes[at] = *bytes.choose(rng).unwrap(),
            }
        }
        println!("seed {seed}");
        fuzz::check(&bytes);
    }
}

#[test]
fn numbers_match_exactly_if_their_values_are_equal() {
    let bounded = |number: String| {
        Schema::parse(SchemaType::Json, &format!(r#"{{"enum":[{number}]}}"#), &[]).unwrap()
    };
    for seed in seeds(500) {
        let rng = &mut Generator::new(seed).rng;
        let (digits, exponent) = (rng.random_range(1..u64::MAX), rng.random_range(-40..40));
        let stored = bounded(format!("{digits}e{exponent}"));
        let matches = |number| bounded(number).likeness(&stored, false).is_some();
        assert!(matches(format!("{digits}00.0E{:+03}", exponent - 2)), "seed {seed}");
        assert!(!matches(format!("{}e{exponent}", digits + 1)), "seed {seed}");
        assert!(!matches(format!(r#""{digits}e{exponent}""#)), "seed {seed}");
    }
}
