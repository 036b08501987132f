//! A mirror copies schemas with their IDs, and is the registry's only writer until it stops.

use std::net::SocketAddr;
use std::sync::Arc;

use highwater_proto::v1;
use highwater_proto::v1::mirror_service_client::MirrorServiceClient;
use highwater_proto::v1::schema_service_client::SchemaServiceClient;
use serde_json::json;
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::TcpListener;
use tokio::sync::Mutex;
use tonic::transport::Channel;

use crate::harness::{TestBroker, reason, until};

const MIRROR: &str = "main";

struct Site(TestBroker);

impl Site {
    async fn source() -> Self {
        let broker = TestBroker::start_with(|config| {
            config.kafka.listen = Some(highwater_testing::free_address());
            config.schemas.listen = Some(highwater_testing::free_address());
        });
        Self(broker.await)
    }

    /// Starts a mirror of this site. `mock` replaces its registry, and requires a password.
    async fn standby(&self, mock: Option<SocketAddr>) -> Self {
        let registry = mock.or(self.0.broker.schema_registry_addr()).unwrap();
        let broker = TestBroker::start_with(|config| {
            config.mirrors.sync_interval_ms = 100;
            let source = config.mirrors.sources.entry(MIRROR.to_owned()).or_default();
            source.servers = vec![self.0.broker.kafka_addr().unwrap().to_string()];
            // The first URL fails, so the mirror must move on to the second.
            source.schemas_url = Some(format!("http://{registry}/missing, http://{registry}/"));
            source.schemas_user = mock.map(|_| "a".to_owned());
            source.schemas_password = mock.map(|_| "b".to_owned());
        });
        let standby = Self(broker.await);
        let create = v1::CreateMirrorRequest { name: MIRROR.into(), patterns: vec!["*".into()] };
        standby.mirrors().create(create).await.unwrap();
        standby
    }

    fn mirrors(&self) -> MirrorServiceClient<Channel> {
        MirrorServiceClient::new(self.0.clients().channel())
    }

    fn schemas(&self) -> SchemaServiceClient<Channel> {
        SchemaServiceClient::new(self.0.clients().channel())
    }

    /// Returns the ID, or the error's reason.
    async fn register(&self, name: &str) -> Result<i32, String> {
        let definition =
            Some(v1::SchemaDefinition { text: record(name, "int"), ..Default::default() });
        let request = v1::SchemaServiceRegisterRequest {
            subject: name.into(),
            definition,
            ..Default::default()
        };
        let response = self.schemas().register(request).await.map_err(|status| reason(&status))?;
        Ok(response.into_inner().version.unwrap().id)
    }

    async fn delete(&self, subject: &str, permanent: bool) {
        let request =
            v1::SchemaServiceDeleteRequest { subject: subject.into(), version: None, permanent };
        self.schemas().delete(request).await.unwrap();
    }

    async fn version(&self, subject: &str) -> Option<v1::SchemaVersion> {
        let request = v1::SchemaServiceGetVersionRequest {
            subject: subject.into(),
            version: 1,
            include_deleted: true,
            ..Default::default()
        };
        self.schemas().get_version(request).await.ok()?.into_inner().version
    }

    async fn until_problem(&self, text: &str) {
        until(text, || async {
            let described =
                self.mirrors().describe(v1::DescribeMirrorRequest { name: MIRROR.into() }).await;
            let problems = described.unwrap().into_inner().mirror.unwrap().problems;
            problems.iter().any(|it| it.is_blocking && it.text.contains(text))
        })
        .await;
    }
}

fn record(name: &str, field_type: &str) -> String {
    json!({"type": "record", "name": name, "fields": [{"name": "f", "type": field_type}]})
        .to_string()
}

fn promotion() -> v1::PromoteMirrorRequest {
    v1::PromoteMirrorRequest { name: MIRROR.into(), ..Default::default() }
}

