//! Tests filters with examples, and against a model over `serde_json` values.

use proptest::prelude::*;
use proptest::sample::{Index, select};
use proptest::test_runner::RngSeed;
use serde_json::{Value, json};

use super::*;

#[derive(Default)]
struct Record {
    key: Option<&'static [u8]>,
    value: Option<Vec<u8>>,
}

impl Searchable for Record {
    fn key(&self) -> Option<Cow<'_, [u8]>> {
        self.key.map(Cow::Borrowed)
    }

    fn value(&self) -> Option<Cow<'_, [u8]>> {
        self.value.as_deref().map(Cow::Borrowed)
    }

    fn headers(&self) -> impl Iterator<Item = (&str, Option<&[u8]>)> {
        let headers = [("ce_type", "order.placed"), ("attempts", "10")];
        headers.into_iter().map(|(name, value)| (name, Some(value.as_bytes())))
    }

    fn quotes_numbers(&self) -> bool {
        false
    }
}

fn record(value: impl Into<Vec<u8>>) -> Record {
    Record { key: Some(b"customer-7"), value: Some(value.into()) }
}

fn finds(filter: &str, value: &str) -> bool {
    let parsed = Filter::parse(filter).unwrap_or_else(|error| panic!("{filter}: {error}"));
    parsed.matches(&record(value.to_owned()))
}

/// Asserts the result for each line of `found` and of `missed`.
fn check(value: &str, found: &str, missed: &str) {
    for (filters, expected) in [(found, true), (missed, false)] {
        for filter in filters.lines() {
            assert_eq!(finds(filter, value), expected, "{filter}");
        }
    }
}

const ORDER: &str = r#" {"id":12345678901234567890123,"total":120.5,"zip":"01234","count":"400",
    "gift":null,"paid":true,"at":"2026-12-24T10:00","city":"M\u00fcnchen","a.b":1,"tags":[],
    "note":"[ERROR] a \"Refund\" of Äpfel, x=1",
    "items":[{"name":"Green tea","qty":1},{"name":"Cup","qty":2}]}"#;

#[test]
fn text_is_found_in_keys_values_and_headers() {
    let found = r#"
        refund
        CUSTOMER-7 placed
        äPFEL München
        "green TEA" “green tea” 'green tea'
        "a \"refund\" of"
        "x=1" [ERROR]
        key=customer-7 key~omer key!=customer-8 value~refund value!~payment
        key == "customer-7" AND header.ce_type=order.placed
        header.attempts>9 header.attempts<=10
        key=nobody OR key=customer-7
        key=nobody or refund"#;
    let missed = r#"key=customer
        key=Customer-7
        key!=customer-7
        refund payment
        keyboard
        header.other~order
        header.other!=order
        "key=customer-7"
        key=nobody refund OR payment
        YWJj== <b> https://example.com/?a=1"#;
    check(ORDER, found, missed);
    let binary = record(&b"\xff\x02Green\xfe"[..]);
    assert!(Filter::parse("green").unwrap().matches(&binary));
    assert!(Filter::parse("key!=a").unwrap().matches(&Record::default()));
    assert!(!Filter::parse("json.a!=1").unwrap().matches(&Record::default()));
}

#[test]
fn comparisons_are_typed_and_exact() {
    let found = r#"json.total>100 json.total >= 120.50 json.total<=1.205e2 json.total!=120
        json.id=12345678901234567890123 json.id>12345678901234567890122
        json.zip=01234 json.count="400" json.count!=400
        json.gift=null json.gift!=300 json.paid=true json.tags=[]
        json.at>2026-12-24 json.at~10:00 json.city=München json."a.b"=1
        json.items.0.name~TEA json.items[1].name=Cup json.items.*.qty=2
        json.items.1={"qty": 2, "name": "Cup"} json.items~{"qty": 2}"#;
    let missed = r#"json.total>120.5
        json.total="120.5"
        json.id=12345678901234567890124
        json.count>300
        json.count=400
        json.gift>300
        json.gift<300
        json.gift!=null
        json.paid>0
        json.items>0
        json.none!=1
        json.items.1={"qty": 2}"#;
    check(ORDER, found, missed);
    assert!(!finds("json.total>100", "json.total>100"), "the value is not JSON");
}

