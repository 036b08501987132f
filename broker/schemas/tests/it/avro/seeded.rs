//! Properties of random schemas and values, and of damaged copies of them.

#[path = "../../../../../tests/fuzz/avro.rs"]
mod fuzz;

use base64::Engine;
use base64::engine::general_purpose::STANDARD as BASE64;
use highwater_schemas::matching::Likeness;
use rand::rngs::SmallRng;
use rand::seq::IndexedRandom;
use rand::{RngExt, SeedableRng};
use serde_json::{Map, Value, json};

use super::{long, parse_with, schema, sized};

const SEEDS: u64 = 500;

/// A schema, one of its values in the binary encoding, and the JSON that the value decodes to.
#[derive(Clone)]
struct Sample {
    schema: Value,
    payload: Vec<u8>,
    shown: Value,
}

struct Generator {
    random: SmallRng,
    /// The named types so far, with their names as schemas.
    named: Vec<Sample>,
}

impl Generator {
    fn new(seed: u64) -> Self {
        Self { random: SmallRng::seed_from_u64(seed), named: Vec::new() }
    }

    fn any(&mut self, depth: u32) -> Sample {
        let number = self.random.random::<i64>() >> self.random.random_range(0..64);
        let (schema, payload, shown) = match self.random.random_range(0..8 + 5 * depth.min(1)) {
            0 => (json!("boolean"), vec![u8::from(number < 0)], json!(number < 0)),
            1 => (json!({"type": "long", "scale": 1e-7}), long(number), json!(number)),
            2 => {
                let value = f64::from(self.random.random::<i16>()) / 8.0;
                (json!("double"), value.to_le_bytes().into(), json!(value))
            }
            3 => {
                let text = format!("\"é\\\n\0{number}");
                (json!({"type": "string"}), sized(text.as_bytes()), json!(text))
            }
            4 => {
                let schema = json!({"type": "bytes", "logicalType": "decimal", "precision": 19});
                (schema, sized(&number.to_be_bytes()), json!(number.to_string()))
            }
            5 => {
                let (schema, bytes) = (json!({"type": "fixed", "size": 8}), number.to_le_bytes());
                return self.define(schema, bytes.into(), json!(BASE64.encode(bytes)));
            }
            6 if !self.named.is_empty() => {
                return self.named.choose(&mut self.random).expect("a named type").clone();
            }
            6 | 7 => {
                let schema = json!({"type": "enum", "symbols": ["A", "B"], "default": "A"});
                return self.define(schema, long(1), json!("B"));
            }
            8 => self.array(depth - 1),
            9 => {
                let Sample { schema, payload, shown } = self.any(depth - 1);
                let payload = [long(1), sized(b"k"), payload, long(0)].concat();
                (json!({"type": "map", "values": schema}), payload, json!({"k": shown}))
            }
            10 => match self.any(depth - 1) {
                inner if inner.schema.is_array() => return inner,
                inner if number < 0 => (json!([inner.schema, "null"]), long(1), Value::Null),
                Sample { schema, payload, shown } => {
                    (json!(["null", schema]), [long(1), payload].concat(), shown)
                }
            },
            _ => return self.record(depth - 1),
        };
        Sample { schema, payload, shown }
    }

    /// Writes blocks with and without their size.
    fn array(&mut self, depth: u32) -> (Value, Vec<u8>, Value) {
        let item = self.any(depth);
        let (mut payload, mut shown) = (Vec::new(), Vec::new());
        for _ in 0..self.random.random_range(0..3) {
            let count = self.random.random_range(1..3_u8);
            let items = item.payload.repeat(count.into());
            payload.extend(if self.random.random() {
                [long(count.into()), items].concat()
            } else {
                [long(-i64::from(count)), sized(&items)].concat()
            });
            shown.extend(vec![item.shown.clone(); count.into()]);
        }
        payload.push(0);
        (json!({"type": "array", "items": item.schema}), payload, shown.into())
    }

    fn record(&mut self, depth: u32) -> Sample {
        let (mut fields, mut payload, mut shown) = (Vec::new(), Vec::new(), Map::new());
        for index in 0..self.random.random_range(1..5) {
            let (name, inner) = (format!("f{index}"), self.any(depth));
            let mut field = json!({"name": name, "type": inner.schema, "z": {"b": 1, "a": 2}});
            if inner.schema.is_array() {
                field["default"] = Value::Null;
            }
            fields.push(field);
            payload.extend(inner.payload);
            shown.insert(name, inner.shown);
        }
        self.define(json!({"type": "record", "fields": fields}), payload, shown.into())
    }

    fn define(&mut self, mut schema: Value, payload: Vec<u8>, shown: Value) -> Sample {
        let namespace = ["a", "a.b"].choose(&mut self.random).expect("a namespace");
        let name = json!(format!("{namespace}.T{}", self.named.len()));
        schema["name"] = name.clone();
        schema["aliases"] = json!(["Z", "c.Y"]);
        self.named.push(Sample { schema: name, payload: payload.clone(), shown: shown.clone() });
        Sample { schema, payload, shown }
    }
}

