//! Client TLS on real sockets: accepted and rejected peers, invalid files and certificate reloads.

use std::path::Path;
use std::time::Duration;

use futures::StreamExt;
use highwater_broker::StartError;
use highwater_broker::config::{Config, NamedListener};
use highwater_client::{Client, ClientBuilder, ConnectError, NewTopic, Record};

use crate::certs::{CertificateFiles, TestCa, local};
use crate::harness::*;

fn with_tls(config: &mut Config, issued: &CertificateFiles, client_ca: Option<&TestCa>) {
    config.tls.cert_file = Some(issued.certificate.clone());
    config.tls.key_file = Some(issued.key.clone());
    config.tls.client_ca_file = client_ca.map(|authority| authority.file.clone());
}

fn builder(broker: &TestBroker, scheme: &str) -> ClientBuilder {
    Client::builder().servers(format!("{scheme}{}", broker.broker.client_addr()))
}

/// Asserts that connecting fails, and returns the error message.
async fn connect_error(builder: ClientBuilder) -> String {
    match builder.connect_timeout(Duration::from_secs(1)).connect().await {
        Ok(_) => panic!("the client connected"),
        Err(error @ ConnectError::Unreachable { .. }) => error.to_string(),
        Err(error) => panic!("another error: {error}"),
    }
}

/// Publishes an event and reads it back.
async fn round_trip(builder: ClientBuilder) {
    let client = soon("connecting", builder.connect()).await.unwrap();
    soon("creating", client.admin().create_topic(NewTopic::new("orders"))).await.unwrap();
    let producer = client.producer("orders").build();
    let ticket = soon("sending", producer.send(Record::new("encrypted"))).await.unwrap();
    soon("the acknowledgement", ticket).await.unwrap();
    let mut events = soon("subscribing", client.consumer("orders").subscribe()).await.unwrap();
    let event = soon("the event", events.next()).await.unwrap().unwrap();
    assert_eq!(&event.value.unwrap()[..], b"encrypted");
}

