//! Which version a request finds, what a new version inherits, and what only an import accepts.

use highwater_wire::schema::LATEST_VERSION;
use highwater_wire::v1::{self, CompatibilityLevel as Level, SchemaMode, SchemaType};

use super::candidate::Candidate;
use super::search::Purpose;
use super::testing::{Fixture, Shape, avro, referring, request, revision};

type Request = v1::SchemaServiceRegisterRequest;

const OWNER: &str = r#"{"properties":{"owner":"crm"},"sensitive":["a","b"]}"#;

/// Returns the ID and the version.
fn lookup(fixture: &Fixture, request: &Request) -> Result<(i32, i32), &'static str> {
    let Request { subject, definition, normalize, .. } = request.clone();
    let request =
        v1::SchemaServiceLookupRequest { subject, definition, normalize, ..Default::default() };
    fixture
        .local
        .lookup(&request)
        .map(|it| (it.id, it.version))
        .map_err(|error| error.reason().as_str())
}

fn typed(subject: &str, language: SchemaType, text: &str) -> Request {
    request(subject, v1::SchemaDefinition { r#type: language.into(), ..avro(text) })
}

fn with_metadata(mut request: Request, metadata: &str) -> Request {
    request.definition.as_mut().unwrap().metadata = metadata.to_owned();
    request
}

fn import(fixture: &mut Fixture, id: i32, request: &Request) -> Result<(i32, i32), &'static str> {
    fixture.set_mode("", SchemaMode::Import, true).unwrap();
    let imported = fixture.register(Request { id: Some(id), ..request.clone() });
    fixture.set_mode("", SchemaMode::Readwrite, false).unwrap();
    imported
}

#[test]
fn another_rendering_finds_the_version_unless_it_has_one_of_its_own() {
    for (language, first, second) in [
        (SchemaType::Avro, r#"{"type":"int","b":1,"a":2}"#, r#"{"type":"int","a":2,"b":1.0}"#),
        (
            SchemaType::Avro,
            r#"{"type":"record","name":"A","fields":[{"name":"a","type":"float","default":0.12345679}]}"#,
            r#"{"type":"error","name":"A","doc":"","fields":[{"name":"a","type":"float","default":0.123456789}]}"#,
        ),
        (SchemaType::Json, r#"{"required":["a","b"]}"#, r#"{"required":["b","a"]}"#),
        (SchemaType::Json, r#"{"minimum":1e-06}"#, r#"{"minimum":0.000001}"#),
        (
            SchemaType::Protobuf,
            r#"syntax = "proto3"; message A { oneof o { bool a = 1; } bool b = 2; }"#,
            r#"syntax = "proto3"; message A { bool b = 2; oneof o { bool a = 1; } }"#,
        ),
    ] {
        let mut fixture = Fixture::new();
        let [first, second] = [first, second].map(|text| typed("a", language, text));
        fixture.register(first.clone()).unwrap();
        assert_eq!(lookup(&fixture, &second), Ok((1, 1)), "{language:?}");
        assert_eq!(fixture.register(second.clone()), Ok((1, 1)), "{language:?}");

        import(&mut fixture, 2, &second).unwrap();
        assert_eq!([&first, &second].map(|it| lookup(&fixture, it)), [Ok((1, 1)), Ok((2, 2))]);
        fixture.delete("a", Some(2), false).unwrap();
        assert_eq!(lookup(&fixture, &second), Ok((1, 1)), "{language:?}");
    }
}

#[test]
fn written_out_type_finds_the_version_that_refers_to_it() {
    let mut fixture = Fixture::new();
    for number in 1..=2 {
        fixture.register(revision("order", number)).unwrap();
        fixture.register(referring("refund", "order", number.into())).unwrap();
    }
    let inline = |revision| {
        let text = referring("refund", "order", 1).definition.unwrap().text;
        let order = Shape { revision, ..Shape::default() }.text();
        request("refund", avro(&text.replace(r#""Order""#, &order)))
    };
    assert_eq!(fixture.register(inline(1)), Ok((2, 1)));
    assert_eq!(lookup(&fixture, &inline(2)), Ok((4, 2)));
    assert_eq!(lookup(&fixture, &inline(3)), Err("UNKNOWN_SCHEMA"));
}

#[test]
fn protobuf_lookup_accepts_another_version_of_an_import_only_if_that_matches() {
    let mut fixture = Fixture::new();
    for (id, fields) in [(1, ""), (2, ""), (3, "optional bool a = 1;")] {
        let text = format!("message Money {{ {fields} }}");
        import(&mut fixture, id, &typed("money", SchemaType::Protobuf, &text)).unwrap();
    }
    let bill = |version| {
        let text = r#"import "m.proto"; message Bill { optional Money total = 1; }"#;
        let mut bill = typed("bill", SchemaType::Protobuf, text);
        let money =
            v1::SchemaReference { name: "m.proto".into(), subject: "money".into(), version };
        bill.definition.as_mut().unwrap().references.push(money);
        bill
    };
    fixture.register(bill(1)).unwrap();
    assert_eq!(lookup(&fixture, &bill(2)), Ok((4, 1)));
    assert_eq!(lookup(&fixture, &bill(3)), Err("UNKNOWN_SCHEMA"));
    assert_eq!(fixture.register(bill(2)), Ok((5, 2)));
}

#[test]
fn search_that_exhausts_its_budget_continues_when_it_is_repeated() {
    let mut fixture = Fixture::new();
    (1..=3).for_each(|it| _ = import(&mut fixture, it.into(), &revision("a", it)).unwrap());
    let local = &fixture.local;
    let versions = local.registry.read().versions("a").to_vec();
    let find = |number| {
        let definition = revision("a", number).definition;
        let candidate = Candidate::parse(&local.registry, "a", definition.as_ref(), false, None);
        let mut search = local.search();
        search.bytes_left = 1;
        search
            .find(&candidate.unwrap(), &versions, Purpose::Lookup)
            .map_err(|it| it.reason().as_str())
    };
    assert_eq!(find(1), Ok(Some(versions[0])), "a stored text needs no parsing");
    assert_eq!([9; 3].map(find), [Err("NOT_READY"), Err("NOT_READY"), Ok(None)]);
}

#[test]
fn legacy_schema_is_imported_and_then_found_but_never_added() {
    for (language, text) in [
        (SchemaType::Avro, r#"{"type":"fixed","name":"my-db.Key","size":1}"#),
        (SchemaType::Json, r#"{"$ref":"missing.json"}"#),
    ] {
        let (mut fixture, legacy) = (Fixture::new(), typed("a", language, text));
        assert_eq!(fixture.register(legacy.clone()), Err("INVALID_SCHEMA"));
        assert_eq!(import(&mut fixture, 5, &legacy), Ok((5, 1)));
        assert_eq!(lookup(&fixture, &legacy), Ok((5, 1)));
        assert_eq!(fixture.register(legacy), Ok((5, 1)));
    }
}

#[test]
fn metadata_is_inherited_unless_the_request_has_an_object_or_is_an_import() {
    let mut fixture = Fixture::new();
    let latest = |fixture: &Fixture| fixture.local.registry.read().latest_metadata("a");
    fixture.register(with_metadata(revision("a", 0), OWNER)).unwrap();
    fixture.register(revision("a", 1)).unwrap();
    assert_eq!(latest(&fixture), OWNER);
    let reordered = with_metadata(revision("a", 1), &OWNER.replace(r#""a","b""#, r#""b","a""#));
    assert_eq!(lookup(&fixture, &reordered), Ok((2, 2)));

    fixture.register(with_metadata(revision("a", 2), "{}")).unwrap();
    assert_eq!(latest(&fixture), "");
    fixture.delete("a", Some(3), false).unwrap();
    import(&mut fixture, 9, &revision("a", 3)).unwrap();
    assert_eq!(latest(&fixture), "");
}

#[test]
fn metadata_from_an_outdated_state_is_not_stored_even_without_compatibility_checks() {
    let mut fixture = Fixture::new();
    fixture.set_level("", Level::None).unwrap();
    let requests = [
        with_metadata(revision("a", 0), OWNER),
        revision("a", 1),
        Request { version: Some(LATEST_VERSION), ..with_metadata(revision("a", 2), OWNER) },
        with_metadata(revision("a", 3), OWNER),
    ];
    let requests = requests.map(|it| fixture.prepare(&it));
    let results = fixture.write_all(requests.into()).0.into_iter();
    assert_eq!(Vec::from_iter(results.map(|it| it.unwrap().is_stale)), [false, true, true, false]);
}
