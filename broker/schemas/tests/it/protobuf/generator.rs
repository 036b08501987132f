//! Generates valid `.proto` files, variants of them, and values.

use prost_reflect::{DynamicMessage, Kind, MessageDescriptor, Value};
use rand::rngs::SmallRng;
use rand::seq::IteratorRandom;
use rand::{RngExt, SeedableRng};

const KEY_TYPES: [&str; 12] = [
    "int32", "int64", "uint32", "uint64", "sint32", "sint64", "fixed32", "fixed64", "sfixed32",
    "sfixed64", "bool", "string",
];
/// The same few names at every level, so that they hide each other.
const MESSAGES: [&str; 6] = ["A", "A.A", "A.B", "A.A.B", "B", "B.A"];

const CUSTOM_OPTIONS: &str = "
    import 'google/protobuf/descriptor.proto';
    message Note {
      optional string text = 1; repeated double weights = 2; map<string, Note> children = 3;
      optional bytes raw = 4;
    }
    extend google.protobuf.MessageOptions { repeated Note notes = 5000; }
    extend google.protobuf.FieldOptions { optional Note note = 5000; optional sint64 rank = 5001; }";

/// A file that is a function of two seeds. Each choice depends on its place and not on earlier
/// choices, so a variant differs from the original in a few places only.
pub(super) struct File {
    pub(super) seed: u64,
    pub(super) variant: Option<u64>,
}

impl File {
    pub(super) fn text(&self) -> String {
        let syntax = if self.is_proto3() { "proto3" } else { "proto2" };
        let package = self.prefix().trim_matches('.');
        let package =
            if package.is_empty() { String::new() } else { format!("package {package};") };
        let (root, messages) = (self.prefix(), self.message("A") + &self.message("B"));
        let options = if self.has_custom_options() { CUSTOM_OPTIONS } else { "" };
        let service = format!("service S {{ rpc A(stream {root}A) returns ({root}A); }}");
        format!(
            "syntax = '{syntax}'; {package} {messages} {} {service} {options}
             enum E {{ option allow_alias = true; Z = 0; Y = 5; X = -1; W = 5; reserved 7 to max; }}",
            self.extension("", 101),
        )
    }

    fn choose(&self, place: &str, count: usize) -> usize {
        let random = |seed: u64| {
            let mix = |hash: u64, byte: u8| (hash ^ u64::from(byte)).wrapping_mul(0x100_0000_01b3);
            SmallRng::seed_from_u64(
                place.bytes().fold(seed.wrapping_mul(0x9e37_79b9_7f4a_7c15), mix),
            )
        };
        let mut variant = self.variant.map(|variant| random(!self.seed ^ variant << 32));
        match variant.take_if(|random| random.random_ratio(1, 30)) {
            Some(mut random) => random.random_range(0..count),
            None => random(self.seed).random_range(0..count),
        }
    }