#[tokio::test(flavor = "multi_thread")]
async fn only_a_client_that_trusts_the_ca_connects() {
    let dir = tempfile::tempdir().unwrap();
    let authority = TestCa::new(dir.path(), "authority");
    let other = TestCa::new(dir.path(), "other");
    let issued = authority.issue(dir.path(), "broker", &local());
    let broker = TestBroker::start_with(|config| with_tls(config, &issued, None)).await;
    // On a busy machine, an attempt can time out before its handshake fails.
    until("the client rejecting the issuer", || async {
        let why = connect_error(builder(&broker, "https://").tls_ca_file(&other.file)).await;
        why.contains("UnknownIssuer")
    })
    .await;
    // Without a CA file the client uses the system's roots, which did not sign this certificate.
    connect_error(builder(&broker, "https://")).await;
    connect_error(builder(&broker, "http://")).await;
    round_trip(builder(&broker, "").tls_ca_file(&authority.file)).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn plaintext_and_tls_listeners_can_coexist() {
    let dir = tempfile::tempdir().unwrap();
    let authority = TestCa::new(dir.path(), "authority");
    let issued = authority.issue(dir.path(), "broker", &local());
    let broker = TestBroker::start_with(|config| {
        with_tls(config, &issued, None);
        for (name, is_plain) in [("inside", true), ("outside", false)] {
            let listener = NamedListener { bind: "127.0.0.1:0".into(), advertise: None, is_plain };
            config.listeners.insert(name.into(), listener);
        }
    })
    .await;
    let at = |name: &str, scheme: &str| {
        let address = broker.broker.listener_addr(name).unwrap();
        Client::builder().servers(format!("{scheme}{address}"))
    };
    connect_error(at("outside", "http://")).await;
    connect_error(at("inside", "https://").tls_ca_file(&authority.file)).await;
    round_trip(at("inside", "")).await;
    let client = at("outside", "https://").tls_ca_file(&authority.file).connect().await.unwrap();
    assert_eq!(client.admin().get_topic("orders").await.unwrap().name, "orders");
}

#[tokio::test(flavor = "multi_thread")]
async fn certificate_for_another_host_is_rejected() {
    let dir = tempfile::tempdir().unwrap();
    let authority = TestCa::new(dir.path(), "authority");
    let elsewhere = [rcgen::SanType::DnsName("elsewhere.example".try_into().unwrap())];
    let issued = authority.issue(dir.path(), "broker", &elsewhere);
    let broker = TestBroker::start_with(|config| with_tls(config, &issued, None)).await;
    // On a busy machine, an attempt can time out before its handshake fails.
    until("the client rejecting the name", || async {
        let why = connect_error(builder(&broker, "https://").tls_ca_file(&authority.file)).await;
        why.contains("NotValidForName") || why.contains("not valid for name")
    })
    .await;
}

#[tokio::test(flavor = "multi_thread")]
async fn mutual_tls_accepts_only_certificates_of_the_client_ca() {
    let dir = tempfile::tempdir().unwrap();
    let authority = TestCa::new(dir.path(), "authority");
    let clients = TestCa::new(dir.path(), "clients");
    let issued = authority.issue(dir.path(), "broker", &local());
    let mine = clients.issue(dir.path(), "mine", &[]);
    let foreign = authority.issue(dir.path(), "foreign", &[]);
    let broker = TestBroker::start_with(|config| with_tls(config, &issued, Some(&clients))).await;
    let https = || builder(&broker, "https://").tls_ca_file(&authority.file);
    connect_error(https()).await;
    connect_error(https().tls_identity_files(&foreign.certificate, &foreign.key)).await;
    round_trip(https().tls_identity_files(&mine.certificate, &mine.key)).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn stalled_handshakes_do_not_block_other_clients() {
    let dir = tempfile::tempdir().unwrap();
    let authority = TestCa::new(dir.path(), "authority");
    let issued = authority.issue(dir.path(), "broker", &local());
    let broker = TestBroker::start_with(|config| with_tls(config, &issued, None)).await;
    let mut silent = Vec::new();
    for _ in 0..50 {
        silent.push(tokio::net::TcpStream::connect(broker.broker.client_addr()).await.unwrap());
    }
    round_trip(builder(&broker, "https://").tls_ca_file(&authority.file)).await;
    drop(silent);
}

#[tokio::test(flavor = "multi_thread")]
async fn every_ca_in_a_bundle_is_trusted_by_broker_and_client() {
    let dir = tempfile::tempdir().unwrap();
    let first = TestCa::new(dir.path(), "first");
    let second = TestCa::new(dir.path(), "second");
    let pem = |authority: &TestCa| std::fs::read_to_string(&authority.file).unwrap();
    // Simulate `cat` of a file without a final newline and a file saved on Windows.
    let joined =
        format!("{}\u{feff}{}", pem(&first).trim_end(), pem(&second).replace('\n', "\r\n"));
    std::fs::write(dir.path().join("both.pem"), joined).unwrap();
    let both = dir.path().join("both.pem");
    for (server_ca, client_ca) in [(&first, &second), (&second, &first)] {
        let issued = server_ca.issue(dir.path(), "broker", &local());
        let mine = client_ca.issue(dir.path(), "mine", &[]);
        let broker = TestBroker::start_with(|config| {
            with_tls(config, &issued, None);
            config.tls.client_ca_file = Some(both.clone());
        })
        .await;
        let client = builder(&broker, "https://").tls_ca_file(&both);
        round_trip(client.tls_identity_files(&mine.certificate, &mine.key)).await;
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn private_key_never_appears_in_an_error() {
    let dir = tempfile::tempdir().unwrap();
    let authority = TestCa::new(dir.path(), "authority");
    let issued = authority.issue(dir.path(), "broker", &local());
    let read = |path: &Path| std::fs::read_to_string(path).unwrap();
    let key = read(&issued.key);
    let secret = key.lines().nth(1).unwrap()[..20].to_owned();
    let both = format!("{}{key}", read(&issued.certificate));
    let file = dir.path().join("both.pem");
    for (damaged, is_fine) in [
        (both.replace('\n', "\\n"), false),
        (both.replace('\n', " "), true),
        (both.replace("-----END PRIVATE", "----END PRIVATE"), false),
        (both.replace("-----BEGIN PRIVATE KEY-----\n", ""), false),
        (key.replace("PRIVATE", "ENCRYPTED PRIVATE"), false),
    ] {
        std::fs::write(&file, &damaged).unwrap();
        let mut config = quick_config(&dir);
        config.tls.cert_file = Some(file.clone());
        config.tls.key_file = Some(file.clone());
        let checked = highwater_broker::Broker::check_files(&config);
        assert_eq!(checked.is_ok(), is_fine, "{checked:?}");
        let client = Client::builder().servers("https://127.0.0.1:1").tls_ca_file(&authority.file);
        let client = client.tls_identity_files(&file, &file).connect_timeout(Duration::ZERO);
        let output = format!("{checked:?} {:?}", client.connect().await.map(|_| ()));
        assert!(!output.contains(&secret), "{output}");
        let numbers = format!("{:?}", secret.as_bytes());
        assert!(!output.contains(numbers.trim_matches(['[', ']'])), "{output}");
    }
}

/// Returns the message of the configuration error that prevents startup.
async fn start_error(change: impl FnOnce(&mut Config)) -> String {
    let dir = tempfile::tempdir().unwrap();
    let mut config = quick_config(&dir);
    change(&mut config);
    match TestBroker::start_error(config).await {
        error @ StartError::Config { .. } => error.to_string(),
        error => panic!("expected a configuration error: {error}"),
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn invalid_tls_files_are_reported_with_their_setting_at_startup() {
    let dir = tempfile::tempdir().unwrap();
    let authority = TestCa::new(dir.path(), "authority");
    let issued = authority.issue(dir.path(), "broker", &local());
    let other = authority.issue(dir.path(), "other", &local());
    let nonsense = dir.path().join("nonsense.pem");
    std::fs::write(&nonsense, "nothing to see here").unwrap();
    let error_with = async |certificate: &Path, key: &Path, ca: Option<&Path>| {
        start_error(|config| {
            config.tls.cert_file = Some(certificate.to_owned());
            config.tls.key_file = Some(key.to_owned());
            config.tls.client_ca_file = ca.map(Path::to_owned);
        })
        .await
    };
    let missing = dir.path().join("missing.pem");
    let cases = [
        (error_with(&missing, &issued.key, None).await, "tls.cert_file", "missing.pem"),
        (error_with(&nonsense, &issued.key, None).await, "tls.cert_file", "no certificate"),
        (error_with(&issued.key, &issued.key, None).await, "tls.cert_file", "no certificate"),
        (error_with(&issued.certificate, dir.path(), None).await, "tls.key_file", "cannot be read"),
        (error_with(&issued.certificate, &nonsense, None).await, "tls.key_file", "no private key"),
        (
            error_with(&issued.certificate, &other.key, None).await,
            "tls.key_file",
            "is not the key of the certificate",
        ),
        (
            error_with(&issued.certificate, &issued.key, Some(&nonsense)).await,
            "tls.client_ca_file",
            "no certificate",
        ),
    ];
    for (error, key, why) in cases {
        assert!(error.starts_with(key) && error.contains(why), "{error}");
    }
}

/// Waits until `highwater_tls_files_refused` has the expected value.
async fn until_rejected_files(broker: &TestBroker, expected: u32) {
    until("the TLS file reload", || async {
        let (_, text) = http_get(broker.broker.http_addr(), "/metrics").await;
        text.contains(&format!("\nhighwater_tls_files_refused {expected}\n"))
    })
    .await;
}

#[tokio::test(flavor = "multi_thread")]
async fn reload_applies_valid_certificates_to_new_connections_only() {
    let dir = tempfile::tempdir().unwrap();
    let first = TestCa::new(dir.path(), "first");
    let second = TestCa::new(dir.path(), "second");
    let issued = first.issue(dir.path(), "broker", &local());
    let broker = TestBroker::start_with(|config| {
        with_tls(config, &issued, None);
        config.tls.reload_ms = 20;
    })
    .await;
    let connect = async |authority: &TestCa| {
        builder(&broker, "https://").tls_ca_file(&authority.file).connect().await
    };
    let old = connect(&first).await.unwrap();
    soon("creating", old.admin().create_topic(NewTopic::new("orders"))).await.unwrap();
    let producer = old.producer("orders").build();
    let publish = async || {
        let ticket = soon("sending", producer.send(Record::new("x"))).await.unwrap();
        soon("the acknowledgement", ticket).await.unwrap();
    };
    publish().await;
    let series = "highwater_tls_certificate_expires_timestamp_seconds{port=\"clients\"} ";
    let expires = async || {
        let (_, text) = http_get(broker.broker.http_addr(), "/metrics").await;
        text.lines().find_map(|line| line.strip_prefix(series)?.parse::<i64>().ok())
    };
    // By default, test certificates expire on 1 January 4096.
    assert_eq!(expires().await, Some(67_090_118_400));

    // Overwrite the files with a certificate from another CA.
    second.issue(dir.path(), "broker", &local());
    until("the new certificate", || async {
        let client = builder(&broker, "https://").tls_ca_file(&second.file);
        client.connect_timeout(Duration::from_millis(500)).connect().await.is_ok()
    })
    .await;
    connect_error(builder(&broker, "https://").tls_ca_file(&first.file)).await;
    // The existing connection still works, although its client could not reconnect.
    publish().await;

    std::fs::write(&issued.certificate, "no certificate at all").unwrap();
    until_rejected_files(&broker, 1).await;
    connect(&second).await.expect("the last valid certificate is still used");
    // A certificate that does not match the key is rejected too.
    let other = first.issue(dir.path(), "other", &local());
    std::fs::copy(&other.certificate, &issued.certificate).unwrap();
    connect(&second).await.expect("the last valid certificate is still used");
    std::fs::copy(&other.key, &issued.key).unwrap();
    until_rejected_files(&broker, 0).await;
    connect(&first).await.expect("the corrected files are loaded");
    connect_error(builder(&broker, "https://").tls_ca_file(&second.file)).await;
    publish().await;
}
