//! Authentication with tokens from an OIDC identity provider.

mod groups;

use std::collections::BTreeMap;
use std::sync::Arc;

use base64::Engine;
use base64::prelude::BASE64_URL_SAFE_NO_PAD;
use futures::StreamExt;
use highwater_broker::config::Config;
use highwater_client::{Auth, Client, NewTopic, Quota, Start, reason};
use highwater_transport::http1::crypto_provider;
use parking_lot::Mutex;
use ring::rand::SystemRandom;
use ring::signature::{Ed25519KeyPair, KeyPair};
use serde_json::json;
use tempfile::TempDir;
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::{TcpListener, TcpStream};
use tokio_rustls::TlsAcceptor;
use tokio_rustls::rustls::ServerConfig;
use tokio_rustls::rustls::pki_types::pem::PemObject;
use tokio_rustls::rustls::pki_types::{CertificateDer, PrivateKeyDer};
use tonic::Code;

use crate::access::{PASSWORD, SecuredBroker};
use crate::certs::{TestCa, local};
use crate::cluster_suite::processes::Process;
use crate::harness::*;
use crate::kafka::KafkaConnection;
use crate::kafka::sasl::{Failure, Sasl};

/// An expiry time in the year 2100.
const FAR_FUTURE: i64 = 4_102_444_800;

/// The status code, extra headers and body for each path.
type Pages = BTreeMap<String, (u16, String, String)>;

/// A local identity provider that signs tokens and publishes its key over HTTPS.
pub(crate) struct Provider {
    issuer: String,
    authority: TestCa,
    pair: Ed25519KeyPair,
    pages: Arc<Mutex<Pages>>,
    /// The request line and headers of each request received.
    received: Arc<Mutex<Vec<String>>>,
    dir: TempDir,
}

fn text(bytes: impl AsRef<[u8]>) -> String {
    BASE64_URL_SAFE_NO_PAD.encode(bytes)
}

impl Provider {
    pub(crate) async fn start() -> Self {
        let dir = tempfile::tempdir().unwrap();
        let authority = TestCa::new(dir.path(), "authority");
        let issued = authority.issue(dir.path(), "provider", &local());
        let read = |path| std::fs::read(path).unwrap();
        let chain = vec![CertificateDer::from_pem_slice(&read(&issued.certificate)).unwrap()];
        let key = PrivateKeyDer::from_pem_slice(&read(&issued.key)).unwrap();
        let config = ServerConfig::builder_with_provider(crypto_provider())
            .with_safe_default_protocol_versions()
            .unwrap();
        let config = config.with_no_client_auth().with_single_cert(chain, key).unwrap();
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let issuer = format!("https://{}", listener.local_addr().unwrap());
        let document = Ed25519KeyPair::generate_pkcs8(&SystemRandom::new()).unwrap();
        let pair = Ed25519KeyPair::from_pkcs8(document.as_ref()).unwrap();
        let key =
            json!({"kty": "OKP", "crv": "Ed25519", "kid": "one", "x": text(pair.public_key())});
        std::fs::write(dir.path().join("jwks.json"), json!({ "keys": [key] }).to_string()).unwrap();
        let description = json!({"issuer": issuer, "jwks_uri": format!("{issuer}/keys")});
        let page = |body: serde_json::Value| (200, String::new(), body.to_string());
        let pages = BTreeMap::from([
            ("/.well-known/openid-configuration".to_owned(), page(description)),
            ("/keys".to_owned(), page(json!({ "keys": [key] }))),
        ]);
        let (pages, received) = (Arc::new(Mutex::new(pages)), Arc::default());
        let acceptor = TlsAcceptor::from(Arc::new(config));
        let serving = serve(listener, acceptor, Arc::clone(&pages), Arc::clone(&received));
        tokio::runtime::Handle::current().spawn(serving);
        Self { issuer, authority, pair, pages, received, dir }
    }

    /// Starts a broker that accepts this provider's tokens.
    async fn secured(&self) -> SecuredBroker {
        self.secured_with(|_| {}).await
    }

    async fn secured_with(&self, change: impl FnOnce(&mut Config)) -> SecuredBroker {
        SecuredBroker::start_with(|config| {
            self.configure(config);
            change(config);
        })
        .await
    }