    fn pick<'a>(&self, place: &str, options: &[&'a str]) -> &'a str {
        options[self.choose(place, options.len())]
    }

    fn is_proto3(&self) -> bool {
        self.choose("syntax", 2) == 0
    }

    /// Most files have none, because linking `descriptor.proto` takes longer than all the rest.
    fn has_custom_options(&self) -> bool {
        self.seed.is_multiple_of(5)
    }

    fn prefix(&self) -> &'static str {
        self.pick("package", &[".", ".p.", ".p.A."])
    }

    fn exists(&self, message: &str) -> bool {
        let has_parent = message.rsplit_once('.').is_none_or(|(parent, _)| self.exists(parent));
        message == "A" || MESSAGES.contains(&message) && has_parent && self.choose(message, 4) > 0
    }

    fn message(&self, path: &str) -> String {
        if !self.exists(path) {
            return String::new();
        }
        let mut items: Vec<String> =
            (1..=5).map(|number| self.field(path, number, false)).collect();
        let members: String = (1..=5).map(|number| self.field(path, number, true)).collect();
        if !members.is_empty() {
            items.push(format!("oneof choice {{ {members} }}"));
        }
        items.extend(["A", "B"].map(|name| self.message(&format!("{path}.{name}"))));
        let note = format!("option ({}notes) = {};", self.prefix(), self.note(path));
        let extras = ["", "reserved 30 to 40, 20; reserved 'z', 'y';", &note, &note.repeat(2)];
        let extras = &extras[..if self.has_custom_options() { 4 } else { 2 }];
        items.push(self.pick(&format!("{path} extra"), extras).to_owned());
        if path == "A" && !self.is_proto3() {
            items.extend(["extensions 200, 100 to 199;".to_owned(), self.extension(path, 100)]);
        }
        let mut items: Vec<_> = items.into_iter().enumerate().collect();
        items.sort_by_key(|(index, _)| self.choose(&format!("{path} order {index}"), 100));
        let body: String = items.into_iter().map(|(_, item)| item + "\n").collect();
        format!("message {} {{ {body} }}", &path[path.len() - 1..])
    }

    fn extension(&self, scope: &str, number: u32) -> String {
        let place = format!("{scope} extension");
        let field = match self.choose(&place, 3) {
            _ if self.is_proto3() => return String::new(),
            0 => return String::new(),
            1 => format!("repeated group X{number} = {number} {{ optional bool on = 1; }}"),
            _ => format!("optional {} x{number} = {number};", self.kind(&place)),
        };
        format!("extend {}A {{ {field} }}", self.prefix())
    }

    /// Returns the field, if it exists and is where `is_in_oneof` says.
    fn field(&self, path: &str, number: u32, is_in_oneof: bool) -> String {
        let place = format!("{path} {number}");
        let shapes = ["absent", "oneof", "oneof", "map", "repeated", "optional", "optional", "one"];
        let shape = self.pick(&place, &shapes);
        if shape == "absent" || (shape == "oneof") != is_in_oneof {
            return String::new();
        }
        let kind = self.kind(&place);
        let label = match shape {
            "repeated" | "optional" => shape,
            "one" if self.is_proto3() => "",
            "one" if kind.starts_with('.') => "optional",
            "one" => "required",
            _ => "",
        };
        let name = format!("{}{number}", self.pick(&format!("{place} name"), &["f", "a_b_", "_c"]));
        let mut options = self.options(&place, number);
        if shape == "map" {
            let key = self.pick(&format!("{place} key"), &KEY_TYPES);
            return format!("map<{key}, {kind}> {name} = {number} {};", list(&options));
        }
        if !self.is_proto3() && self.choose(&format!("{place} group"), 8) == 0 {
            return format!("{label} group G{number} = {number} {{ repeated sint32 v = 1; }}");
        }
        if !self.is_proto3() && label == "optional" {
            let defaults: &[&str] = match kind.as_str() {
                "bool" => &["true"],
                "string" => &["''", r#"'é\0"\\'"#],
                "bytes" => &[r"'\xff\1\\777'"],
                "float" | "double" => &["1", "-0.0", "1.5e-30", "1e30", "-inf", "nan"],
                _ if kind.ends_with(".E") => &["W", "X"],
                _ if kind.starts_with('.') => &[],
                _ => &["0", "0x10"],
            };
            let default = defaults.get(self.choose(&format!("{place} default"), 6));
            options.extend(default.map(|default| format!("default = {default}")));
        }
        format!("{label} {kind} {name} = {number} {};", list(&options))
    }

    fn kind(&self, place: &str) -> String {
        let scalars =
            KEY_TYPES.iter().chain(&["bytes", "float", "double"]).map(|it| it.to_string());
        let kinds: Vec<String> = scalars
            .chain(MESSAGES.iter().chain(&["E"]).map(|name| {
                format!(
                    "{}{}",
                    self.prefix(),
                    if *name == "E" || self.exists(name) { name } else { "A" }
                )
            }))
            .collect();
        kinds[self.choose(&format!("{place} type"), kinds.len())].clone()
    }

    fn options(&self, place: &str, number: u32) -> Vec<String> {
        let root = self.prefix();
        let all = [
            "deprecated = true".to_owned(),
            format!("json_name = 'j {number}'"),
            format!("({root}rank) = -9223372036854775808"),
            format!("({root}note) = {}", self.note(place)),
        ];
        all.into_iter()
            .take(if self.has_custom_options() { 4 } else { 2 })
            .filter(|it| self.choose(&format!("{place} {}", &it[..8]), 5) == 0)
            .collect()
    }

    fn note(&self, place: &str) -> &'static str {
        let notes = [
            "{}",
            r"{ raw: '\377\n' text: 'ü\'' }",
            "{ weights: [1, -2.5, 1e100] weights: inf }",
            "{ children { key: 'b' value < text: '' > } children { key: 'a' value {} } }",
        ];
        self.pick(&format!("{place} note"), &notes)
    }
}