#[test]
fn pasted_json_matches_whatever_its_format() {
    let found = r#""total": 120.5,
        "paid":true,"total":120.50
        “city”: “München”
        {"qty": 2, "name": "Cup"}
        key=customer-7 "gift": null refund
        "qty": 1 }, { "name": "Cup",
        "items": [ { "name": "Gre
        "paid": true, "ci
        value~"tags": []"#;
    let missed = r#""total": 120
        "count": 400
        "items": []
        {"name": "Cup", "qty": 1}"#;
    check(ORDER, found, missed);
    assert!(finds(r#""total": 5"#, r#"INFO received {"total": 5}"#));
}

#[test]
fn filter_that_is_not_understood_is_rejected() {
    let invalid = r#"delay>300
        delay > 300
        value.delay>=300
        json.delay
        json.delay>
        json.delay> key=a
        json.delay>>300
        json.delay=>300
        json.delay<>300
        json.delay>null
        json.=1
        json.a..b=1
        json.a[0=1
        header.=1
        key:customer-7
        key="open
        "open
        (json.a=1 OR json.a=2)
        NOT key=a
        key=a OR
        OR key=a
        a AND OR b
        {"a": oops}
        dest": "HNL"
        ,"#;
    let excessive = ["a ".repeat(65), "a".repeat(20_000), "{\"a\":".repeat(100)];
    for filter in invalid.lines().chain(excessive.iter().map(String::as_str)) {
        assert!(Filter::parse(filter).is_err(), "{filter}");
    }
    assert!(Filter::parse("delay>300").unwrap_err().to_string().contains("json.delay>300"));
}

#[test]
fn delivery_filter_selects_what_a_search_finds() {
    let event = record(ORDER);
    let headers: Vec<_> = event.headers().map(|(name, value)| (name.as_bytes(), value)).collect();
    for (text, expected) in [
        ("type=order.placed", true),
        ("type = order", false),
        ("type~ORDER. header.attempts>9", true),
        ("type=order.placed key!=customer-7", false),
        ("key='*' OR key~customer", true),
        ("header.missing!=a", false),
        ("type=a OR type=order.placed key=customer-7", true),
        ("header.tag=a header.tag=b", false),
        ("key=user#7 OR key=+4930 OR key='a.#.b'", false),
    ] {
        let filter = DeliveryFilter::parse(text).unwrap().unwrap();
        assert_eq!(filter.matches(event.key, headers.iter().copied()), expected, "{text}");
        assert_eq!(finds(text, ORDER), expected, "{text}");
        let equivalent = DeliveryFilter::equivalent_to(&Filter::parse(text).unwrap());
        assert_eq!(equivalent, (!text.contains("key")).then_some(filter));
    }
    assert_eq!(DeliveryFilter::parse(" "), Ok(None));
    assert!(finds("type types", "two types"), "without an operator, it is a word");
}

#[test]
fn invalid_delivery_filter_is_rejected_with_its_position() {
    for (text, expected) in [
        ("refund", "1: expected a comparison"),
        (" key=é json.total>1", "8: expected a comparison"),
        ("key=a colour=red", "7: expected a comparison"),
        ("key=a OR ", "7: OR needs a term"),
        ("key=a type=", "7: type= needs a value"),
        ("key=a key=\"b", "7: a quote is not closed"),
        ("(key=a)", "1: parentheses"),
        ("type=order.*", "1: type=order.*: wildcards"),
        ("type=order.>", "1: type=order.>: wildcards"),
        ("key=a,b", "1: key=a,b: wildcards and lists"),
        ("type=#.eu", "1: type=#.eu: wildcards"),
        ("type=order/+/eu", "1: type=order/+/eu: wildcards"),
        ("type=order.%", "1: type=order.%: wildcards"),
        ("type~^order", "1: type~^order: wildcards"),
        ("type=a;key=b", "1: type=a;key=b: wildcards and lists"),
        (r#"type=["a"]"#, r#"1: type=["a"]: wildcards and lists"#),
        ("type='a', type='b'", "11: type='b': an event has one key and one type"),
        ("key=a AND key=b", "11: key=b: an event has one key"),
        (&"key=a ".repeat(65), "385: a filter may have at most 64 terms"),
        (&"€".repeat(400), "342: a filter may have at most 1024 bytes"),
    ] {
        let error = DeliveryFilter::parse(text).unwrap_err().to_string();
        assert!(error.starts_with(&format!("at position {expected}")), "{error}");
    }
}

#[test]
fn marks_cover_what_matched() {
    let marked = |filter: &str| {
        let marks = Filter::parse(filter).unwrap().marks(Part::Value, ORDER);
        marks.into_iter().map(|mark| &ORDER[mark]).collect::<Vec<_>>()
    };
    assert_eq!(marked("json.total>100 äpfel key=customer-7"), ["120.5", "Äpfel"]);
    assert_eq!(marked(r#""qty": 2"#), [r#""qty":2"#]);
    assert_eq!(marked(r#"gree "een tea" value!~none"#), ["Green tea"]);
}

fn scalars() -> impl Strategy<Value = Value> {
    let large = (0..3_u64).prop_map(|below| json!(u64::MAX - below));
    let texts = ["", "1", "-1", "2.5", "null", "a b", "É\"\\\n😀", "x=1, }", "“q”"];
    prop_oneof![
        Just(Value::Null),
        any::<bool>().prop_map(Value::from),
        (-3..12).prop_map(|number: i32| json!(number)),
        (-12..48).prop_map(|quarters: i32| json!(f64::from(quarters) / 4.0)),
        large,
        select(texts.to_vec()).prop_map(Value::from),
    ]
}

fn objects(values: impl Strategy<Value = Value>) -> impl Strategy<Value = Value> {
    let members = prop::collection::vec((select(vec!["a", "b", "c"]), values), 0..4);
    members.prop_map(|members| members.into_iter().collect::<Value>())
}

fn documents() -> impl Strategy<Value = Value> {
    objects(scalars().prop_recursive(3, 16, 3, |inner| {
        prop_oneof![
            prop::collection::vec(inner.clone(), 0..3).prop_map(Value::from),
            objects(inner)
        ]
    }))
}

fn model_order(found: &Value, wanted: &Value) -> Option<Ordering> {
    match (found, wanted) {
        (Value::Number(a), Value::Number(b)) => match (a.as_u64(), b.as_u64()) {
            (Some(a), Some(b)) => Some(a.cmp(&b)),
            _ => a.as_f64().partial_cmp(&b.as_f64()),
        },
        (Value::String(a), Value::String(b)) => Some(a.cmp(b)),
        _ => (found == wanted).then_some(Ordering::Equal),
    }
}

fn model_includes(found: &Value, wanted: &Value) -> bool {
    match (found, wanted) {
        (Value::Object(found), Value::Object(wanted)) if !wanted.is_empty() => wanted
            .iter()
            .all(|(name, wanted)| found.get(name).is_some_and(|it| model_includes(it, wanted))),
        (Value::Array(found), Value::Array(wanted)) if !wanted.is_empty() => {
            wanted.iter().all(|wanted| found.iter().any(|it| model_includes(it, wanted)))
        }
        _ => model_order(found, wanted) == Some(Ordering::Equal),
    }
}

fn descendants(value: &Value) -> Vec<&Value> {
    let members = value.as_object().into_iter().flat_map(|members| members.values());
    let children = members.chain(value.as_array().into_iter().flatten());
    std::iter::once(value).chain(children.flat_map(descendants)).collect()
}

fn both_formats(value: &Value) -> [String; 2] {
    [value.to_string(), format!("{value:#}")]
}

proptest! {
    #![proptest_config(ProptestConfig {
        cases: 1_000,
        rng_seed: RngSeed::Fixed(1),
        ..ProptestConfig::default()
    })]

    #[test]
    fn comparisons_agree_with_the_model(
        document in documents(),
        path in select(vec!["a", "b", "c", "a.b", "a.0", "b.1.c"]),
        wanted in scalars(),
    ) {
        let field = document.pointer(&format!("/{}", path.replace('.', "/")));
        let order = field.and_then(|field| model_order(field, &wanted));
        let expectations = [
            ("=", order.is_some_and(Ordering::is_eq)),
            ("!=", field.is_some() && order != Some(Ordering::Equal)),
            ("<", order.is_some_and(Ordering::is_lt)),
            ("<=", order.is_some_and(Ordering::is_le)),
            (">", order.is_some_and(Ordering::is_gt)),
            (">=", order.is_some_and(Ordering::is_ge)),
        ];
        for (sign, expected) in expectations {
            let filter = format!("json.{path}{sign}{wanted}");
            if (wanted.is_null() || wanted.is_boolean()) && sign.starts_with(['<', '>']) {
                prop_assert!(Filter::parse(&filter).is_err());
                continue;
            }
            for text in both_formats(&document) {
                prop_assert_eq!(finds(&filter, &text), expected, "{}", filter);
            }
        }
    }

    #[test]
    fn pasted_objects_agree_with_the_model(document in documents(), wanted in objects(scalars())) {
        let expected = descendants(&document).into_iter().any(|it| model_includes(it, &wanted));
        for filter in both_formats(&wanted) {
            for text in both_formats(&document) {
                prop_assert_eq!(finds(&filter, &text), expected, "{}", filter);
            }
        }
    }

    #[test]
    fn lines_pasted_from_an_event_match_it(document in documents(), first: Index, count: Index) {
        let [compact, pretty] = both_formats(&document);
        let lines: Vec<&str> = pretty.lines().collect();
        let lines = &lines[first.index(lines.len())..];
        let pasted = lines[..=count.index(lines.len())].join(" ");
        prop_assert!(!pasted.contains(':') || finds(&pasted, &compact), "{}", pasted);
    }

    #[test]
    fn any_text_is_parsed_or_rejected_and_marks_are_valid(
        filter in r#"(json\.|key|a|É|1|OR|[ "“'\\{}\[\]:,.=<>!~*u]){0,12}"#,
        document in documents(),
    ) {
        let text = document.to_string();
        for mark in Filter::parse(&filter).unwrap_or_default().marks(Part::Value, &text) {
            prop_assert!(text.get(mark).is_some());
        }
    }
}

#[test]
fn delivery_filters_have_the_same_terms_whatever_their_order_and_spelling() {
    let parse = |text| crate::DeliveryFilter::parse(text).unwrap().unwrap();
    let filter = parse("type=placed key=a OR header.region=eu");
    for same in [
        " type=placed   key=a  or header.region=eu",
        "header.region=\"eu\" OR key=a AND header.ce_type=placed",
    ] {
        assert!(filter.has_same_terms(&parse(same)), "{same}");
    }
    for other in [
        "type=placed key=a",
        "type=placed key=A OR header.region=eu",
        "type=placed key!=a OR header.region=eu",
        "type=placed OR key=a header.region=eu",
    ] {
        assert!(!filter.has_same_terms(&parse(other)), "{other}");
        assert!(!parse(other).has_same_terms(&filter), "{other}");
    }
}