    fn configure(&self, config: &mut Config) {
        config.auth.oidc.issuer = Some(self.issuer.clone());
        config.auth.oidc.audience = Some("highwater".to_owned());
        config.auth.oidc.ca_file = Some(self.authority.file.clone());
    }

    /// Makes a node read the groups of [`Self::member_token`]. The keys are in a file, so that the
    /// node has them as soon as it starts.
    pub(crate) fn configure_groups(&self, config: &mut Config) {
        self.configure(config);
        config.auth.oidc.jwks_file = Some(self.dir.path().join("jwks.json"));
        config.oidc.groups_claim = Some("realm_access.roles".to_owned());
    }

    /// Signs a long-lived token for a member of `groups`.
    pub(crate) fn member_token(&self, user: &str, groups: &[&str]) -> String {
        let claims = json!({
            "iss": self.issuer, "aud": "highwater", "sub": user, "exp": FAR_FUTURE,
            "realm_access": {"roles": groups},
        });
        self.sign("one", &claims)
    }

    /// Signs a token for `user` that expires `seconds` from now, which may be negative.
    fn token(&self, user: &str, seconds: i64) -> String {
        let now = std::time::UNIX_EPOCH.elapsed().unwrap().as_secs().cast_signed();
        let claims =
            json!({"iss": self.issuer, "aud": "highwater", "sub": user, "exp": now + seconds});
        self.sign("one", &claims)
    }

    /// Signs a long-lived token for "shop" with the key id `kid`.
    fn token_of_key(&self, kid: &str) -> String {
        let claims =
            json!({"iss": self.issuer, "aud": "highwater", "sub": "shop", "exp": FAR_FUTURE});
        self.sign(kid, &claims)
    }

    fn key_set(&self, kids: &[&str]) -> String {
        let x = text(self.pair.public_key());
        let key = |kid| json!({"kty": "OKP", "crv": "Ed25519", "kid": kid, "x": x});
        json!({ "keys": kids.iter().map(key).collect::<Vec<_>>() }).to_string()
    }

    fn publish(&self, kids: &[&str]) {
        self.pages.lock().insert("/keys".to_owned(), (200, String::new(), self.key_set(kids)));
    }

    fn fail(&self) {
        self.pages.lock().insert("/keys".to_owned(), (503, String::new(), String::new()));
    }

    fn key_requests(&self) -> Vec<String> {
        self.received.lock().iter().filter(|head| head.starts_with("GET /keys ")).cloned().collect()
    }

    fn sign(&self, kid: &str, claims: &serde_json::Value) -> String {
        let header = json!({"alg": "EdDSA", "kid": kid});
        let signed = format!("{}.{}", text(header.to_string()), text(claims.to_string()));
        format!("{signed}.{}", text(self.pair.sign(signed.as_bytes())))
    }
}

async fn serve(
    listener: TcpListener,
    acceptor: TlsAcceptor,
    pages: Arc<Mutex<Pages>>,
    received: Arc<Mutex<Vec<String>>>,
) {
    loop {
        let (stream, _) = listener.accept().await.unwrap();
        let Ok(mut stream) = acceptor.accept(stream).await else { continue };
        let mut head = [0; 4_096];
        let length = stream.read(&mut head).await.unwrap_or_default();
        let head = String::from_utf8_lossy(&head[..length]).into_owned();
        let path = head.split(' ').nth(1).unwrap_or_default().to_owned();
        let page = pages.lock().get(&path).cloned();
        received.lock().push(head);
        let (code, more, body) = page.unwrap_or((404, String::new(), String::new()));
        let length = body.len();
        let response = format!("HTTP/1.1 {code} -\r\n{more}content-length: {length}\r\n\r\n{body}");
        let _ = stream.write_all(response.as_bytes()).await;
        let _ = stream.shutdown().await;
    }
}