fn list(options: &[String]) -> String {
    if options.is_empty() { String::new() } else { format!("[{}]", options.join(", ")) }
}

/// Returns a random value. Its `bytes` are valid UTF-8, so that they can be read as `string`.
pub(super) fn message(
    kind: &MessageDescriptor,
    random: &mut SmallRng,
    depth: u32,
) -> DynamicMessage {
    let mut message = DynamicMessage::new(kind.clone());
    for field in kind.fields() {
        if !field.is_required() && (depth == 0 || random.random_ratio(1, 4)) {
            continue;
        }
        let value = match field.kind() {
            Kind::Message(entry) if field.is_map() => {
                let key = |random: &mut SmallRng| {
                    value(&entry.map_entry_key_field().kind(), random, 0).into_map_key().unwrap()
                };
                let kind = entry.map_entry_value_field().kind();
                Value::Map((0..2).map(|_| (key(random), value(&kind, random, depth))).collect())
            }
            kind if field.is_list() => list_of(&kind, random, depth),
            kind => value(&kind, random, depth),
        };
        message.set_field(&field, value);
    }
    for extension in kind.extensions().filter(|_| depth > 0) {
        let generate = if extension.is_list() { list_of } else { value };
        message.set_extension(&extension, generate(&extension.kind(), random, depth));
    }
    message
}

fn list_of(kind: &Kind, random: &mut SmallRng, depth: u32) -> Value {
    Value::List((0..random.random_range(1..3)).map(|_| value(kind, random, depth)).collect())
}

fn value(kind: &Kind, random: &mut SmallRng, depth: u32) -> Value {
    let narrow = random.random::<i32>() >> random.random_range(0..32);
    let wide = random.random::<i64>() >> random.random_range(0..64);
    let fraction = f32::from(random.random::<i16>()) / 4.0;
    match kind {
        Kind::Int32 | Kind::Sint32 | Kind::Sfixed32 => Value::I32(narrow),
        Kind::Int64 | Kind::Sint64 | Kind::Sfixed64 => Value::I64(wide),
        Kind::Uint32 | Kind::Fixed32 => Value::U32(narrow.cast_unsigned()),
        Kind::Uint64 | Kind::Fixed64 => Value::U64(wide.cast_unsigned()),
        Kind::Float => Value::F32(fraction),
        Kind::Double => Value::F64(fraction.into()),
        Kind::Bool => Value::Bool(narrow < 0),
        Kind::String => Value::String(format!("\"é\\\n{narrow}{{")),
        Kind::Bytes => Value::Bytes(wide.to_string().into()),
        Kind::Enum(it) => Value::EnumNumber(it.values().choose(random).unwrap().number()),
        Kind::Message(it) => Value::Message(message(it, random, depth.saturating_sub(1))),
    }
}
