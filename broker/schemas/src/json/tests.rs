//! Tests of the JSON parser and printer, with `serde_json` as the oracle.

use rand::rngs::SmallRng;
use rand::seq::IndexedRandom;
use rand::{RngExt, SeedableRng};
use serde_json::Value;

use super::*;

fn reprint(text: &str) -> String {
    Json::parse(text, Comments::Allowed).unwrap().to_string()
}

fn error(text: &str) -> String {
    Json::parse(text, Comments::Rejected).unwrap_err().to_string()
}

#[test]
fn key_order_and_number_spelling_are_kept() {
    let text = r#"{"b":[1.0,1E+400,-0,123456789012345678901234567890],"a":{"d":null,"c":true}}"#;
    assert_eq!(reprint(&text.replace(',', " ,\r\n\t")), text);
    let sorted =
        Json::parse(r#"{"b":[{"z":1,"y":2}],"a":0}"#, Comments::Rejected).unwrap().sorted();
    assert_eq!(sorted.to_string(), r#"{"a":0,"b":[{"y":2,"z":1}]}"#);
}

#[test]
fn duplicate_key_keeps_its_first_position_and_last_value() {
    assert_eq!(reprint(r#"{"a":1,"b":2,"\u0061":3}"#), r#"{"a":3,"b":2}"#);
}

#[test]
fn comments_are_whitespace_only_where_allowed() {
    let text = "\u{feff}// a\r\n[1, /* b */ \"/*c*/\" /**/] // d";
    assert_eq!(reprint(text), r#"[1,"/*c*/"]"#);
    assert_eq!(error(text), "line 1, column 1: expected a JSON value, found '/'");
    assert!(Json::parse("1 /*/", Comments::Allowed).is_err());
}

#[test]
fn errors_give_the_line_and_column() {
    assert_eq!(error("{\r\n \"é\": 1 2}"), "line 2, column 9: expected ',' or '}', found '2'");
    assert_eq!(error("[1,]"), "line 1, column 4: expected a JSON value, found ']'");
    assert_eq!(error("-"), "line 1, column 2: expected a digit, found the end of the text");
    assert_eq!(error(r#""\ud800""#), r"line 1, column 8: \ud800 is half of a surrogate pair");
}

#[test]
fn nesting_is_limited() {
    for (open, close) in [("[", "]"), (r#"{"a":"#, "}")] {
        let nested = |depth| format!("{}0{}", open.repeat(depth), close.repeat(depth));
        assert_eq!(reprint(&nested(DEPTH_MAX)), nested(DEPTH_MAX));
        assert_eq!(Json::compact(&nested(DEPTH_MAX)), Ok(nested(DEPTH_MAX)));
        assert!(error(&nested(DEPTH_MAX + 1)).contains("nested more than 200 levels"));
        assert!(Json::compact(&nested(DEPTH_MAX + 1)).is_err());
    }
}

fn random_text(rng: &mut SmallRng, depth: u32) -> String {
    const PIECES: &[&str] = &[
        "a",
        "é",
        "😀",
        r"\n",
        r"\b",
        r"\/",
        r"\\",
        r#"\""#,
        r"\u001f",
        r"\ud83d\uDE00",
        "\u{7f}",
    ];
    const SCALARS: &[&str] = &["null", "true", "false", "0", "-12", "1.50", "2e3", "-0.1E-2"];
    let string = |rng: &mut SmallRng| {
        let length = rng.random_range(0..3);
        format!("\"{}\"", String::from_iter(PIECES.sample(rng, length).copied()))
    };
    let elements = 0..rng.random_range(0..4);
    match rng.random_range(0..if depth == 0 { 2 } else { 4 }) {
        0 => (*SCALARS.choose(rng).unwrap()).to_owned(),
        1 => string(rng),
        2 => format!(
            "[{} ]",
            Vec::from_iter(elements.map(|_| random_text(rng, depth - 1))).join(",")
        ),
        _ => {
            let members =
                elements.map(|_| format!("{}: {}", string(rng), random_text(rng, depth - 1)));
            format!("{{\n{}}}", Vec::from_iter(members).join(", "))
        }
    }
}

#[test]
fn verdicts_and_values_equal_those_of_serde_json() {
    let noise: Vec<char> = "{}[],:\"\\u0d9.eE+-/ \n\t\0é".chars().collect();
    let mut valid = 0;
    for seed in 0..10_000 {
        let rng = &mut SmallRng::seed_from_u64(seed);
        let mut characters: Vec<char> = random_text(rng, 3).chars().collect();
        for _ in 0..rng.random_range(0..3) {
            let start = rng.random_range(0..=characters.len());
            let end = characters.len().min(start + rng.random_range(0..2));
            let insertion = noise.choose(rng).copied().filter(|_| rng.random());
            characters.splice(start..end, insertion);
        }
        let text = String::from_iter(characters);
        let expected = serde_json::from_str::<Value>(&text);
        if expected.as_ref().is_err_and(|error| error.to_string().contains("out of range")) {
            continue;
        }
        let expected = expected.ok();
        valid += usize::from(expected.is_some());
        let parsed = Json::parse(&text, Comments::Rejected).map(|json| json.to_string());
        for printed in [parsed, Json::compact(&text)] {
            let value =
                printed.ok().map(|printed| serde_json::from_str::<Value>(&printed).unwrap());
            assert_eq!(value, expected, "seed {seed}: {text}");
        }
    }
    assert!((3_000..7_000).contains(&valid), "{valid} texts were valid");
}
