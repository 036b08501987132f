//! Properties of random schemas and values, and of damaged copies of them.

#[path = "../../../../../tests/fuzz/protobuf.rs"]
mod fuzz;

use prost_reflect::{DynamicMessage, FileDescriptor, Kind, MapKey, ReflectMessage as _, Value};
use rand::rngs::SmallRng;
use rand::{RngExt, SeedableRng};
use serde_json::json;

use super::generator::{self, File};
use super::*;

/// `HIGHWATER_PROTOBUF_SEEDS=5000` runs more of them.
pub(super) fn seeds() -> std::ops::Range<u64> {
    0..std::env::var("HIGHWATER_PROTOBUF_SEEDS").map_or(40, |count| count.parse().unwrap())
}

fn source(seed: u64) -> String {
    File { seed, variant: None }.text()
}

/// Returns a random value of a file's first message, and its payload.
fn sample(file: &FileDescriptor, random: &mut SmallRng) -> (DynamicMessage, Vec<u8>) {
    let message = generator::message(&file.messages().next().unwrap(), random, 3);
    let payload = [vec![0], message.encode_to_vec()].concat();
    (message, payload)
}

/// Returns a file's declarations in a form that can be compared, custom options included.
fn declarations(file: &FileDescriptor) -> Vec<(String, Value)> {
    let pool = file.parent_pool();
    let kind = pool.get_message_by_name("google.protobuf.FileDescriptorProto").unwrap();
    let mut proto = DynamicMessage::decode(kind, file.encode_to_vec().as_slice()).unwrap();
    proto.clear_field_by_name("source_code_info");
    let mut leaves = Vec::new();
    flatten(String::new(), &Value::Message(proto), &mut leaves);
    leaves.sort_by(|a, b| a.0.cmp(&b.0));
    leaves
}

fn flatten(path: String, value: &Value, leaves: &mut Vec<(String, Value)>) {
    let children: Vec<(String, &Value)> = match value {
        Value::Message(message) => {
            let fields = message.fields().map(|(it, value)| (it.name().to_owned(), value));
            fields
                .chain(message.extensions().map(|(it, value)| (it.name().into(), value)))
                .collect()
        }
        Value::List(items) => items.iter().enumerate().map(|(i, it)| (i.to_string(), it)).collect(),
        Value::Map(map) => map.iter().map(|(key, value)| (format!("{key:?}"), value)).collect(),
        leaf => return leaves.push((path, leaf.clone())),
    };
    leaves.push((path.clone(), Value::Bool(true)));
    children.into_iter().for_each(|(step, child)| flatten(format!("{path}.{step}"), child, leaves));
}

/// The JSON mapping, written for a decoded tree.
fn expected_json(kind: &Kind, value: &Value) -> serde_json::Value {
    match (value, kind) {
        (Value::Message(message), _) => {
            let mut members = serde_json::Map::new();
            for field in message.descriptor().fields() {
                if message.has_field(&field) || !field.supports_presence() {
                    let value = expected_json(&field.kind(), &message.get_field(&field));
                    members.insert(field.name().to_owned(), value);
                }
            }
            for (field, value) in message.extensions() {
                members.insert(field.json_name().to_owned(), expected_json(&field.kind(), value));
            }
            members.into()
        }
        (Value::Map(map), Kind::Message(entry)) => {
            let member = |(key, value): (&MapKey, &Value)| {
                let key = expected_json(kind, &key.clone().into());
                let key = key.as_str().map_or_else(|| key.to_string(), str::to_owned);
                (key, expected_json(&entry.map_entry_value_field().kind(), value))
            };
            map.iter().map(member).collect()
        }
        (Value::List(items), _) => items.iter().map(|it| expected_json(kind, it)).collect(),
        (Value::EnumNumber(number), Kind::Enum(it)) => {
            let mut values = it.enum_descriptor_proto().value.iter();
            json!(values.find(|value| value.number() == *number).unwrap().name())
        }
        (Value::Bool(it), _) => json!(it),
        (Value::I32(it), _) => json!(it),
        (Value::U32(it), _) => json!(it),
        (Value::I64(it), _) => json!(it.to_string()),
        (Value::U64(it), _) => json!(it.to_string()),
        (Value::F32(it), _) => json!(it),
        (Value::F64(it), _) => json!(it),
        (Value::String(it), _) => json!(it),
        (Value::Bytes(it), _) => json!(BASE64_STANDARD.encode(it)),
        _ => unreachable!("{value:?} is not a {kind:?}"),
    }
}

