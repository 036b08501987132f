//! `schema import` from a server that imitates another registry.

use std::collections::BTreeMap;
use std::fs;
use std::sync::Arc;

use highwater_transport::http1::crypto_provider;
use serde_json::{Value, json};
use tokio::io::{AsyncBufReadExt, AsyncRead, AsyncWrite, AsyncWriteExt, BufReader};
use tokio::net::TcpListener;
use tokio_rustls::TlsAcceptor;
use tokio_rustls::rustls::ServerConfig;
use tokio_rustls::rustls::pki_types::pem::PemObject;
use tokio_rustls::rustls::pki_types::{CertificateDer, PrivateKeyDer};

use super::{BILL, MONEY, ORDER_BROKEN, ORDER_V1, ORDER_V2, register, versions, write};
use crate::backup::assert_exit;
use crate::certs::{self, TestCa};
use crate::cluster::Cluster;
use crate::stderr;

const GUID: &str = "00010203-0405-0607-0809-0a0b0c0d0e0f";

/// The responses by path and query, and the `Authorization` header that the server requires.
#[derive(Clone, Default)]
struct Source {
    responses: BTreeMap<String, Value>,
    authorization: Option<&'static str>,
}

impl Source {
    fn push(&mut self, path: String, item: Value) {
        let items = self.responses.entry(path).or_insert(json!([])).as_array_mut().unwrap();
        items.extend((!items.contains(&item)).then_some(item));
    }

    fn add(&mut self, subject: &str, version: i32, is_live: bool, body: Value) {
        let path = format!("/subjects/{}/versions", subject.replace('/', "%2F"));
        self.push("/subjects?deleted=true".to_owned(), json!(subject));
        self.push(format!("{path}?deleted=true"), json!(version));
        if is_live {
            self.push(path.clone(), json!(version));
        }
        self.responses.insert(format!("{path}/{version}?deleted=true"), body);
    }

    fn set(&mut self, path: &str, body: Value) {
        self.responses.insert(format!("{path}?defaultToGlobal=false"), body);
    }

    /// Serves until the cluster's runtime stops, and returns the URL.
    fn serve(self, cluster: &Cluster, tls: Option<TlsAcceptor>) -> String {
        let listener = cluster.runtime.block_on(TcpListener::bind("127.0.0.1:0")).unwrap();
        let scheme = if tls.is_some() { "https" } else { "http" };
        let url = format!("{scheme}://{}", listener.local_addr().unwrap());
        let (source, runtime) = (Arc::new(self), cluster.runtime.handle().clone());
        cluster.runtime.spawn(async move {
            while let Ok((stream, _)) = listener.accept().await {
                let (source, tls) = (Arc::clone(&source), tls.clone());
                runtime.spawn(async move {
                    match tls {
                        Some(tls) => source.respond(tls.accept(stream).await?).await,
                        None => source.respond(stream).await,
                    }
                });
            }
        });
        url
    }

    /// Serves three requests, and then closes the connection without notice.
    async fn respond(&self, stream: impl AsyncRead + AsyncWrite + Unpin) -> std::io::Result<()> {
        let mut stream = BufReader::new(stream);
        for _ in 0..3 {
            let mut head = String::new();
            while !head.ends_with("\r\n\r\n") {
                if stream.read_line(&mut head).await? == 0 {
                    return Ok(());
                }
            }
            let path = head.split(' ').nth(1).unwrap().split("&offset").next().unwrap();
            let (status, body) = match self.responses.get(path) {
                _ if self.authorization.is_some_and(|it| !head.contains(it)) => {
                    (401, json!({"message": head}))
                }
                Some(body) => (200, body.clone()),
                None => (404, json!({"error_code": 404, "message": "not found"})),
            };
            let body = body.to_string();
            let response =
                format!("HTTP/1.1 {status} \r\ncontent-length: {}\r\n\r\n{body}", body.len());
            stream.write_all(response.as_bytes()).await?;
            stream.flush().await?;
        }
        Ok(())
    }
}

