//! The rules of schema resolution, and their cost on large schemas.

use highwater_schemas::limits::INCOMPATIBILITIES_MAX;

use super::{chain, field, parse_with, record, schema};

const NONE: [&str; 0] = [];

/// Returns the path and rule of each reason.
#[track_caller]
fn reasons(reader: &str, writer: &str) -> Vec<String> {
    let reasons = schema(reader).incompatibilities(&schema(writer));
    reasons.iter().map(|reason| format!("{} {}", reason.path, reason.rule)).collect()
}

#[test]
fn primitives_are_promoted_only_as_specified() {
    let all = ["null", "boolean", "int", "long", "float", "double", "bytes", "string"];
    let mut promotions = Vec::new();
    for (writer, reader) in all.iter().flat_map(|writer| all.map(|reader| (*writer, reader))) {
        let is_compatible = reasons(&format!("{reader:?}"), &format!("{writer:?}")).is_empty();
        assert!(is_compatible || writer != reader);
        if is_compatible && writer != reader {
            promotions.push(format!("{writer}>{reader}"));
        }
    }
    assert_eq!(
        promotions.join(" "),
        "int>long int>float int>double long>float long>double float>double bytes>string string>bytes"
    );
}

#[test]
fn new_field_needs_a_default_even_in_a_nullable_record() {
    let order = |fields| {
        let lines = format!(r#"["null",{{"type":"array","items":{}}}]"#, record("Line", fields));
        record("shop.Order", &field("lines", &lines))
    };
    let with_price = order(r#"{"name":"price","type":"int"}"#);
    let found = schema(&with_price).incompatibilities(&schema(&order("")));
    assert_eq!(
        found.iter().map(ToString::to_string).collect::<Vec<_>>(),
        ["Order.lines.price: the reader's field \"price\" is missing from the writer and has no \
          default; give it a \"default\", or list its former name in \"aliases\" \
          (READER_FIELD_MISSING_DEFAULT_VALUE)"]
    );
    assert_eq!(reasons(&order(r#"{"name":"price","type":"int","default":0}"#), &order("")), NONE);
    assert_eq!(reasons(&order(""), &with_price), NONE);
}

#[test]
fn only_the_readers_field_aliases_apply() {
    let old = record("R", &field("a", r#""int""#));
    let new = record("R", r#"{"name":"b","type":"int","aliases":["a","b"]}"#);
    let both = record("R", &[field("a", r#""int""#), field("b", r#""int""#)].join(","));
    assert_eq!(reasons(&new, &old), NONE);
    assert_eq!(reasons(&new, &new), NONE);
    assert_eq!(reasons(&old, &new), ["R.a READER_FIELD_MISSING_DEFAULT_VALUE"]);
    assert_eq!(reasons(&new, &both), ["R.b AMBIGUOUS_FIELD_ALIAS"]);
}

#[test]
fn renamed_type_needs_the_alias_that_the_message_suggests() {
    assert_eq!(reasons(&record("a.R", ""), &record("b.R", "")), NONE);
    for (old, alias) in [("a.Old", "Old"), ("b.Old", "b.Old"), ("Old", ".Old")] {
        let writer = record(old, "");
        let found = schema(&record("a.New", "")).incompatibilities(&schema(&writer));
        assert_eq!(found[0].rule, "NAME_MISMATCH");
        assert!(found[0].message.contains(&format!("add \"{alias}\" to")), "{}", found[0]);
        let fixed =
            format!(r#"{{"type":"record","name":"a.New","aliases":["{alias}"],"fields":[]}}"#);
        assert_eq!(reasons(&schema(&fixed).text(), &writer), NONE);
        assert_eq!(reasons(&format!(r#"["null",{fixed}]"#), &writer), NONE);
    }
}

#[test]
fn enum_needs_every_symbol_or_a_default() {
    let with = |rest| format!(r#"{{"type":"enum","name":"E","symbols":{rest}}}"#);
    let writer = with(r#"["A","B"],"default":"A""#);
    assert_eq!(reasons(&with(r#"["C","B","A"]"#), &writer), NONE);
    assert_eq!(reasons(&with(r#"["A"],"default":"A""#), &writer), NONE);
    assert_eq!(reasons(&with(r#"["A"]"#), &writer), ["E MISSING_ENUM_SYMBOLS"]);
}

#[test]
fn fixed_type_keeps_its_size() {
    let fixed = |size| format!(r#"{{"type":"fixed","name":"F","size":{size}}}"#);
    assert_eq!(reasons(&fixed(4), &fixed(4)), NONE);
    assert_eq!(reasons(&fixed(5), &fixed(4)), ["F FIXED_SIZE_MISMATCH"]);
}

#[test]
fn every_branch_of_the_writer_must_be_readable() {
    assert_eq!(reasons(r#"["null","long"]"#, r#""int""#), NONE);
    assert_eq!(reasons(r#""double""#, r#"["int","float"]"#), NONE);
    assert_eq!(reasons(r#""int""#, r#"["null","int"]"#), ["schema TYPE_MISMATCH"]);
    assert_eq!(reasons(r#"["null","int"]"#, r#"["int","long"]"#), ["schema MISSING_UNION_BRANCH"]);
}

#[test]
fn failure_within_a_cycle_reaches_every_type_of_the_cycle() {
    let link = record("Link", &field("node", r#"["null","a.Node"]"#));
    let writer = record("a.Node", &field("link", &link));
    let needs_more = record("a.Node", &[field("link", &link), field("x", r#""int""#)].join(","));
    // This branch seems to fit while the first is assumed to, but it contains the first.
    let contains_it = record("b.Node", &field("link", r#""a.Link""#));
    assert_eq!(
        reasons(&format!("[{needs_more},{contains_it}]"), &writer),
        ["Node.x READER_FIELD_MISSING_DEFAULT_VALUE"]
    );
    let fits = record("b.Node", "");
    assert_eq!(reasons(&format!("[{needs_more},{fits}]"), &writer), NONE);
    assert_eq!(reasons(&writer, &writer), NONE);
}

#[test]
fn long_chain_with_exponentially_many_paths_is_compared() {
    let last = |leaf| parse_with(r#""T8000""#, &[&chain(leaf, 8_000)]).unwrap();
    let (narrow, wide) = (last(r#""int""#), last(r#""long""#));
    assert_eq!(wide.incompatibilities(&narrow), []);
    let found = narrow.incompatibilities(&wide);
    assert_eq!(found.len(), 1);
    assert_eq!(found[0].path, "T8000.a.a.a.a.a.a.a...a.a.a.a.a.a.a.leaf");
}

#[test]
fn large_unions_are_matched_by_name() {
    assert_eq!(reasons(&chain(r#""long""#, 5_000), &chain(r#""int""#, 5_000)), NONE);
}

#[test]
fn comparison_of_too_many_pairs_is_rejected() {
    let branches: Vec<_> = (0..2_000).map(|n| record(&format!("n{n}.Same"), "")).collect();
    let union = format!("[{}]", branches.join(","));
    assert_eq!(reasons(&union, &union), ["schema TOO_COMPLEX"]);
}

#[test]
fn number_of_reasons_is_limited() {
    let fields: Vec<_> = (0..100).map(|n| field(&format!("f{n}"), r#""int""#)).collect();
    let found = reasons(&record("R", &fields.join(",")), &record("R", ""));
    assert_eq!(found.len(), INCOMPATIBILITIES_MAX);
}