fn damage(bytes: &mut Vec<u8>, random: &mut SmallRng) {
    for _ in 0..random.random_range(1..3) {
        let (at, from) = (random.random_range(0..bytes.len()), random.random_range(0..bytes.len()));
        match random.random_range(0..4) {
            0 => bytes[at] = bytes[from],
            1 => bytes[at] ^= 1 << random.random_range(0..7),
            2 if bytes.len() > 1 => drop(bytes.remove(at)),
            _ => {
                let copy = bytes[from..].iter().take(random.random_range(1..30)).copied();
                bytes.splice(at..at, copy.collect::<Vec<_>>());
            }
        }
    }
}

/// Sets or clears a random field at a random depth, so that the message stays well formed.
fn damage_field(message: &mut DynamicMessage, random: &mut SmallRng) {
    let mut children: Vec<&mut DynamicMessage> = Vec::new();
    if random.random_ratio(5, 6) {
        for (_, value) in message.fields_mut() {
            match value {
                Value::Message(child) => children.push(child),
                Value::List(items) => {
                    children.extend(items.iter_mut().filter_map(Value::as_message_mut))
                }
                _ => {}
            }
        }
    }
    if !children.is_empty() {
        return damage_field(children.swap_remove(random.random_range(0..children.len())), random);
    }
    let fields: Vec<_> = message.descriptor().fields().collect();
    let field = &fields[random.random_range(0..fields.len())];
    let texts = ["", "A", ".A", ".A.F1Entry", ".A.G1", "f1", "key", "proto3", "1", "a b"];
    let value = match (field.kind(), &*message.get_field(field)) {
        (_, Value::List(items)) => Value::List(items.iter().rev().cloned().collect()),
        (Kind::String, _) => Value::String(texts[random.random_range(0..texts.len())].into()),
        (Kind::Int32, _) => Value::I32(random.random_range(-1..4)),
        (Kind::Enum(_), _) => Value::EnumNumber(random.random_range(0..15)),
        (Kind::Bool, _) => Value::Bool(true),
        _ => return message.clear_field(field),
    };
    message.set_field(field, value);
}

#[test]
fn printed_text_compiles_to_the_same_descriptor() {
    for seed in seeds() {
        let source = source(seed);
        let printed = parse(&source).text();
        let (expected, actual) =
            (declarations(&compile(&source)), declarations(&compile(&printed)));
        let difference = expected.iter().zip(&actual).find(|(a, b)| a != b);
        assert_eq!(difference, None, "seed {seed}:\n{printed}");
        assert_eq!(expected.len(), actual.len(), "seed {seed}");
    }
}

#[test]
fn source_and_descriptor_have_one_identity() {
    for seed in seeds() {
        let source = source(seed);
        let from_source = parse(&source);
        let from_descriptor = parse(&BASE64_STANDARD.encode(compile(&source).encode_to_vec()));
        assert_eq!(fuzz::identity(&from_descriptor), fuzz::identity(&from_source), "seed {seed}");
        assert_eq!(descriptor(&from_descriptor), descriptor(&from_source), "seed {seed}");
        assert!(fuzz::check(source.as_bytes()), "seed {seed}");
    }
}

#[test]
fn normalizing_moves_no_message() {
    for seed in seeds() {
        let positions = |text: &str| -> Vec<_> {
            let pool = compile(text).parent_pool().clone();
            let messages = pool.all_messages().filter(|it| !it.is_map_entry());
            messages.map(|it| (it.full_name().to_owned(), it.path().to_vec())).collect()
        };
        let source = source(seed);
        assert_eq!(positions(&parse(&source).normalized_text()), positions(&source), "seed {seed}");
    }
}