fn shop() -> Source {
    let mut source = Source::default();
    source.add("orders", 2, false, json!({"id": 11, "schema": ORDER_V1, "guid": GUID}));
    // The broker drops the members without a value, which a repeated import must allow for.
    let metadata = json!({"properties": {"a": "b"}, "tags": {}, "sensitive": [], "other": null});
    source.add("orders", 5, true, json!({"id": 12, "schema": ORDER_BROKEN, "metadata": metadata}));
    // Another ID for what Highwater considers the same schema.
    source.add("old", 1, false, json!({"id": 13, "schema": ORDER_V1.replace(',', ", ")}));
    source.add("shop/money", 3, true, json!({"id": 21, "schemaType": "PROTOBUF", "schema": MONEY}));
    let references = json!([{"name": "money.proto", "subject": "shop/money", "version": 3}]);
    source.add(
        "bills",
        1,
        true,
        json!({"id": 20, "schemaType": "PROTOBUF", "schema": BILL, "references": references}),
    );
    source.set("/config", json!({"compatibilityLevel": "FULL", "normalize": true}));
    source.set("/mode", json!({"mode": "READWRITE"}));
    source.set("/config/orders", json!({"compatibilityLevel": "FORWARD"}));
    source.set("/mode/bills", json!({"mode": "READONLY"}));
    source
}

fn modes(cluster: &Cluster) -> Value {
    let subjects = cluster.json(&["schema", "list", "--deleted", "-o", "json"]);
    subjects.as_array().unwrap().iter().map(|it| it["mode"].clone()).collect()
}

#[test]
fn registry_is_copied_with_its_ids_and_a_repeated_import_adds_what_is_new() {
    let cluster = Cluster::start();
    let url = &shop().serve(&cluster, None);
    assert_exit(
        &cluster.cli(&["schema", "import", url, "--dry-run"]),
        0,
        "would import 5 versions",
    );
    assert_eq!(modes(&cluster), json!([]));
    assert_exit(&cluster.cli(&["schema", "import", url]), 0, "imported 5 versions");
    assert_eq!(versions(&cluster, "orders"), json!([[2, 11, true], [5, 12, false]]));
    assert_eq!(versions(&cluster, "old"), json!([[1, 13, true]]));
    assert_eq!(cluster.json(&["schema", "get", "--id", GUID, "-o", "json"])["id"], 11);
    let latest = cluster.json(&["schema", "get", "orders", "-o", "json"]);
    assert_eq!(latest["metadata"], json!({"properties": {"a": "b"}}));
    assert_eq!(cluster.run_ok(&["schema", "compatibility", "orders"]), "FORWARD\n");
    assert_eq!(cluster.run_ok(&["schema", "compatibility"]), "FULL\n");
    assert_eq!(modes(&cluster), json!(["READONLY", null, null, null]));
    let again = "imported 0 versions; 5 already present; 0 subjects changed";
    assert_exit(&cluster.cli(&["schema", "import", url]), 0, again);

    // The registry normalizes by now, which must not change what is imported.
    let unsorted = r#"{"type":"object","properties":{"b":{},"a":{}}}"#;
    let mut source = shop();
    source.add("bills", 2, true, json!({"id": 30, "schemaType": "JSON", "schema": unsorted}));
    // As a killed import leaves it.
    cluster.run_ok(&["schema", "mode", "orders", "--set", "IMPORT", "--force"]);
    let url = &source.serve(&cluster, None);
    assert_exit(&cluster.cli(&["schema", "import", url]), 0, "imported 1 version;");
    assert_eq!(cluster.run_ok(&["schema", "get", "bills"]).trim(), unsorted);
    assert_eq!(modes(&cluster), json!(["READONLY", null, null, null]));
    assert_eq!(cluster.run_ok(&["export"]).matches("normalize").count(), 1);
    assert_eq!(register(&cluster, "new", ORDER_V2, &[]), 31);
}

