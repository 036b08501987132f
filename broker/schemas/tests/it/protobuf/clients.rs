//! How each client prints a file and counts its messages, and what the registry makes of that.

use highwater_schemas::Encoder;
use highwater_schemas::matching::Likeness;
use prost_types::DescriptorProto;
use rand::rngs::SmallRng;
use rand::seq::SliceRandom;
use rand::{RngExt, SeedableRng};

use super::seeded::seeds;
use super::*;

const ACCOUNT: &str = "syntax = 'proto3';
    message Account { map<string, string> labels = 1; message Credited {} message Debited {} }";

/// A member of a message, with its field number or the number in its name.
enum Member {
    Field(u32),
    Oneof(u32),
    Map(u32),
    Message(u32, Vec<Member>),
}

#[derive(Clone, Copy, Debug, PartialEq)]
enum Client {
    /// Sends the file as it was written.
    Source,
    /// Parses source and prints it again, as Confluent's registry also does.
    Connect,
    /// Prints the descriptor of a generated class.
    Java,
    JavaNormalizing,
    /// Sends the descriptor of a generated class.
    Python,
    PythonNormalizing,
}

use Client::*;

const CLIENTS: [Client; 6] = [Source, Connect, Java, JavaNormalizing, Python, PythonNormalizing];

/// The indexes and the short name of each message, outer ones first.
type Indexes = Vec<(Vec<u8>, String)>;

fn random_file(seed: u64) -> Vec<Member> {
    fn members(random: &mut SmallRng, last: &mut u32, depth: u32) -> Vec<Member> {
        let mut all = Vec::new();
        for _ in 0..random.random_range(depth..=3 * depth) {
            *last += 1;
            all.push(match random.random_range(0..6) {
                0 => Member::Field(*last),
                1 => Member::Oneof(*last),
                2 | 3 => Member::Map(*last),
                _ => Member::Message(*last, members(random, last, depth - 1)),
            });
        }
        all.shuffle(random);
        all
    }
    vec![Member::Message(0, members(&mut SmallRng::seed_from_u64(seed), &mut 0, 2))]
}

impl Client {
    fn normalizes(self) -> bool {
        matches!(self, JavaNormalizing | PythonNormalizing)
    }

    fn text(self, file: &[Member]) -> String {
        match self {
            Python | PythonNormalizing => compiled(&Source.text(file)),
            _ => proto3(&self.print(file)),
        }
    }

    fn print(self, members: &[Member]) -> String {
        let mut parts = Vec::new();
        for member in members {
            parts.push(match member {
                Member::Field(n) => (0, format!("optional int32 f{n} = {n};")),
                Member::Oneof(n) => (1, format!("oneof o{n} {{ bool f{n} = {n}; }}")),
                Member::Message(n, body) => (2, format!("message M{n} {{ {} }}", self.print(body))),
                Member::Map(n) if matches!(self, Source | Connect) => {
                    (0, format!("map<string, M0> f{n} = {n};"))
                }
                Member::Map(n) => (0, format!("repeated F{n}Entry f{n} = {n};")),
            });
            if let (Member::Map(n), Java | JavaNormalizing) = (member, self) {
                let body = "option map_entry = true; string key = 1; .M0 value = 2;";
                parts.push((2, format!("message F{n}Entry {{ {body} }}")));
            }
        }
        if self != Source {
            parts.sort_by_key(|(rank, _)| *rank);
        }
        parts.into_iter().map(|(_, text)| text + " ").collect()
    }

    fn request(self, file: &[Member]) -> Schema {
        parse(&self.text(file)).submitted(self.normalizes()).unwrap()
    }

    fn register(self, file: &[Member]) -> Schema {
        let request = self.request(file);
        parse(&if self.normalizes() { request.normalized_text() } else { request.text() })
    }

    /// Returns the indexes that this client writes.
    fn indexes(self, file: &[Member]) -> Indexes {
        let counts_entries = matches!(self, Java | Python | PythonNormalizing);
        indexes_in_text(&if counts_entries { Java } else { Source }.text(file))
    }
}

fn compiled(source: &str) -> String {
    BASE64_STANDARD.encode(compile(source).encode_to_vec())
}

/// Counts `message` declarations, as Java's deserializer does.
fn indexes_in_text(text: &str) -> Indexes {
    let text = text.replace("{}", "{ }");
    let (mut found, mut counts) = (Vec::new(), vec![0]);
    for pair in Vec::from_iter(text.split_whitespace()).windows(2) {
        match pair[0] {
            "{" => counts.push(0),
            "}" => drop(counts.pop()),
            "message" => {
                *counts.last_mut().unwrap() += 1;
                found.push((counts.iter().map(|it| it - 1).collect(), pair[1].to_owned()));
            }
            _ => {}
        }
    }
    found.retain(|(_, name)| !name.ends_with("Entry"));
    found
}

fn indexes_in_descriptor(messages: &[DescriptorProto], path: &[u8]) -> Indexes {
    let mut found = Vec::new();
    for (index, message) in (0..).zip(messages).filter(|it| !it.1.name().ends_with("Entry")) {
        let path = [path, &[index]].concat();
        found.push((path.clone(), message.name().to_owned()));
        found.extend(indexes_in_descriptor(&message.nested_type, &path));
    }
    found
}

