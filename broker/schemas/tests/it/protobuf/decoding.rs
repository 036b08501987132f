//! Values as JSON.

use prost_reflect::DynamicMessage;

use super::*;

fn decode(schema: &str, message: &[u8]) -> Result<String, String> {
    parse(schema).decode(&[&[0], message].concat()).map_err(|error| error.to_string())
}

/// Decodes a value of the schema's first message that is given in the text format.
#[track_caller]
fn assert_json(schema: &str, value: &str, expected: &str) {
    let message = compile(schema).messages().next().unwrap();
    let bytes = DynamicMessage::parse_text_format(message, value).unwrap().encode_to_vec();
    assert_eq!(decode(schema, &bytes).unwrap(), expected);
}

#[test]
fn scalars_follow_the_json_mapping() {
    for (kind, value, expected) in [
        ("int32", "-1", "-1"),
        ("sint32", "-2147483648", "-2147483648"),
        ("fixed32", "4294967295", "4294967295"),
        ("sfixed64", "-1", r#""-1""#),
        ("uint64", "18446744073709551615", r#""18446744073709551615""#),
        ("float", "0.1", "0.1"),
        ("float", "-inf", r#""-Infinity""#),
        ("double", "nan", r#""NaN""#),
        ("double", "1e300", "1e300"),
        ("bool", "true", "true"),
        ("string", r#"'é"\n'"#, r#""é\"\n""#),
        ("bytes", r"'\xff\xfe'", r#""//4=""#),
        ("E", "ALIAS", r#""ONE""#),
        ("E", "7", "7"),
        ("repeated sint64", "[1, -2]", r#"["1","-2"]"#),
        ("map<sint32, E>", "[{key: 2}, {key: -1, value: ONE}]", r#"{"-1":"ONE","2":"ZERO"}"#),
    ] {
        let schema = proto3(&format!(
            "message M {{ {kind} a_b = 1; }}
             enum E {{ option allow_alias = true; ZERO = 0; ONE = 1; ALIAS = 1; }}"
        ));
        assert_json(&schema, &format!("a_b: {value}"), &format!(r#"{{"a_b":{expected}}}"#));
    }
}

#[test]
fn fields_without_presence_are_shown_with_their_defaults() {
    let schema = proto3(
        "message M {
           int64 a = 1; string b = 2; repeated M c = 3; map<bool, M> d = 4; double e = 5;
           optional bool f = 6; M g = 7; oneof o { bool h = 8; }
         }",
    );
    assert_json(&schema, "", r#"{"a":"0","b":"","c":[],"d":{},"e":0.0}"#);
}

#[test]
fn groups_and_extensions_are_decoded() {
    let schema = "package p;
        message M { repeated group G = 1 { optional int32 a = 2 [default = 5]; } extensions 9; }
        extend M { optional bool x = 9; }";
    assert_json(schema, "G { a: 1 } G {} [p.x]: true", r#"{"g":[{"a":1},{}],"[p.x]":true}"#);
}

#[test]
fn well_known_types_have_their_own_form() {
    let url = "type.googleapis.com";
    for (kind, value, expected) in [
        ("Timestamp", "seconds: 1 nanos: 5000000".into(), r#""1970-01-01T00:00:01.005Z""#.into()),
        ("Timestamp", "nanos: -1".into(), r#"{"seconds":"0","nanos":-1}"#.into()),
        ("Duration", "nanos: -1000".into(), r#""-0.000001s""#.into()),
        ("Int64Value", String::new(), r#""0""#.into()),
        ("FieldMask", "paths: ['a_b.c', 'd']".into(), r#""aB.c,d""#.into()),
        (
            "Struct",
            "fields { key: 'k' value { list_value { values: [{ null_value: 0 }, { bool_value: true }] } } }"
                .into(),
            r#"{"k":[null,true]}"#.into(),
        ),
        ("Any", String::new(), "{}".into()),
        ("Any", format!("[{url}/N] {{ n: 1 }}"), format!(r#"{{"@type":"{url}/N","n":1}}"#)),
        (
            "Any",
            format!("[{url}/google.protobuf.Duration] {{}}"),
            format!(r#"{{"@type":"{url}/google.protobuf.Duration","value":"0s"}}"#),
        ),
        ("Any", "type_url: 'a/B' value: 'x'".into(), r#"{"@type":"a/B","value":"eA=="}"#.into()),
    ] {
        let files = ["any", "duration", "field_mask", "struct", "timestamp", "wrappers"];
        let imports = files.map(|file| format!("import 'google/protobuf/{file}.proto';")).concat();
        let schema = proto3(&format!(
            "{imports} message M {{ google.protobuf.{kind} f = 1; }} message N {{ int32 n = 1; }}"
        ));
        assert_json(&schema, &format!("f {{ {value} }}"), &format!(r#"{{"f":{expected}}}"#));
    }
}

#[test]
fn replaced_well_known_type_is_an_ordinary_message() {
    let schema = proto3("package google.protobuf; message Timestamp { bool a = 1; }");
    assert_eq!(decode(&schema, &[]).unwrap(), r#"{"a":false}"#);
}

#[test]
fn repeated_occurrences_are_merged() {
    let schema = "message M {
        optional int32 a = 1; repeated int32 b = 2; optional N c = 3; map<string, int32> d = 4;
        oneof o { N e = 5; int32 f = 6; }
    } message N { optional int32 x = 1; optional int32 y = 2; }";
    let (x, y) = (&[8, 1][..], &[16, 2][..]);
    let entry = |value| delimited(4, &[10, 1, b'k', 16, value]);
    let first = [vec![8, 1, 16, 1], delimited(3, x), entry(1), delimited(5, x), vec![48, 1]];
    let unknown = delimited(99, b"skipped");
    let second = [delimited(5, y), entry(2), delimited(3, y), delimited(2, &[2, 3]), vec![8, 2]];
    assert_eq!(
        decode(schema, &[first.concat(), unknown, second.concat()].concat()).unwrap(),
        r#"{"a":2,"b":[1,2,3],"c":{"x":1,"y":2},"d":{"k":2},"e":{"y":2}}"#
    );
}

#[test]
fn indexes_select_the_message() {
    let schema = parse(&proto3(
        "message A { bool a = 1; }
         message B { map<bool, bool> b = 1; message C { bool c = 1; } }",
    ));
    let decode = |indexes: &[u8]| schema.decode(indexes).unwrap_or_else(|error| error.to_string());
    assert_eq!(decode(&[0]), r#"{"a":false}"#);
    assert_eq!(decode(&[2, 0]), r#"{"a":false}"#);
    assert_eq!(decode(&[2, 2]), r#"{"b":{}}"#);
    assert_eq!(decode(&[4, 2, 2]), r#"{"c":false}"#, "counting the map's entry type");
    assert_eq!(decode(&[4, 2, 0]), r#"{"c":false}"#, "not counting it");
    assert_eq!(decode(&[8, 1]), r#"{"a":true}"#, "the first message, without indexes");
    assert_eq!(decode(&[2, 4]), "the schema has no message at [2]");
    for malformed in [&[][..], &[1], &[4, 0], &[2, 1], &[0xfe, 0xff, 0xff, 0xff, 0x0f]] {
        assert!(decode(malformed).contains("valid message indexes"), "{malformed:?}");
    }
}

#[test]
fn errors_give_the_path() {
    let schema = "message M { repeated N list = 1; map<string, N> map = 2; }
                  message N { required string s = 1; }";
    let error = |bytes: &[u8]| decode(schema, bytes).unwrap_err();
    let valid = delimited(1, &delimited(1, b""));
    assert_eq!(
        error(&[valid, delimited(1, &[8, 1])].concat()),
        "M.list[1].s: the schema has string, but the value has a varint"
    );
    assert_eq!(error(&delimited(1, &[10, 1, 0xff])), "M.list[0].s: the string is not UTF-8");
    assert_eq!(
        error(&delimited(1, &[10, 9])),
        "M.list[0].s: the data ends in the middle of a field"
    );
    assert_eq!(
        error(&delimited(2, &[10, 1, b'k'])),
        r#"M.map["k"].s: this required field is missing"#
    );
}

#[test]
fn depth_is_bounded() {
    let nest = |depth| (1..depth).fold(Vec::new(), |inner, _| delimited(1, &inner));
    let schema = proto3("message M { M m = 1; }");
    decode(&schema, &nest(200)).unwrap();
    let error = decode(&schema, &nest(201)).unwrap_err();
    assert!(error.ends_with("nested more than 200 deep") && error.len() < 100, "{error}");
    let unknown_groups = [vec![0x13; 100_000], vec![0x14; 100_000]].concat();
    assert_eq!(decode(&schema, &unknown_groups).unwrap(), "{}");
}

#[test]
fn size_is_bounded() {
    let long = "f".repeat(400);
    let schema = proto3(&format!("message M {{ repeated M m = 1; string {long} = 2; }}"));
    for bytes in [delimited(1, &[]).repeat(100_000), delimited(2, &vec![1; 3 << 20])] {
        let error = decode(&schema, &bytes).unwrap_err();
        assert!(error.ends_with("more than 16777216 bytes as JSON"), "{error}");
    }
}

#[test]
fn long_string_is_written_whole() {
    let text = "é\"a".repeat(50_000);
    let json =
        decode("message M { optional string s = 1; }", &delimited(1, text.as_bytes())).unwrap();
    assert_eq!(json, serde_json::json!({ "s": text }).to_string());
}