/// Pulsar CVE-2023-31007: a session ends when its token expires.
#[tokio::test(flavor = "multi_thread")]
async fn token_authenticates_over_grpc_and_kafka_until_it_expires() {
    let provider = Provider::start().await;
    let secured = provider.secured().await;
    let admin = secured.local.admin();
    admin.create_topic(NewTopic::new("orders")).await.unwrap();
    for permission in ["publish topic orders", "consume topic orders"] {
        admin.grant("shop", &permission.parse().unwrap()).await.unwrap();
    }
    let connect = async |token: &str| {
        Client::builder().servers(secured.servers()).api_key(token).connect().await
    };
    let long_lived = provider.token("shop", 3_600);
    until("the provider's keys", || async { connect(&long_lived).await.is_ok() }).await;
    let shop = connect(&long_lived).await.unwrap();
    assert_eq!(shop.admin().auth().await.unwrap().1, "User:shop");
    shop.producer("orders").build().send("one").await.unwrap().await.unwrap();
    let mut conn = KafkaConnection::connect_to(&secured.broker).await;
    let (code, _, lasts_ms) = conn.log_in_with_token(&long_lived).await;
    assert_eq!(code, 0);
    assert!((3_000_000..=3_700_000).contains(&lasts_ms), "{lasts_ms}");
    assert_eq!(conn.produce("orders", -1, batch(&["two"])).await, (0, 1));
    let (code, why, _) = conn.log_in_with_token(&provider.token("ada", 3_600)).await;
    assert!(
        code != 0 && why.contains("User:shop"),
        "a connection cannot change its user: {code} {why}"
    );

    // With the allowed clock skew of a minute, this token is valid for a few more seconds.
    let short = connect(&provider.token("shop", -54)).await.unwrap();
    let mut events = short.consumer("orders").start(Start::Earliest).subscribe().await.unwrap();
    for _ in 0..2 {
        soon("an event", events.next()).await.unwrap().unwrap();
    }
    let ended = soon("the stream closing after the token's expiry", events.next())
        .await
        .unwrap()
        .unwrap_err();
    assert_eq!(ended.reason(), reason::NOT_AUTHENTICATED, "{ended}");
    for wrong in [provider.token("shop", -70), format!("{long_lived}x"), "a.b.c".to_owned()] {
        let refused = connect(&wrong).await.unwrap_err();
        assert_eq!(refused.reason(), reason::NOT_AUTHENTICATED, "{refused}");
    }
}

