//! The parser of the JSON form of events.

use bytes::Bytes;
use highwater_proto::event_json::{ChosenSchemas, Parser, Warning};
use proptest::prelude::*;

/// Describes each event as `LINE VALUE HEADER...`, followed by the error if there is one.
fn parse_in_chunks(input: &str, chosen: ChosenSchemas, chunk_bytes: usize) -> Vec<String> {
    let text = |bytes: Option<Bytes>| {
        bytes.map_or("absent".to_owned(), |bytes| String::from_utf8_lossy(&bytes).into_owned())
    };
    let (mut parser, mut found) = (Parser::new(chosen), Vec::new());
    for chunk in input.as_bytes().chunks(chunk_bytes).map(Some).chain([None]) {
        match chunk {
            Some(chunk) => parser.push(chunk),
            None => parser.finish(),
        }
        while let Some(event) = parser.next_event().transpose() {
            let event = match event {
                Ok(event) => event,
                Err(error) => return [found, vec![error.to_string()]].concat(),
            };
            let mut description = format!("{} {}", event.line, text(event.record.value));
            for header in event.record.headers {
                description += &format!(" {}={}", header.key, text(header.value));
            }
            found.push(description);
        }
    }
    found
}

/// Also asserts that the result does not depend on how the input arrives.
fn parse(input: &str) -> Vec<String> {
    let whole = parse_in_chunks(input, ChosenSchemas::default(), usize::MAX);
    for chunk_bytes in [1, 2, 7] {
        assert_eq!(parse_in_chunks(input, ChosenSchemas::default(), chunk_bytes), whole, "{input}");
    }
    whole
}

