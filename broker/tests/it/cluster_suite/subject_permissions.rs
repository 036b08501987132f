//! Permissions and audit records of the schema registry on three nodes, as
//! `docs/reference/permissions.md` states them.

use highwater_client::schema::{
    Compatibility, Definition, Reference, SchemaKey, SchemaType, Schemas, SettingsChange,
    VersionFilter,
};
use highwater_client::{Admin, AdminError, Auth, Client, FetchOptions, Start, reason};
use serde_json::{Value, json};

use super::nodes::Nodes;
use super::tls::TestPki;
use crate::harness::until;

const ORDERS: &str = "orders-value";
const SALARIES: &str = "salaries-value";

/// Returns a record type without fields.
fn avro(name: &str) -> Definition {
    let text = json!({"type": "record", "name": name, "fields": []});
    Definition::new(SchemaType::Avro, text.to_string())
}

/// Three nodes with authorization on. Each of the two subjects has one schema.
struct Cluster {
    nodes: Nodes,
    /// Connected to an admin socket.
    root: Client,
    order_id: SchemaKey,
    salary_id: SchemaKey,
    _pki: TestPki,
}

impl Cluster {
    async fn start() -> Self {
        let pki = TestPki::new();
        let mut nodes = pki.start_three_nodes().await;
        let socket = nodes.config(0).node.data_dir.join("admin.sock");
        let root = Client::connect(&format!("unix:{}", socket.display())).await.unwrap();
        let register = async |subject: &str, name: &str| {
            SchemaKey::Id(root.schemas().register(subject, &avro(name)).await.unwrap().version.id)
        };
        let (order_id, salary_id) =
            (register(ORDERS, "Order").await, register(SALARIES, "Pay").await);
        root.admin().add_user("ada", None, &["admin cluster".parse().unwrap()]).await.unwrap();
        root.admin().set_auth(Auth::On).await.unwrap();
        Self { nodes, root, order_id, salary_id, _pki: pki }
    }

    /// Adds a user, and returns its client once every node has its permissions.
    async fn user(&self, name: &str, permissions: &[&str], node: usize) -> Schemas {
        let permissions: Vec<_> = permissions.iter().map(|text| text.parse().unwrap()).collect();
        let admin = self.root.admin();
        admin.add_user(name, None, &permissions).await.unwrap();
        let key = admin.create_key(name, None).await.unwrap().key;
        let connect = async |index: usize| {
            let servers = self.nodes.broker(index).client_addr().to_string();
            Client::builder().servers(servers).api_key(&key).connect().await
        };
        for index in 0..3 {
            until("the key", || async { connect(index).await.is_ok() }).await;
        }
        connect(node).await.unwrap().schemas()
    }
}

/// Whether a call was authorized, even if it then failed for another reason.
fn is_allowed<T>(outcome: Result<T, AdminError>) -> bool {
    outcome.err().is_none_or(|error| {
        assert!(!error.is_retriable(), "{error}");
        error.reason() != reason::NOT_ALLOWED
    })
}

/// Returns the audit records of `user` that are about subjects.
async fn audit_records(admin: &Admin, user: &str) -> Vec<Value> {
    until("the audit log", || async { admin.flush_audit().await.unwrap().is_empty() }).await;
    let from_start = FetchOptions { start: Start::Earliest, ..FetchOptions::default() };
    let events = admin.fetch("__audit", 0, from_start).await.unwrap().events;
    let records = events.iter().map(|it| serde_json::from_str(it.value_str().unwrap()).unwrap());
    let is_on_subject = |it: &Value| it["on"].as_str().unwrap().starts_with("subject");
    records.filter(|it: &Value| it["user"] == user && is_on_subject(it)).collect()
}