#[test]
fn values_decode_as_in_a_reflection_library() {
    for seed in seeds() {
        let (source, mut random) = (source(seed), SmallRng::seed_from_u64(seed));
        let (schema, file) = (parse(&source), compile(&source));
        for _ in 0..10 {
            let (message, payload) = sample(&file, &mut random);
            let json = schema.decode(&payload).unwrap_or_else(|it| panic!("seed {seed}: {it}"));
            let expected = expected_json(&Kind::Bool, &Value::Message(message));
            assert_eq!(json.parse::<serde_json::Value>().unwrap(), expected, "seed {seed}");
        }
    }
}

#[test]
fn reflection_library_reads_the_encoded_json_as_the_original() {
    for seed in seeds() {
        let (source, mut random) = (source(seed), SmallRng::seed_from_u64(seed));
        let (schema, encoder, file) =
            (parse(&source), crate::encoder(parse(&source)), compile(&source));
        for _ in 0..10 {
            let (message, original) = sample(&file, &mut random);
            let json = schema.decode(&original).unwrap();
            let encoded =
                crate::payload(&encoder, &json).unwrap_or_else(|it| panic!("seed {seed}: {it}"));
            let read = DynamicMessage::decode(message.descriptor(), &encoded[1..]).unwrap();
            let [read, message] =
                [read, message].map(|it| expected_json(&Kind::Bool, &Value::Message(it)));
            assert_eq!(read, message, "seed {seed}");
        }
    }
}

#[test]
fn compatible_reader_decodes_the_writers_values() {
    let (mut compatible, mut incompatible) = (0, 0);
    for seed in seeds() {
        let (source, mut random) = (source(seed), SmallRng::seed_from_u64(seed));
        let (writer, file) = (parse(&source), compile(&source));
        for variant in 1..=4 {
            let changed = File { seed, variant: Some(variant) }.text();
            let reader = parse(&changed);
            if !reader.incompatibilities(&writer).is_empty() {
                incompatible += 1;
                continue;
            }
            compatible += usize::from(reader.text() != writer.text());
            for _ in 0..5 {
                let result = reader.decode(&sample(&file, &mut random).1);
                assert!(result.is_ok(), "seed {seed}, variant {variant}: {result:?}");
            }
        }
    }
    assert!(compatible > 20 && incompatible > 20, "{compatible} and {incompatible}");
}

#[test]
fn damaged_schemas_are_rejected_or_print_consistently() {
    let mut accepted = 0;
    for seed in seeds() {
        let (source, mut random) = (source(seed), SmallRng::seed_from_u64(seed));
        let mut file = compile(&source).file_descriptor_proto().clone();
        file.source_code_info = None;
        let encoded = BASE64_STANDARD.decode(parse(&source).serialized().unwrap()).unwrap();
        let (mut text, mut bytes) = (source.into_bytes(), encoded);
        let mut fields = file.transcode_to_dynamic();
        damage(&mut text, &mut random);
        damage(&mut bytes, &mut random);
        damage_field(&mut fields, &mut random);
        let descriptors = [bytes, fields.encode_to_vec()].map(|it| BASE64_STANDARD.encode(it));
        for input in [&text, descriptors[0].as_bytes(), descriptors[1].as_bytes()] {
            accepted += usize::from(fuzz::check(input));
        }
    }
    assert!(accepted > 10, "{accepted}");
}

#[test]
fn damaged_editions_and_undeclared_options_are_rejected_or_print_consistently() {
    let mut accepted = 0;
    for seed in seeds() {
        let mut random = SmallRng::seed_from_u64(seed);
        for source in [editions::ORDER, legacy::UNDECLARED_OPTIONS].repeat(2) {
            let mut text = source.as_bytes().to_vec();
            damage(&mut text, &mut random);
            accepted += usize::from(fuzz::check(&text));
        }
    }
    assert!(accepted > 10, "{accepted}");
}

#[test]
fn damaged_values_are_rejected_or_decode_to_valid_json() {
    let mut accepted = 0;
    for seed in seeds() {
        let (source, mut random) = (source(seed), SmallRng::seed_from_u64(seed));
        let (schema, file) = (parse(&source), compile(&source));
        for _ in 0..30 {
            let (_, mut payload) = sample(&file, &mut random);
            damage(&mut payload, &mut random);
            if let Ok(json) = schema.decode(&payload) {
                assert!(json.parse::<serde_json::Value>().is_ok(), "seed {seed}: {json}");
                accepted += 1;
            }
        }
    }
    assert!(accepted > 100, "{accepted}");
}
