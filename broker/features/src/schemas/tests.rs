//! The rules that the model does not cover: identity, references, modes, batching and paging.

use highwater_wire::schema::{Guid, SchemaKey};
use highwater_wire::v1::schema_service_list_versions_request::Filter;
use highwater_wire::v1::{self, CompatibilityLevel as Level, SchemaMode};

use super::ids;
use super::registration::USAGE_MAX;
use super::testing::{Fixture, Shape, avro, referring, register_request, request, revision};

type Request = v1::SchemaServiceRegisterRequest;

const NOT_PERMITTED: &str = "SCHEMA_OPERATION_NOT_PERMITTED";

#[test]
fn files_as_people_save_them_get_the_id_of_the_clean_text() {
    let mut fixture = Fixture::new();
    let clean = "syntax = \"proto3\";\nmessage A { int32 a = 1; }\n";
    let commented = format!("// A.\n{clean}/* End. */");
    for (id, r#type, clean, saved) in [
        (1, v1::SchemaType::Avro, r#"["null","int"]"#, "[\n  \"null\",\n  \"int\"\n]\n"),
        (2, v1::SchemaType::Json, r#"{"type":"string"}"#, "{\n  \"type\": \"string\"\n}\n"),
        (3, v1::SchemaType::Protobuf, clean, commented.as_str()),
    ] {
        let windows = format!("\u{feff}{}", saved.replace('\n', "\r\n"));
        for (index, text) in [clean, saved, windows.as_str()].into_iter().enumerate() {
            let definition = v1::SchemaDefinition { r#type: r#type.into(), ..avro(text) };
            assert_eq!(
                fixture.register(request(&format!("{id}-{index}"), definition)),
                Ok((id, 1))
            );
        }
    }
}

#[test]
fn normalization_finds_a_version_that_was_registered_without_it() {
    let mut fixture = Fixture::new();
    let json = |text, normalize| {
        let definition = v1::SchemaDefinition { r#type: v1::SchemaType::Json.into(), ..avro(text) };
        Request { normalize, ..request("a", definition) }
    };
    let (first, reordered) =
        (r#"{"type":"string","title":"A"}"#, r#"{"title":"A","type":"string"}"#);
    assert_eq!(fixture.register(json(first, false)), Ok((1, 1)));
    assert_eq!(fixture.register(json(reordered, true)), Ok((1, 1)));
    assert_eq!(fixture.register(json(reordered, false)), Ok((2, 2)));
}

#[test]
fn metadata_is_part_of_the_identity_but_a_request_without_it_matches() {
    let mut fixture = Fixture::new();
    let mut register = |metadata: &str| {
        let definition = v1::SchemaDefinition { metadata: metadata.into(), ..avro(r#""int""#) };
        fixture.register(request("a", definition))
    };
    assert_eq!(register(r#"{"properties": {"b": "2", "a": "1"}}"#), Ok((1, 1)));
    assert_eq!(register(r#"{"properties":{"a":"1","b":"2"},"tags":null}"#), Ok((1, 1)));
    assert_eq!(register(""), Ok((1, 1)));
    assert_eq!(register(r#"{"properties":{"a":"2"}}"#), Ok((2, 2)));
    assert_eq!(register("[]"), Err("INVALID_SCHEMA"));
}

#[test]
fn invalid_requests_are_rejected_and_leave_no_trace() {
    let mut fixture = Fixture::new();
    let huge = format!(r#"{{"type":"int","doc":"{}"}}"#, "x".repeat(1 << 20));
    for (request, reason) in [
        (request("a", avro(" ")), "INVALID_SCHEMA"),
        (request("a", avro("{")), "INVALID_SCHEMA"),
        (request("a", v1::SchemaDefinition { r#type: 9, ..avro(r#""int""#) }), "INVALID_SCHEMA"),
        (request("a", avro(&huge)), "SCHEMA_TOO_LARGE"),
        (referring("a", "a", 1), "INVALID_SCHEMA"),
        (revision("", 0), "INVALID_SUBJECT"),
        (revision("a\nb", 0), "INVALID_SUBJECT"),
        (revision(":.staging:a", 0), "INVALID_SUBJECT"),
        (Request { id: Some(7), ..revision("a", 0) }, NOT_PERMITTED),
        (Request { version: Some(2), ..revision("a", 0) }, NOT_PERMITTED),
    ] {
        assert_eq!(fixture.register(request), Err(reason));
    }
    assert!(fixture.log.is_empty());
}

#[test]
fn referenced_version_outlives_the_schemas_that_refer_to_it() {
    let mut fixture = Fixture::new();
    fixture.register(revision("order", 0)).unwrap();
    assert_eq!(fixture.register(referring("refund", "order", -1)), Ok((2, 1)));
    assert_eq!(fixture.register(referring("refund", "order", 1)), Ok((2, 1)));
    assert_eq!(fixture.delete("order", None, false), Err("SCHEMA_REFERENCED"));

    fixture.delete("refund", None, false).unwrap();
    fixture.delete("order", None, false).unwrap();
    assert_eq!(fixture.delete("order", Some(1), true), Err("SCHEMA_REFERENCED"));
    assert_eq!(fixture.register(referring("other", "order", 1)), Err("INVALID_SCHEMA"));
    let local = &fixture.local;
    assert!(local.parsed.get(&local.registry, SchemaKey::Id(2)).unwrap().is_some());

    fixture.delete("refund", None, true).unwrap();
    fixture.delete("order", None, true).unwrap();
    // The same reference now names another schema, so the referring schema is another one too.
    assert_eq!(fixture.register(revision("order", 1)), Ok((3, 1)));
    assert_eq!(fixture.register(referring("refund", "order", 1)), Ok((4, 1)));
}

#[test]
fn references_that_give_one_name_to_two_schemas_are_rejected_unless_the_root_chooses() {
    let mut fixture = Fixture::new();
    (0..2).for_each(|it| _ = fixture.register(revision("order", it)).unwrap());
    fixture.register(referring("refund", "order", 1)).unwrap();
    let mut claim = referring("claim", "order", 2);
    let definition = claim.definition.as_mut().unwrap();
    definition.text = definition.text.replace("Refund", "Claim");
    fixture.register(claim).unwrap();

    let all =
        [("Refund", "refund"), ("Claim", "claim"), ("Order", "order")].map(|(name, subject)| {
            v1::SchemaReference { name: name.into(), subject: subject.into(), version: -1 }
        });
    let both = |references: &[v1::SchemaReference]| {
        let references = references.to_vec();
        request("both", v1::SchemaDefinition { references, ..avro(r#"["Refund","Claim"]"#) })
    };
    assert_eq!(fixture.register(both(&all[..2])), Err("INVALID_SCHEMA"));
    assert_eq!(fixture.register(both(&all)), Ok((5, 1)));
}

#[test]
fn deletion_errors_state_which_step_is_missing() {
    let mut fixture = Fixture::new();
    assert_eq!(fixture.delete("a", None, false), Err("UNKNOWN_SUBJECT"));
    (0..2).for_each(|it| _ = fixture.register(revision("a", it)).unwrap());
    assert_eq!(fixture.delete("a", Some(0), false), Err("INVALID_SCHEMA_VERSION"));
    assert_eq!(fixture.delete("a", Some(3), false), Err("UNKNOWN_SCHEMA_VERSION"));
    assert_eq!(fixture.delete("a", Some(-1), true), Err("SCHEMA_VERSION_NOT_DELETED"));
    assert_eq!(fixture.delete("a", Some(-1), false), Ok(vec![2]));
    assert_eq!(fixture.delete("a", Some(2), false), Err("SCHEMA_VERSION_DELETED"));
    assert_eq!(fixture.delete("a", None, true), Err("SUBJECT_NOT_DELETED"));
    assert_eq!(fixture.delete("a", None, false), Ok(vec![1]));
    assert_eq!(fixture.delete("a", None, false), Err("SUBJECT_DELETED"));
    assert_eq!(fixture.delete("a", None, true), Ok(vec![1, 2]));
}

#[test]
fn read_only_subject_serves_its_versions_and_rejects_changes() {
    let mut fixture = Fixture::new();
    fixture.register(revision("a", 0)).unwrap();
    fixture.set_mode("", SchemaMode::Readonly, false).unwrap();
    assert_eq!(fixture.register(revision("a", 0)), Ok((1, 1)));
    assert_eq!(fixture.register(revision("a", 1)), Err(NOT_PERMITTED));
    assert_eq!(fixture.delete("a", None, false), Err(NOT_PERMITTED));
    assert_eq!(fixture.set_level("a", Level::None), Err(NOT_PERMITTED));
    fixture.set_mode("a", SchemaMode::Readwrite, false).unwrap();
    assert_eq!(fixture.register(revision("a", 1)), Ok((2, 2)));
}

#[test]
fn import_keeps_ids_versions_and_guids_and_never_reuses_an_id() {
    let mut fixture = Fixture::new();
    fixture.register(revision("used", 9)).unwrap();
    assert_eq!(fixture.set_mode("", SchemaMode::Import, false), Err(NOT_PERMITTED));
    fixture.delete("used", None, false).unwrap();
    fixture.delete("used", None, true).unwrap();
    fixture.set_mode("", SchemaMode::Import, false).unwrap();

    let import = |id, version, request| Request { id: Some(id), version: Some(version), ..request };
    let guid = Guid([7; 16]);
    let with_guid = |request| Request { guid: guid.to_string(), ..request };
    let incompatible = register_request("a", Shape { present: 1, ..Shape::default() });
    assert_eq!(fixture.register(revision("a", 0)), Err(NOT_PERMITTED));
    assert_eq!(fixture.register(import(1, 1, revision("a", 0))), Err(NOT_PERMITTED));
    assert_eq!(fixture.register(import(50, 3, with_guid(revision("a", 0)))), Ok((50, 3)));
    assert_eq!(fixture.register(import(20, 7, incompatible.clone())), Ok((20, 7)));
    assert_eq!(fixture.register(import(21, 7, revision("a", 1))), Err(NOT_PERMITTED));
    assert_eq!(fixture.register(import(22, 1, with_guid(revision("b", 1)))), Err(NOT_PERMITTED));
    // The source may have two IDs for texts that are equal here.
    assert_eq!(fixture.register(import(23, 1, with_guid(revision("b", 0)))), Ok((23, 1)));
    fixture.delete("a", Some(7), false).unwrap();
    assert_eq!(fixture.register(import(20, 7, incompatible)), Ok((20, 7)));
    assert_eq!(fixture.local.registry.read().id_for(SchemaKey::Guid(guid)), Some(50));

    fixture.set_mode("", SchemaMode::Readwrite, false).unwrap();
    assert_eq!(fixture.register(revision("a", 0)), Ok((50, 3)));
    assert_eq!(fixture.register(revision("a", 2)), Ok((51, 8)));
}

#[test]
fn only_independent_registrations_share_a_commit() {
    let mut fixture = Fixture::new();
    let requests = [("a", 0), ("b", 1), ("c", 2), ("d", 0), ("a", 3)];
    let requests = requests.map(|(subject, number)| fixture.prepare(&revision(subject, number)));
    let (results, commits) = fixture.write_all(requests.into());
    let ids = results.into_iter().map(|it| Some(it.unwrap().registered?.version?.id));
    // The last one was checked against an empty subject.
    assert_eq!(ids.collect::<Vec<_>>(), [Some(1), Some(2), Some(3), Some(1), None]);
    assert_eq!(commits, 2);
}

#[test]
fn registration_continues_with_free_ids_after_the_highest_was_imported() {
    const OVERFLOW: i32 = 1 << 30;
    let mut fixture = Fixture::new();
    fixture.set_mode("old", SchemaMode::Import, false).unwrap();
    for (number, id) in [(0, OVERFLOW + 2), (1, i32::MAX - 1)] {
        fixture.register(Request { id: Some(id), ..revision("old", number) }).unwrap();
    }
    fixture.delete("old", None, false).unwrap();
    fixture.delete("old", None, true).unwrap();
    let requests = [("a", 2), ("b", 3), ("c", 4)];
    let requests = requests.map(|(subject, number)| fixture.prepare(&revision(subject, number)));
    let results = fixture.write_all(requests.into()).0.into_iter();
    let ids = results.map(|it| it.unwrap().registered.unwrap().version.unwrap().id);
    assert_eq!(ids.collect::<Vec<_>>(), [i32::MAX, OVERFLOW + 1, OVERFLOW + 3]);
    fixture.local.registry.write().log.recovery_epoch = 5;
    assert_eq!(fixture.register(revision("d", 5)), Ok((OVERFLOW + 100_004, 1)));
}

#[test]
fn reserved_id_of_a_deleted_schema_is_only_given_to_that_schema() {
    let (mut source, mut target) = (Fixture::new(), Fixture::new());
    source.register(revision("a", 0)).unwrap();
    source.delete("a", None, false).unwrap();
    source.delete("a", None, true).unwrap();
    let mut used = ids::list(&source.local.registry.read(), 0).ids.unwrap();
    target.reserve(used.clone()).unwrap();
    target.set_mode("old", SchemaMode::Import, false).unwrap();
    assert_eq!(target.register(Request { id: Some(1), ..revision("old", 1) }), Err(NOT_PERMITTED));
    assert_eq!(target.register(revision("b", 1)), Ok((2, 1)));
    assert_eq!(target.register(revision("a", 0)), Ok((1, 1)));

    let records = target.log.len();
    target.reserve(used.clone()).unwrap();
    used.removed.insert(7, v1::RemovedSchema::default());
    assert_eq!(target.reserve(used), Err("INVALID_ARGUMENT"));
    assert_eq!(target.log.len(), records);
}

#[test]
fn ids_that_a_recovery_may_have_lost_are_skipped() {
    let mut fixture = Fixture::new();
    fixture.register(revision("a", 0)).unwrap();
    fixture.local.registry.write().log.recovery_epoch = 5;
    assert_eq!(fixture.register(revision("a", 1)), Ok((100_002, 2)));
    assert_eq!(fixture.register(revision("a", 2)), Ok((100_003, 3)));
}

#[test]
fn full_registry_rejects_new_schemas_only() {
    let mut fixture = Fixture::new();
    fixture.local.registry.write().usage.schemas = USAGE_MAX.schemas - 1;
    assert_eq!(fixture.register(revision("a", 0)), Ok((1, 1)));
    assert_eq!(fixture.register(revision("a", 1)), Err(NOT_PERMITTED));
    assert_eq!(fixture.register(revision("b", 0)), Ok((1, 1)));
}

#[test]
fn pages_cover_every_visible_subject_and_version_once() {
    let mut fixture = Fixture::new();
    let names: Vec<String> = (0..1_300).map(|number| format!("s/{number:04}")).collect();
    for name in names.iter().map(String::as_str).chain(["r", "t"]) {
        (0..2).for_each(|it| _ = fixture.register(revision(name, it)).unwrap());
    }
    let is_visible = |name: &str| !name.ends_with('7');
    let visible: Vec<&str> = names.iter().map(String::as_str).filter(|it| is_visible(it)).collect();
    let registry = fixture.local.registry.read();

    let mut request =
        v1::SchemaServiceListSubjectsRequest { prefix: "s/".into(), ..Default::default() };
    let first = registry.list_subjects(&request, &is_visible);
    request.page_token = first.next_page_token;
    let second = registry.list_subjects(&request, &is_visible);
    let listed: Vec<&str> =
        first.subjects.iter().chain(&second.subjects).map(|it| &*it.name).collect();
    assert_eq!((&listed, &*second.next_page_token), (&visible, ""));

    let filter = Some(Filter::Prefix("s/".into()));
    let mut request = v1::SchemaServiceListVersionsRequest { filter, ..Default::default() };
    let mut listed = Vec::new();
    while listed.is_empty() || !request.page_token.is_empty() {
        let page = registry.list_versions(&request, &is_visible).unwrap();
        listed.extend(page.versions.into_iter().map(|it| (it.subject, it.version)));
        request.page_token = page.next_page_token;
    }
    let expected = visible.iter().flat_map(|name| [1, 2].map(|it| ((*name).to_owned(), it)));
    assert_eq!(listed, expected.collect::<Vec<_>>());
}