fn empty_event(indexes: &[u8]) -> Vec<u8> {
    [u8::try_from(indexes.len()).unwrap()].iter().chain(indexes).map(|it| 2 * it).collect()
}

#[track_caller]
fn assert_all_readers_find(stored: Schema, written: &Indexes) {
    let (text, stored) = (stored.text(), std::sync::Arc::new(stored));
    assert_eq!(indexes_in_text(&text), *written, "{text}");
    assert_eq!(indexes_in_descriptor(&descriptor(&stored).message_type, &[]), *written, "{text}");
    for (indexes, name) in &written[1..] {
        let payload = empty_event(indexes);
        assert!(stored.message_of(&payload).unwrap().ends_with(name), "{name} in {text}");
        let encoder = Encoder::new(stored.clone(), 1, Some(name)).unwrap();
        assert_eq!(crate::payload(&encoder, "{}").unwrap(), payload, "{name} in {text}");
    }
}

#[test]
fn every_reader_finds_the_message_that_a_client_wrote() {
    for file in seeds().map(random_file) {
        for client in CLIENTS {
            assert_all_readers_find(client.register(&file), &client.indexes(&file));
        }
    }
}

#[test]
fn client_finds_a_schema_unless_its_events_could_be_misread() {
    let mut outcomes = std::collections::BTreeSet::new();
    for file in seeds().step_by(3).map(random_file) {
        let stored = CLIENTS.map(|it| (it, it.register(&file), it.indexes(&file)));
        for client in CLIENTS {
            let (request, written) = (client.request(&file), client.indexes(&file));
            for (owner, stored, read) in &stored {
                let likeness = request.likeness(stored, client.normalizes());
                let is_misread = written.iter().any(|(indexes, name)| {
                    let decoded = stored.message_of(&empty_event(indexes));
                    decoded.is_some_and(|it| !it.ends_with(name))
                        || read.iter().any(|it| it.0 == *indexes && it.1 != *name)
                });
                let is_right = match likeness {
                    None => is_misread,
                    Some(Likeness::Loose) if written == *read => owner.normalizes(),
                    Some(Likeness::Loose) => !is_misread,
                    Some(_) => written == *read,
                };
                assert!(is_right, "{likeness:?} for {client:?} in {owner:?}:\n{}", stored.text());
                outcomes.insert(likeness);
            }
        }
    }
    assert!(outcomes.len() >= 4, "{outcomes:?}");
}

#[test]
fn imported_schema_is_found_by_the_client_that_registered_it() {
    for file in seeds().map(random_file) {
        for (client, stored_as) in [(Source, Connect), (Java, Java), (Python, Java)] {
            let stored = parse(&lenient(&stored_as.text(&file)).imported().unwrap().text());
            let likeness = client.request(&file).likeness(&stored, false).unwrap();
            assert!(likeness.prevents_registration(false), "{}", stored.text());
            assert_all_readers_find(stored, &client.indexes(&file));
        }
    }
}

#[test]
fn schema_stored_without_the_marker_keeps_its_indexes() {
    let stored = parse(&parse(ACCOUNT).text());
    let likeness = |text: &str| parse(text).submitted(false).unwrap().likeness(&stored, false);
    assert_eq!(likeness(ACCOUNT), Some(Likeness::Equivalent));
    assert_eq!(likeness(&compiled(ACCOUNT)), Some(Likeness::Loose));
    assert_eq!(likeness(&parse(&compiled(ACCOUNT)).text()), None, "as Java sends it");
    for schema in [parse(&stored.text()).imported().unwrap(), stored] {
        assert_eq!(schema.message_of(&[4, 0, 2]), Some("Account.Credited"));
        assert_eq!(descriptor(&schema).message_type[0].nested_type[1].name(), "Credited");
    }
}

#[test]
fn marker_of_stored_schemas_is_recognized() {
    let stored = parse(&format!("// Indexes of nested types do not count map fields.\n{ACCOUNT}"));
    assert_eq!(stored.message_of(&[4, 0, 2]), Some("Account.Debited"));
}

#[test]
fn only_a_descriptor_finds_a_schema_without_its_custom_options() {
    let file = |options: &str| {
        proto3(&format!(
            "import 'google/protobuf/descriptor.proto'; message A {{ bool a = 1 {options}; }}
             extend google.protobuf.FieldOptions {{ bool secret = 5000; }}"
        ))
    };
    let likeness = |text: &str| parse(text).likeness(&parse(&file("")), false);
    assert_eq!(likeness(&compiled(&file("[(secret) = true]"))), Some(Likeness::Loose));
    assert_eq!(likeness(&file("[(secret) = true]")), None);
    assert_eq!(likeness(&compiled(&file("[deprecated = true]"))), None);
}

#[test]
fn order_of_fields_matters_unless_the_request_normalizes() {
    let stored = parse(&proto3("message A { bool b = 2; bool a = 1; }"));
    let request = parse(&proto3("message A { bool a = 1; bool b = 2; }"));
    assert_eq!(request.likeness(&stored, false), None);
    assert!(request.likeness(&stored, true).unwrap().prevents_registration(true));
}