#[tokio::test(flavor = "multi_thread")]
async fn each_permission_allows_exactly_its_calls() {
    const READ: &str = "list id version versions lookup check settings";
    let cluster = Cluster::start().await;
    let cases: [(&[&str], &str, &str); 8] = [
        (&["publish topic *", "consume topic *", "admin topic *", "see cluster"], "", ""),
        (&["publish subject orders", "admin subject salaries-*"], "", ""),
        (&["see subject orders-value"], READ, ""),
        (&["consume subject orders-*"], READ, ""),
        (&["publish subject orders-*"], READ, "register"),
        (&["admin subject orders-*"], READ, "delete configure"),
        (&["admin subject *"], READ, "delete configure defaults"),
        (&["admin cluster"], READ, "register delete configure defaults"),
    ];
    let (order, level) =
        (avro("Order"), || SettingsChange::default().compatibility(Compatibility::Full));
    for (index, (permissions, reads, writes)) in cases.into_iter().enumerate() {
        let schemas = cluster.user(&format!("user-{index}"), permissions, index % 3).await;
        let outcomes = [
            ("list", !schemas.subjects("orders").await.unwrap().is_empty()),
            ("id", is_allowed(schemas.get(cluster.order_id).await)),
            ("version", is_allowed(schemas.latest(ORDERS).await)),
            ("versions", is_allowed(schemas.versions(VersionFilter::subject(ORDERS)).await)),
            ("lookup", is_allowed(schemas.lookup(ORDERS, &order).await)),
            ("check", is_allowed(schemas.check(ORDERS, &order, None).await)),
            ("settings", is_allowed(schemas.settings(Some(ORDERS)).await)),
            ("register", is_allowed(schemas.register(ORDERS, &order).await)),
            ("delete", is_allowed(schemas.delete(ORDERS, Some(9)).await)),
            ("configure", is_allowed(schemas.update_settings(Some(ORDERS), level()).await)),
            ("defaults", is_allowed(schemas.update_settings(None, level()).await)),
        ];
        let allowed: Vec<&str> = outcomes.iter().filter(|it| it.1).map(|it| it.0).collect();
        assert_eq!(allowed.join(" "), format!("{reads} {writes}").trim(), "{permissions:?}");
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn hidden_subject_is_not_revealed_by_lists_ids_references_or_errors() {
    let cluster = Cluster::start().await;
    // This subject sorts first, and shares the schema of the visible one.
    cluster.root.schemas().register("archive-value", &avro("Order")).await.unwrap();
    let schemas = cluster.user("shop", &["publish subject orders-*"], 1).await;

    let subjects = schemas.subjects("").await.unwrap();
    assert_eq!(subjects.iter().map(|it| it.name.as_str()).collect::<Vec<_>>(), [ORDERS]);
    let shared = schemas.get(cluster.order_id).await.unwrap();
    assert_eq!(shared.subject, ORDERS);
    for filter in [VersionFilter::prefix(""), VersionFilter::id(shared.id)] {
        let versions = schemas.versions(filter).await.unwrap();
        assert_eq!(versions.iter().map(|it| it.subject.as_str()).collect::<Vec<_>>(), [ORDERS]);
    }

    let denied = schemas.get(cluster.salary_id).await.unwrap_err();
    assert_eq!(denied.reason(), reason::NOT_ALLOWED);
    assert!(!denied.to_string().contains("salaries"), "{denied}");
    let denial = async |subject: &str| {
        schemas.latest(subject).await.unwrap_err().to_string().replace(subject, "NAME")
    };
    assert_eq!(denial(SALARIES).await, denial("missing-value").await);
    assert!(denial(SALARIES).await.contains("broker-cli user may shop consume subject NAME"));
    let referring = avro("Refund").references([Reference::new("Pay", SALARIES, 1)]);
    assert!(!is_allowed(schemas.register("orders-refunds", &referring).await));
}

#[tokio::test(flavor = "multi_thread")]
async fn changes_and_denials_are_audited() {
    let cluster = Cluster::start().await;
    let schemas = cluster.user("ops", &["publish subject refunds", "admin subject *"], 2).await;
    let level = || SettingsChange::default().compatibility(Compatibility::Full);
    let id = schemas.register("refunds", &avro("Refund")).await.unwrap().version.id;
    // Serializers repeat this at every start, and it changes nothing.
    schemas.register("refunds", &avro("Refund")).await.unwrap();
    schemas.update_settings(Some("refunds"), level()).await.unwrap();
    schemas.update_settings(None, level()).await.unwrap();
    schemas.delete("refunds", None).await.unwrap();
    assert!(!is_allowed(schemas.register(ORDERS, &avro("Order")).await));

    let records = audit_records(&cluster.root.admin(), "ops").await;
    let texts = |field: &str| {
        let text = |it: &Value| Some(format!("{}: {}", it["on"].as_str()?, it[field].as_str()?));
        // Each node writes its own records.
        let mut texts: Vec<String> = records.iter().filter_map(text).collect();
        texts.sort();
        texts
    };
    let changes = [
        "subject '*': set compatibility=FULL".to_owned(),
        format!("subject 'refunds': registered schema {id} as version 1"),
        "subject 'refunds': set compatibility=FULL".to_owned(),
        "subject 'refunds': soft-deleted the subject".to_owned(),
    ];
    assert_eq!(texts("change"), changes);
    let denials = texts("why");
    assert_eq!(denials.len(), 1, "{denials:?}");
    assert!(denials[0].ends_with("user may ops publish subject orders-value"), "{denials:?}");
}

#[tokio::test(flavor = "multi_thread")]
async fn observe_allows_a_read_by_id_and_records_the_missing_permission() {
    let cluster = Cluster::start().await;
    cluster.root.admin().set_auth(Auth::Observe).await.unwrap();
    let schemas = cluster.user("billing", &[], 1).await;
    schemas.get(cluster.order_id).await.unwrap();
    let records = audit_records(&cluster.root.admin(), "billing").await;
    let denial = records.iter().find(|it| it["why"].is_string()).unwrap();
    assert_eq!(denial["on"], "subject 'orders-value'");
    assert_eq!((&denial["operation"], &denial["allowed"]), (&json!("READ"), &json!(false)));
}