/// Kafka CVE-2025-27817: a provider cannot redirect the broker to another URL.
#[tokio::test(flavor = "multi_thread")]
async fn redirect_is_not_followed() {
    let provider = Provider::start().await;
    let elsewhere = format!("location: {}/keys\r\n", provider.issuer);
    let first = "/.well-known/openid-configuration";
    provider.pages.lock().insert(first.to_owned(), (302, elsewhere, String::new()));
    let secured = provider.secured().await;
    until("two requests", || async { provider.received.lock().len() >= 2 }).await;
    assert!(provider.received.lock().iter().all(|head| head.starts_with(&format!("GET {first} "))));
    let token = provider.token("shop", 3_600);
    let refused = Client::builder().servers(secured.servers()).api_key(token).connect().await;
    assert!(refused.unwrap_err().to_string().contains("not known yet"));
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Outcome {
    Accepted,
    Rejected,
    Retriable,
}

/// Presents a token over gRPC, HTTP and Kafka. Asserts that all have the same outcome, and returns
/// it.
async fn authenticate_with(secured: &SecuredBroker, token: &str) -> Outcome {
    let grpc = async {
        let mut request = tonic::Request::new(highwater_proto::v1::GetClusterRequest::default());
        let authorization = format!("Bearer {token}").parse().unwrap();
        request.metadata_mut().insert("authorization", authorization);
        match secured.broker.clients().cluster().get_cluster(request).await {
            Ok(_) => Outcome::Accepted,
            Err(status) if status.code() == Code::Unauthenticated => Outcome::Rejected,
            Err(status) if status.code() == Code::Unavailable => Outcome::Retriable,
            Err(status) => panic!("{status}"),
        }
    };
    let http = async {
        let address = secured.broker.broker.web_addr().unwrap();
        let head = format!("host: localhost\r\nauthorization: Bearer {token}\r\n");
        match crate::web::send_request(address, "GET", "/topics", &head, "").await.code {
            200 => Outcome::Accepted,
            401 => Outcome::Rejected,
            503 => Outcome::Retriable,
            code => panic!("status {code}"),
        }
    };
    let kafka = async |handshake_version| {
        let mut sasl = Sasl::start(&secured.broker, "OAUTHBEARER", handshake_version).await;
        match sasl.exchange(&format!("n,,\u{1}auth=Bearer {token}\u{1}\u{1}")).await.as_deref() {
            Ok("") => Outcome::Accepted,
            Ok(r#"{"status":"invalid_token"}"#) | Err(Failure::Rejected(_)) => Outcome::Rejected,
            Err(Failure::Closed) => Outcome::Retriable,
            Ok(other) => panic!("{other}"),
        }
    };
    let (grpc, http, raw, framed) = tokio::join!(grpc, http, kafka(0), kafka(1));
    assert_eq!([http, raw, framed], [grpc; 3]);
    grpc
}

#[tokio::test(flavor = "multi_thread")]
async fn outage_is_retriable_and_known_keys_keep_working() {
    let provider = Provider::start().await;
    provider.fail();
    let secured = provider.secured().await;
    let token = provider.token_of_key("one");
    assert_eq!(authenticate_with(&secured, &token).await, Outcome::Retriable);
    assert_eq!(authenticate_with(&secured, "a.b.c").await, Outcome::Rejected);
    provider.publish(&["one"]);
    assert_eq!(authenticate_with(&secured, &token).await, Outcome::Accepted);

    provider.fail();
    assert_eq!(
        authenticate_with(&secured, &provider.token_of_key("two")).await,
        Outcome::Retriable
    );
    assert_eq!(
        authenticate_with(&secured, &provider.token("billing", 600)).await,
        Outcome::Accepted
    );
    secured.local.admin().set_auth(Auth::Observe).await.unwrap();
    assert_eq!(authenticate_with(&secured, &provider.token_of_key("two")).await, Outcome::Accepted);
}

#[tokio::test(flavor = "multi_thread")]
async fn new_key_works_at_the_first_login_and_a_withdrawn_one_stops_working() {
    let provider = Provider::start().await;
    let secured = provider.secured().await;
    let (old, new) = (provider.token_of_key("one"), provider.token_of_key("two"));
    assert_eq!(authenticate_with(&secured, &old).await, Outcome::Accepted);
    provider.publish(&["two"]);
    assert_eq!(authenticate_with(&secured, &new).await, Outcome::Accepted);
    assert_eq!(authenticate_with(&secured, &old).await, Outcome::Rejected);
}

#[tokio::test(flavor = "multi_thread")]
async fn logins_with_unknown_keys_share_a_refresh() {
    let provider = Provider::start().await;
    let secured = provider.secured().await;
    let tokens: Vec<String> = (0..25).map(|kid| provider.token_of_key(&kid.to_string())).collect();
    let outcomes =
        futures::future::join_all(tokens.iter().map(|token| authenticate_with(&secured, token)))
            .await;
    assert_eq!(outcomes, [Outcome::Rejected; 25]);
    let requests = provider.key_requests().len();
    assert!(requests < 10, "{requests} requests for 100 logins");
}

#[tokio::test(flavor = "multi_thread")]
async fn key_requests_send_the_current_bearer_token_as_kubernetes_requires() {
    let provider = Provider::start().await;
    let token_file = provider.dir.path().join("token");
    std::fs::write(&token_file, "first\n").unwrap();
    let secured =
        provider.secured_with(|config| config.oidc.token_file = Some(token_file.clone())).await;
    assert_eq!(authenticate_with(&secured, &provider.token_of_key("one")).await, Outcome::Accepted);
    let first = provider.key_requests().remove(0);
    for text in ["Bearer first\r\n", "application/jwk-set+json", "user-agent: highwater/"] {
        assert!(first.contains(text), "{first}");
    }
    let rotated = provider.dir.path().join("rotated");
    std::fs::write(&rotated, "second").unwrap();
    std::fs::rename(rotated, token_file).unwrap();
    assert_eq!(authenticate_with(&secured, &provider.token_of_key("two")).await, Outcome::Rejected);
    assert!(provider.key_requests().pop().unwrap().contains("Bearer second\r\n"));
}

#[tokio::test(flavor = "multi_thread")]
async fn keys_are_fetched_through_the_proxy_in_https_proxy() {
    let provider = Provider::start().await;
    let proxy = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let settings = [
        format!("--set=auth.oidc.issuer={}", provider.issuer),
        format!("--set=auth.oidc.ca_file={}", provider.authority.file.display()),
        "--set=auth.oidc.audience=highwater".to_owned(),
        "--kafka-listen=off".to_owned(),
        "--web-listen=off".to_owned(),
    ];
    let mut node = Process::prepare(provider.dir.path().join("data"), "127.0.0.1:0", &settings);
    let url = format!("http://{}", proxy.local_addr().unwrap());
    node.variables = vec![("https_proxy", url.into()), ("no_proxy", ".example".into())];
    node.run();
    let target = provider.issuer.strip_prefix("https://").unwrap();
    // The discovery document, then the keys.
    for _ in 0..2 {
        let (mut client, _) = soon("a connection to the proxy", proxy.accept()).await.unwrap();
        let mut head = String::new();
        while !head.ends_with("\r\n\r\n") {
            head.push(client.read_u8().await.unwrap().into());
        }
        assert!(head.starts_with(&format!("CONNECT {target} HTTP/1.1\r\n")), "{head}");
        client.write_all(b"HTTP/1.1 200 Connection established\r\n\r\n").await.unwrap();
        let mut server = TcpStream::connect(target).await.unwrap();
        // Either side may reset the connection once it has what it needs.
        let _ = tokio::io::copy_bidirectional(&mut client, &mut server).await;
    }
    assert_eq!(provider.key_requests().len(), 1);
}

#[tokio::test(flavor = "multi_thread")]
async fn key_file_serves_any_issuer_and_large_tokens_work_on_every_protocol() {
    let provider = Provider::start().await;
    let jwks_file = provider.dir.path().join("keys.json");
    std::fs::write(&jwks_file, provider.key_set(&["one"])).unwrap();
    let secured = SecuredBroker::start_with(|config| {
        config.auth.oidc.issuer = Some("http://id.example".to_owned());
        config.auth.oidc.audience = Some("app".to_owned());
        config.auth.oidc.jwks_file = Some(jwks_file);
        config.oidc.audience_claim = "client_id".to_owned();
    })
    .await;
    let token = |client_id: &str, bytes: usize| {
        let claims = json!({
            "iss": "http://id.example", "client_id": client_id, "sub": "shop", "exp": FAR_FUTURE,
            "groups": "g".repeat(bytes),
        });
        provider.sign("one", &claims)
    };
    assert_eq!(authenticate_with(&secured, &token("app", 24_000)).await, Outcome::Accepted);
    assert_eq!(authenticate_with(&secured, &token("app", 25_000)).await, Outcome::Rejected);
    let (_, why, _) = KafkaConnection::connect_to(&secured.broker)
        .await
        .log_in_with_token(&token("other", 0))
        .await;
    assert!(why.contains(r#"'client_id' is "other"; expected "app""#), "{why}");
}

#[tokio::test(flavor = "multi_thread")]
async fn service_account_is_a_user_like_any_other_but_has_no_password() {
    const NAME: &str = "system:serviceaccount:shop:billing";
    let provider = Provider::start().await;
    let secured = provider.secured().await;
    let admin = secured.local.admin();
    admin.create_topic(NewTopic::new("orders")).await.unwrap();
    admin.add_user(NAME, None, &["publish topic orders".parse().unwrap()]).await.unwrap();
    let mut quota = Quota::new(NAME);
    quota.requests_per_s = Some(1_000);
    admin.set_quota(&quota).await.unwrap();
    assert_eq!(admin.quotas().await.unwrap(), [quota]);
    assert!(admin.users().await.unwrap().iter().any(|user| user.name == NAME));
    let error = admin.set_password(NAME, PASSWORD).await.unwrap_err();
    assert!(error.to_string().contains("Basic"), "{error}");

    let token = provider.token(NAME, 600);
    let pod = Client::builder().servers(secured.servers()).api_key(token).connect().await.unwrap();
    assert_eq!(pod.admin().auth().await.unwrap().1, format!("User:{NAME}"));
    pod.producer("orders").build().send("one").await.unwrap().await.unwrap();
    let error = pod.admin().delete_topic("orders").await.unwrap_err();
    assert_eq!(error.reason(), reason::NOT_ALLOWED, "{error}");
    for reserved in ["local", "anonymous", "ANONYMOUS", "*", "User:ada"] {
        assert_eq!(
            authenticate_with(&secured, &provider.token(reserved, 600)).await,
            Outcome::Rejected
        );
    }
}