#[test]
fn conflict_is_found_before_any_change_and_a_failure_restores_the_modes() {
    let cluster = Cluster::start();
    let id = register(&cluster, "mine", ORDER_V2, &[]);
    let mut source = shop();
    source.add("theirs", 1, true, json!({"id": id, "schema": ORDER_V1}));
    let import = ["schema", "import", &source.serve(&cluster, None)];
    assert_exit(&cluster.cli(&import), 1, "that ID is another schema, version 1 of 'mine'");
    assert_eq!(modes(&cluster), json!([null]));

    // No list shows the ID now, but the broker still rejects it.
    cluster.run_ok(&["schema", "delete", "mine"]);
    cluster.run_ok(&["schema", "delete", "mine", "--permanent", "--yes"]);
    assert_exit(&cluster.cli(&import), 1, "importing version 1 of 'theirs'");
    assert!(!modes(&cluster).to_string().contains("IMPORT"));
}

#[test]
fn rule_sets_contexts_and_invalid_schemas_are_reported() {
    let cluster = Cluster::start();
    let mut source = shop();
    let rules = json!({"domainRules": [{"name": "encrypt"}]});
    source.add("secret", 1, true, json!({"id": 40, "schema": ORDER_V2, "ruleSet": rules}));
    source.add("invalid", 1, true, json!({"id": 41, "schema": "{"}));
    source.responses.insert("/schemas/ids/41?fetchMaxId=true".to_owned(), json!({"maxId": 50}));
    let legacy = ORDER_V2.replace(":0", ":null");
    source.add("legacy", 1, true, json!({"id": 39, "schema": legacy}));
    source.add(":.staging:orders", 1, true, json!({"id": 1, "schema": ORDER_V1}));
    let url = &source.serve(&cluster, None);
    let output = cluster.cli(&["schema", "import", url]);
    for expected in
        ["has a rule set", "context '.staging'", "'invalid' (ID 41)", "imported 6 versions"]
    {
        assert_exit(&output, 1, expected);
    }
    assert_exit(&cluster.cli(&["schema", "import", url, "--drop-rules"]), 1, "2 items cannot");
    assert_eq!(versions(&cluster, "secret"), json!([[1, 40, false]]));
    assert_eq!(register(&cluster, "legacy", &legacy, &[]), 39);
    assert_eq!(register(&cluster, "new", r#""int""#, &["--type", "avro"]), 51);
}

#[test]
fn credentials_come_from_files_over_tls_and_are_never_printed() {
    let cluster = Cluster::start();
    let ca = TestCa::new(cluster.dir.path(), "authority");
    let issued = ca.issue(cluster.dir.path(), "registry", &certs::local());
    let certificate =
        CertificateDer::from_pem_slice(&fs::read(issued.certificate).unwrap()).unwrap();
    let key = PrivateKeyDer::from_pem_slice(&fs::read(issued.key).unwrap()).unwrap();
    let config = ServerConfig::builder_with_provider(crypto_provider());
    let config = config.with_safe_default_protocol_versions().unwrap().with_no_client_auth();
    let tls = TlsAcceptor::from(Arc::new(config.with_single_cert(vec![certificate], key).unwrap()));
    let serve = |header| {
        Source { authorization: Some(header), ..shop() }.serve(&cluster, Some(tls.clone()))
    };
    let (basic, bearer) = (serve("Basic YWRhOnMzY3JldA=="), serve("Bearer s3cret"));
    let secret = &write(&cluster, "secret", "s3cret\r\n");
    let import = |url: &str, options: &[&str]| {
        let output = cluster.cli(&[&["schema", "import", url], options].concat());
        assert!(!stderr(&output).contains("s3cret"), "{}", stderr(&output));
        output
    };
    let trusting = ["--source-ca-file", ca.file.to_str().unwrap()];
    let with_token = [&trusting[..], &["--source-token-file", secret]].concat();
    let with_password =
        [&trusting[..], &["--source-user", "ada", "--source-password-file", secret]].concat();
    assert_exit(&import(&basic, &with_token), 4, "401 Unauthorized");
    assert_exit(&import(&basic, &[]), 1, "--source-ca-file");
    assert_exit(&import(&basic.replace("//", "//ada:s3cret@"), &trusting), 2, "--source-user");
    assert_exit(&import(&format!("{basic}/wrong"), &with_password), 1, "404 Not Found");
    assert_exit(&import(&basic, &with_password), 0, "imported 5 versions");
    assert_exit(&import(&bearer, &with_token), 0, "5 already present");
}