/// Serves a registry that has only `GET /schemas`, whose parameters it ignores, and the numbers of
/// subject B's versions.
async fn serve(listener: TcpListener, list: Arc<Mutex<String>>) {
    loop {
        let (mut socket, _) = listener.accept().await.unwrap();
        let mut head = String::new();
        while !head.ends_with("\r\n\r\n")
            && let Ok(byte) = socket.read_u8().await
        {
            head.push(byte.into());
        }
        let (status, body) = match (head.contains("Basic YTpi"), head.starts_with("GET /schemas?"))
        {
            (false, _) => (401, String::new()),
            (true, false) if head.starts_with("GET /subjects/B/versions ") => {
                let listed: Vec<serde_json::Value> =
                    serde_json::from_str(&list.lock().await).unwrap();
                let numbers =
                    listed.iter().filter(|it| it["subject"] == "B").map(|it| &it["version"]);
                (200, json!(Vec::from_iter(numbers)).to_string())
            }
            (true, false) => (404, String::new()),
            (true, true) => (200, list.lock().await.clone()),
        };
        let response =
            format!("HTTP/1.1 {status} \r\ncontent-length: {}\r\n\r\n{body}", body.len());
        // The broker closes the connection if the response is too large.
        let _ = socket.write_all(response.as_bytes()).await;
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn promoted_registry_has_the_versions_settings_and_next_id_of_its_source() {
    let source = Site::source().await;
    for (name, id) in [("Kept", 1), ("Deleted", 2), ("Removed", 3)] {
        assert_eq!(source.register(name).await, Ok(id));
    }
    source.delete("Removed", false).await;
    source.delete("Removed", true).await;
    let standby = source.standby(None).await;
    until("the copy", || async { standby.version("Deleted").await.is_some() }).await;
    assert_eq!(standby.register("Kept").await, Ok(1));
    assert_eq!(standby.register("New").await, Err("SCHEMA_OPERATION_NOT_PERMITTED".to_owned()));

    source.delete("Deleted", false).await;
    let compatibility = Some(v1::CompatibilityLevel::Full.into());
    let update = v1::SchemaServiceUpdateSettingsRequest {
        subject: "Kept".into(),
        compatibility,
        ..Default::default()
    };
    source.schemas().update_settings(update).await.unwrap();
    standby.mirrors().promote(promotion()).await.unwrap();
    for name in ["Kept", "Deleted", "Removed"] {
        assert_eq!(standby.version(name).await, source.version(name).await);
    }
    let get = v1::SchemaServiceGetSettingsRequest { subject: "Kept".into() };
    let settings = standby.schemas().get_settings(get).await.unwrap().into_inner();
    assert_eq!(settings.own.map(|it| it.compatibility), compatibility);
    assert_eq!(standby.register("New").await, Ok(4));
}

#[tokio::test(flavor = "multi_thread")]
async fn bad_responses_and_unsupported_schemas_are_reported_and_prevent_promotion() {
    let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let (address, list) =
        (listener.local_addr().unwrap(), Arc::new(Mutex::new("<html>".to_owned())));
    tokio::runtime::Handle::current().spawn(serve(listener, Arc::clone(&list)));
    let source = Site::source().await;
    let standby = source.standby(Some(address)).await;
    standby.until_problem("unexpected response").await;
    *list.lock().await = " ".repeat(9 << 20);
    standby.until_problem("exceeds").await;

    let references = json!([{"name": "B", "subject": "B", "version": 1}]);
    let versions = json!([
        {"subject": "A", "version": 1, "id": 5, "schema": record("A", "B"), "references": references},
        {"subject": "B", "version": 1, "id": 6, "schema": record("B", "int"), "ruleSet": null},
        {"subject": "C", "version": 1, "id": 7, "schema": "\"int\"", "ruleSet": {"domainRules": [{}]}},
    ]);
    *list.lock().await = versions.to_string();
    standby.until_problem("subject 'C' (ID 7)").await;
    assert_eq!(standby.version("A").await.map(|it| it.id), Some(5));
    // A promotion waits for the problem to clear until its deadline.
    let mut request = tonic::Request::new(promotion());
    request.set_timeout(std::time::Duration::from_secs(2));
    standby.mirrors().promote(request).await.unwrap_err();
    assert_eq!(standby.register("New").await, Err("SCHEMA_OPERATION_NOT_PERMITTED".to_owned()));
    standby
        .mirrors()
        .failover(v1::FailoverMirrorRequest { name: MIRROR.into(), ..Default::default() })
        .await
        .unwrap();
    assert!(standby.register("New").await.unwrap() > 100_007);
}

#[tokio::test(flavor = "multi_thread")]
async fn reference_to_the_latest_version_means_the_sources_newest_when_it_is_first_copied() {
    let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let address = listener.local_addr().unwrap();
    let references = json!([{"name": "B", "subject": "B", "version": -1}]);
    let mut versions = vec![
        json!({"subject": "B", "version": 1, "id": 1, "schema": record("B", "int")}),
        json!({"subject": "A", "version": 1, "id": 2, "schema": record("A", "B"), "references": references}),
        json!({"subject": "B", "version": 2, "id": 3, "schema": record("B", "long")}),
    ];
    let list = Arc::new(Mutex::new(json!(versions).to_string()));
    let mut tasks = tokio::task::JoinSet::new();
    tasks.spawn(serve(listener, Arc::clone(&list)));
    let source = Site::source().await;
    let standby = source.standby(Some(address)).await;
    until("the copy of A", || async { standby.version("A").await.is_some() }).await;

    versions.push(json!({"subject": "B", "version": 3, "id": 4, "schema": record("B", "double")}));
    *list.lock().await = json!(versions).to_string();
    // A promotion makes another pass, and fails if that has a problem.
    standby.mirrors().promote(promotion()).await.unwrap();
    let copied = standby.version("A").await.unwrap().definition.unwrap();
    assert_eq!(copied.references[0].version, 2);
}