#[test]
fn every_layout_gives_the_same_events_with_their_lines() {
    for (layout, [first, second]) in [
        ("A\nB", [1, 2]),
        ("\u{feff}A\r\n\r\n\u{feff}B\r\n", [1, 3]),
        ("AB", [1, 1]),
        ("[\nA,\nB\n]", [2, 3]),
        ("[A]\n[]\n[B]", [1, 3]),
        ("{\"next\":\"c\",\n\"events\":[A,\nB]}", [2, 3]),
        ("[{\"letters\":[A]},\n{\"messages\":[]},\nB]", [1, 3]),
        ("id: c\n\ndata: A\n:\nevent: reset\nid: c\ndata: {\"to\":5}\n\ndata: B\n", [3, 9]),
    ] {
        let input = layout.replace('A', r#"{"value":"}\"\\"}"#).replace('B', r#"{"value":[{}]}"#);
        assert_eq!(parse(&input), [format!("{first} }}\"\\"), format!("{second} [{{}}]")]);
    }
}

#[test]
fn forms_that_either_released_parser_accepted_keep_their_meaning() {
    for (json, expected) in [
        (r#"{"value": "a\nb"}"#, "a\nb"),
        (r#"{"value": {"n": 1.10} }"#, r#"{"n": 1.10}"#),
        (r#"{"value": ["YQ=="]}"#, r#"["YQ=="]"#),
        (r#"{"value": {"base64": "YQ=="}, "decoded": {"value_schema_id": 7}}"#, "a"),
        (r#"{"value": {"base64":"YQ==","n":1}}"#, r#"{"base64":"YQ==","n":1}"#),
        (r#"{"value": null, "headers": null, "timestamp_ms": null}"#, "absent"),
        (r#"{"value": null, "value_format": "json"}"#, "null"),
        (r#"{"value": "a", "value_format": "json"}"#, r#""a""#),
        (r#"{"value": "a", "\u0076alue": "b"}"#, "b"),
        (r#"{"value": "a", "topic": 1, "partition": -1, "offset": "7"}"#, "a"),
        (r#"{"value": 1, "headers": {"b": "x", "a": null, "b": 2}}"#, "1 b=x a=absent b=2"),
        (r#"{"value": 1, "headers": [{"key": "b"}, ["a", "x"]]}"#, "1 b=absent a=x"),
    ] {
        assert_eq!(parse(json), [format!("1 {expected}")]);
    }
}

#[test]
fn chosen_schema_gets_json_but_never_encoded_bytes() {
    for (json, expected) in [
        (r#"{"value": "a"}"#, r#"1 "a""#),
        (r#"{"value": null}"#, "1 absent"),
        (r#"{"value": "{}", "value_truncated": false}"#, "1 {}"),
        (r#"{"value": "a", "decoded": {"value": "a", "value_schema_id": 1}}"#, r#"1 "a""#),
        (r#"{"value": "\u0000", "decoded": {"value_schema_id": 1}}"#, "already encoded"),
    ] {
        let found = parse_in_chunks(json, ChosenSchemas { key: false, value: true }, 100);
        assert!(found[0].contains(expected), "{json}: {found:?}");
    }
}

#[test]
fn errors_name_their_line_and_quote_no_value() {
    let long_key = format!(r#"{{"key":"{}","value":1,"value_truncated":false}}"#, "k".repeat(256));
    for (invalid, expected) in [
        ("secret", "line 2 is not a JSON object"),
        (r#"["secret"]"#, "line 2 is not a JSON object"),
        ("[", "line 2 ends the input before its array"),
        (r#"{"value": "secret"#, "line 2 is not valid JSON"),
        ("{\n\"value\": secret}", "line 3 is not valid JSON"),
        ("{\n\"value\": 1,\n\"kye\": \"secret\"\n}", "line 4 has the unknown field 'kye'"),
        (r#"{"value": 1, "reason": "secret"}"#, "unknown field 'reason'"),
        (r#"{"events": [], "key": "secret"}"#, "unknown field 'key'"),
        (r#"{"key": "secret"}"#, r#"write "value": null"#),
        (r#"{"value": {"base64": "secret"}}"#, "valid base64"),
        (r#"{"value": 1, "headers": "secret"}"#, "invalid headers"),
        (r#"{"value": 1, "headers": [{"key": "h", "vaule": "secret"}]}"#, "invalid headers"),
        (r#"{"value": 1, "timestamp_ms": "secret"}"#, "timestamp_ms"),
        (r#"{"value": "secret", "value_truncated": true}"#, "truncated value"),
        (long_key.as_str(), "key that may be truncated"),
        (r#"{"id": "secret", "specversion": "1.0"}"#, "CloudEvent"),
        ("event: problem\ndata: {}", "the stream has failed"),
    ] {
        let found = parse(&format!("{{\"value\":0}}\n{invalid}"));
        assert_eq!(found[0], "1 0");
        assert!(found[1].contains(expected) && !found[1].contains("secret"), "{found:?}");
    }
}

#[test]
fn broken_line_fails_without_waiting_for_the_end_of_the_input() {
    for (input, resume_line) in [
        ("\n{\"value\": \"a\n", Some(2)),
        ("\n{\"value\": 1\n{", Some(2)),
        ("[\n{}", None),
        ("\n[] {}", None),
        ("{\"events\": [\n{}]}", None),
    ] {
        let mut parser = Parser::new(ChosenSchemas::default());
        parser.push(input.as_bytes());
        assert_eq!(parser.next_event().unwrap_err().line, 2, "{input}");
        assert_eq!(parser.resume_line(), resume_line, "{input}");
    }
}

fn warnings(lines: &[String]) -> Vec<Warning> {
    let mut parser = Parser::new(ChosenSchemas::default());
    parser.push(lines.join("\n").as_bytes());
    parser.finish();
    while parser.next_event().expect("the input is valid").is_some() {}
    parser.warnings().to_vec()
}

#[test]
fn first_step_back_of_a_partition_and_of_a_key_are_both_reported() {
    let events = [
        ("a", 0, 5, 9),
        ("a", 1, 0, 9),
        ("b", 0, 0, 1),
        ("a", 0, 5, 9),
        ("a", 0, 4, 8),
        ("a", 0, 3, 7),
        ("a", 1, 1, 6),
        ("a", 2, 0, 5),
    ];
    let lines = events.map(|(topic, partition, offset, ms)| {
        let location = format!(r#""topic":"{topic}","partition":{partition},"offset":{offset}"#);
        format!(r#"{{{location},"timestamp_ms":{ms},"key":"k","value":1}}"#)
    });
    let expected = [
        Warning::LogOrder { line: 5, partition: 0, offset: 4, previous_offset: 5 },
        Warning::KeyOrder { line: 7, partition: 1, previous_partition: 0 },
    ];
    assert_eq!(warnings(&lines), expected);
}

#[test]
fn repeated_field_and_timestamp_in_another_unit_are_reported() {
    let of = |fields: &str| warnings(&[format!(r#"{{"value":1,{fields}}}"#)]);
    assert_eq!(of(r#""value":2"#), [Warning::RepeatedField { line: 1, name: "value" }]);
    for (zeros, unit) in [("", "seconds"), ("000000", "microseconds"), ("000000000", "nanoseconds")]
    {
        let timestamp = format!(r#""timestamp_ms":1798761600{zeros}"#);
        assert_eq!(of(&timestamp), [Warning::TimestampUnit { line: 1, unit }]);
        assert_eq!(of(&format!(r#"{timestamp},"partition":0,"offset":0"#)), [], "a copy");
    }
    for timestamp_ms in [-1, 0, 1_798_761_600_000_i64] {
        assert_eq!(of(&format!(r#""timestamp_ms":{timestamp_ms}"#)), []);
    }
}

proptest! {
    #[test]
    fn any_input_gives_one_result_however_it_arrives(
        input in r#"(\{"value":|\{"events":\[|,"headers":|\{"value":1\}|data:|[\[\]{}",:\\1é\n]){0,16}"#
    ) {
        parse(&input);
    }
}
