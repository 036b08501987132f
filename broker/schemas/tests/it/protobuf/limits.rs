//! Hostile schemas. Tests run on 2 MiB stacks, like the broker's threads.

use super::*;

const RECURSIVE_OPTION: &str = "import 'google/protobuf/descriptor.proto';
    message R { optional R r = 1; } extend google.protobuf.FileOptions { optional R o = 5000; }";

fn repeat(count: usize, item: impl Fn(usize) -> String) -> String {
    (1..=count).map(item).collect()
}

#[test]
fn nesting_is_bounded() {
    let messages = |depth| "message A {".repeat(depth) + &"}".repeat(depth);
    parse(&parse(&messages(31)).serialized().unwrap());
    assert_rejected(&messages(32), &[], "nest");
    assert_rejected(&messages(50_000), &[], "nested more than 64 deep");

    let option = |depth, open: &str, close: &str| {
        format!(
            "{RECURSIVE_OPTION} option (o) = {{{}{}}};",
            open.repeat(depth),
            close.repeat(depth)
        )
    };
    parse(&parse(&option(62, "r {", "}")).serialized().unwrap());
    assert_rejected(&option(50_000, "r {", "}"), &[], "nested more than 64 deep");
    assert_rejected(&option(50_000, "r <", ">"), &[], "nested more than 64 deep");
    let dotted = format!("{RECURSIVE_OPTION} option (o){} = {{}};", ".(o)".repeat(50_000));
    assert_rejected(&dotted, &[], "at most 16");
}

#[test]
fn nesting_in_a_descriptor_is_bounded() {
    let nest = |number| (0..2_000).fold(Vec::new(), |inner, _| delimited(number, &inner));
    let file = compile(RECURSIVE_OPTION).encode_to_vec();
    for field in [delimited(4, &nest(3)), delimited(8, &delimited(5000, &nest(1)))] {
        let text = BASE64_STANDARD.encode([file.as_slice(), &field].concat());
        assert_rejected(&text, &[], "nested more than 64 deep");
    }
}

#[test]
fn long_tokens_do_not_overflow_the_stack() {
    for filler in ["é", "s", "\\n", " "] {
        let long = filler.repeat(30_000);
        let text = proto3(&format!(
            "import 'confluent/meta.proto'; /* {long} */ // {long}
             option go_package = '{long}'; option (confluent.file_meta) = {{ doc: '{long}' }};"
        ));
        let schema = parse(&text);
        assert_eq!(parse(&schema.serialized().unwrap()).text(), schema.text());
    }
}

#[test]
fn long_chain_of_imports_is_linked() {
    let file = |index: usize| {
        let text = format!("import '{}'; message M{index} {{}}", index + 1);
        (index.to_string(), if index == 999 { "message Last {}".to_owned() } else { text })
    };
    let files: Vec<_> = (0..1_000).rev().map(file).collect();
    let imports: Vec<_> = files.iter().map(|(name, text)| (name.as_str(), text.as_str())).collect();
    try_parse("import '0';", &imports).unwrap();
}

#[test]
fn many_routes_to_a_public_import_are_not_all_followed() {
    let file = |index: usize| {
        let imports = repeat(index - 1, |earlier| format!("import public '{earlier}';"));
        (index.to_string(), format!("{imports} message M{index} {{}}"))
    };
    let files: Vec<_> = (1..=80).map(file).collect();
    let imports: Vec<_> = files.iter().map(|(name, text)| (name.as_str(), text.as_str())).collect();
    try_parse("import '79'; import '80'; message A { optional M1 m = 1; }", &imports).unwrap();
}

#[test]
fn large_schema_with_options_is_accepted() {
    let fields = repeat(5_000, |it| format!("string field_{it} = {it} [deprecated = true];"));
    let schema = parse(&proto3(&format!("message A {{ {fields} }}")));
    assert_eq!(descriptor(&schema).message_type[0].field.len(), 5_000);
}

#[test]
fn inputs_that_the_libraries_would_multiply_are_rejected() {
    let long = "n".repeat(100_000);
    let numbers = |count| repeat(count, |it| format!("{it},")) + "100000";
    let fields = |label| repeat(1_001, |it| format!("{label} bool f{it} = {it};"));
    let oneof = repeat(1_000, |it| format!("bool f{it} = {it};"));
    let values = repeat(5_000, |it| format!("V{it} = {it};"));
    let defaults = repeat(2_001, |it| format!("optional E f{it} = {it} [default = V5000];"));
    let messages = repeat(20_000, |it| format!("message M{it} {{}}"));
    for (text, expected) in [
        (format!("extend {long} {{}}"), "longer than 512 bytes"),
        (format!("package {}; {messages}", &long[..500]), "bytes of full names"),
        (format!("package {}a;", "a.".repeat(40)), "more than 32 parts"),
        (format!("message A {{ reserved {}; }}", numbers(70_000)), "more than 60000"),
        (format!("message A {{ reserved {}; }}", numbers(1_000)), "more than 1000 reserved"),
        (format!("message A {{ extensions {} to max [a = '{long}']; }}", numbers(900)), "60000"),
        (format!("message A {{ oneof o {{ {} }} }}", fields("")), "more than 1000 fields"),
        (
            format!("option (a) = '{long}'; message A {{ oneof o {{ {oneof} }} }}"),
            "bytes of options",
        ),
        (format!("extend A {{ {} }}", fields("optional")), "more than 1000 extensions"),
        (
            format!("enum E {{ {values} }} message A {{ {defaults} }}"),
            "with a default are too many",
        ),
        (
            format!(
                "message A {{ optional string s = 1 [default = '{long}']; }} enum E {{ {values} }}"
            ),
            "a default of 100000 bytes",
        ),
        (BASE64_STANDARD.encode(delimited(4, &[]).repeat(300_000)), "more than 60000"),
    ] {
        assert_rejected(&text, &[], expected);
    }
}

#[test]
fn schema_is_rejected_if_its_printed_text_could_not_be_parsed_again() {
    let text = format!("option go_package = '{}';", "\u{1}".repeat(300_000));
    let error = try_parse(&text, &[]).unwrap_err();
    assert!(
        matches!(&error, SchemaError::TooLarge(why) if why.contains("as formatted")),
        "{error}"
    );
}

#[test]
fn errors_quote_little_and_escape_control_characters() {
    let text = format!("syntax = '\u{1b}{}';", "x".repeat(100_000));
    let error = try_parse(&text, &[]).unwrap_err().to_string();
    assert!(error.len() < 500 && !error.contains('\u{1b}'), "{error}");
}