fn samples() -> impl Iterator<Item = (u64, Sample)> {
    (0..SEEDS).map(|seed| (seed, Generator::new(seed).record(3)))
}

#[test]
fn encoded_values_decode_and_their_prefixes_do_not() {
    for (seed, sample) in samples() {
        let schema = schema(&sample.schema.to_string());
        let shown = schema.decode(&sample.payload).unwrap();
        assert_eq!(serde_json::from_str::<Value>(&shown).unwrap(), sample.shown, "seed {seed}");
        for length in (0..sample.payload.len()).rev().take(20) {
            assert!(schema.decode(&sample.payload[..length]).is_err(), "seed {seed}");
        }
    }
}

#[test]
fn decoded_values_round_trip() {
    for (seed, sample) in samples() {
        let text = sample.schema.to_string();
        let (schema, encoder) = (schema(&text), crate::encoder(schema(&text)));
        let shown = schema.decode(&sample.payload).unwrap();
        let payload =
            crate::payload(&encoder, &shown).unwrap_or_else(|it| panic!("seed {seed}: {it}"));
        assert_eq!(schema.decode(&payload), Ok(shown), "seed {seed}");
    }
}

#[test]
fn printed_text_is_a_fixed_point_and_reads_the_original() {
    for (seed, sample) in samples() {
        let original = schema(&sample.schema.to_string());
        let printed = schema(&original.text());
        assert_eq!(printed.text(), original.text(), "seed {seed}");
        assert_eq!(printed.incompatibilities(&original), [], "seed {seed}");
    }
}

#[test]
fn reordered_and_normalized_renderings_match_but_another_property_does_not() {
    for (seed, sample) in samples() {
        let text = sample.schema.to_string();
        let reordered = schema(&text.replace(r#"{"a":2,"b":1}"#, r#"{"b":1.0,"a":2}"#));
        for stored in [schema(&text), schema(&reordered.normalized_text())] {
            assert_eq!(
                reordered.likeness(&stored, false),
                Some(Likeness::Equivalent),
                "seed {seed}"
            );
        }
        let changed = schema(&text.replacen(r#""b":1"#, r#""b":10"#, 1));
        assert_eq!(changed.likeness(&reordered, true), None, "seed {seed}");
    }
}

#[test]
fn written_out_imports_match_and_equal_the_resolved_text() {
    for (seed, sample) in samples() {
        let holder = |first: &Value| {
            let again = json!({"name": "again", "type": sample.schema["name"]});
            json!({"type": "record", "name": "x.Holder", "fields": [{"name": "first", "type": first}, again]})
                .to_string()
        };
        let stored = parse_with(&holder(&sample.schema["name"]), &[&sample.schema.to_string()]);
        let (stored, inline) = (stored.unwrap(), schema(&holder(&sample.schema)));
        assert_eq!(inline.likeness(&stored, false), Some(Likeness::Equivalent), "seed {seed}");
        assert_eq!(stored.resolved_text(), Ok(inline.text()), "seed {seed}");
    }
}

#[test]
fn byte_order_mark_line_endings_and_comments_do_not_change_the_text() {
    for (seed, sample) in samples() {
        let saved = format!("\u{feff}{:#}\n", sample.schema).replace('\n', " // A note\r\n");
        assert_eq!(schema(&saved).text(), schema(&sample.schema.to_string()).text(), "seed {seed}");
    }
}

#[test]
fn damaged_schemas_and_values_never_panic() {
    const WORDS: [&str; 12] =
        ["", "null", "int", "map", "record", "fixed", "name", "default", "T0", ".T0", "a.T1", "f0"];
    let mut valid = 0;
    for (seed, sample) in samples() {
        println!("seed {seed}");
        let mut random = SmallRng::seed_from_u64(seed);
        let text = sample.schema.to_string();
        for _ in 0..6 {
            // Replacing a string keeps the JSON valid, so the damage reaches the Avro parser.
            let mut parts: Vec<_> = text.split('"').collect();
            let string = 2 * random.random_range(0..parts.len() / 2) + 1;
            parts[string] = WORDS.choose(&mut random).unwrap();
            let damaged = parts.join("\"");
            let mut input = [damaged.as_bytes(), text.as_bytes(), &sample.payload].join(&0);
            let position = random.random_range(0..input.len());
            input[position] = random.random();
            *input.last_mut().unwrap() ^= random.random_range(0..4);
            valid += u64::from(fuzz::check(&input));
        }
    }
    assert!((SEEDS / 2..SEEDS * 5).contains(&valid), "{valid} damaged schemas are valid");
}

#[test]
fn fuzz_corpus_passes() {
    let dir = concat!(env!("CARGO_MANIFEST_DIR"), "/../../tests/fuzz/corpus/avro_schema");
    let mut valid = 0;
    for entry in std::fs::read_dir(dir).unwrap() {
        let path = entry.unwrap().path();
        println!("{}", path.display());
        valid += u32::from(fuzz::check(&std::fs::read(path).unwrap()));
    }
    assert!(valid > 0, "{dir} has no valid schema");
}
