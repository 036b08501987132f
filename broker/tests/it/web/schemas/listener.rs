//! The registry's listener: media types, browser guards, credentials, and several nodes.

use highwater_testing::Cluster;

use super::*;
use crate::access::{PASSWORD, SecuredBroker};

#[tokio::test(flavor = "multi_thread")]
async fn media_types_are_negotiated_and_saved_files_are_accepted() {
    let (_broker, registry) = Registry::start().await;
    let id = registry.register("orders", &order("int")).await;
    let post = async |head: &str, body: &[u8]| {
        let head = format!("host: localhost\r\n{head}");
        send_bytes(registry.address, "POST", ORDERS, &head, body).await
    };
    let saved = format!("\u{feff}{}\r\n", order("int"));
    let utf16: Vec<u8> = saved.encode_utf16().flat_map(u16::to_le_bytes).collect();
    for body in [saved.as_bytes(), &utf16] {
        let response = post("accept: application/json\r\n", body).await;
        assert_eq!(response.header("content-type"), Some("application/json"));
        assert_eq!(response.json()["id"], id);
    }
    assert_eq!(error(&post("accept: text/html\r\n", b"{}").await).0, 406);
    assert_eq!(error(&post("content-type: text/plain\r\n", b"{}").await).0, 415);
    assert_eq!(error(&post("", br#"{"schema": "#).await).0, 400);
}

#[tokio::test(flavor = "multi_thread")]
async fn unknown_hosts_and_cross_site_changes_are_rejected() {
    let broker = TestBroker::start_with(|config| {
        listen(config);
        config.web.hosts = vec!["registry.example.org".into()];
        config.web_options.origins = vec!["*".into()];
    })
    .await;
    let address = broker.broker.schema_registry_addr().unwrap();
    for (host, expected) in
        [("registry.example.org", 200), ("192.0.2.1:8081", 200), ("other.example.org", 421)]
    {
        let response = send_request(address, "GET", "/", &format!("host: {host}\r\n"), "").await;
        assert_eq!(response.code, expected, "{host}");
    }
    let head = "host: localhost\r\norigin: https://other.example.org\r\n";
    let response = send_request(address, "POST", ORDERS, head, &order("int").to_string()).await;
    assert_eq!(error(&response).0, 403);
    let (_, metrics) = http_get(broker.broker.http_addr(), "/metrics").await;
    assert!(metrics.contains(r#"method="http/schemas/write",code="PERMISSION_DENIED"} 1"#));
}

#[tokio::test(flavor = "multi_thread")]
async fn passwords_and_keys_authenticate_and_permissions_apply() {
    let secured = SecuredBroker::start_with(listen).await;
    secured.user("shop", &["publish subject orders"]).await;
    let key = secured.local.admin().create_key("ada", None).await.unwrap().key;
    let anonymous = Registry::at(secured.broker.broker.schema_registry_addr().unwrap());
    let presenting = |credentials: String| Registry {
        address: anonymous.address,
        head: format!("{}authorization: {credentials}\r\n", anonymous.head),
    };
    let basic = |text: String| presenting(format!("Basic {}", BASE64_STANDARD.encode(text)));
    let (ada, shop) = (presenting(format!("Bearer {key}")), basic(format!("shop:{PASSWORD}")));

    let secret = ada.register("salaries", &order("long")).await;
    shop.register("orders", &order("int")).await;
    assert_eq!(shop.get("/subjects").await, json!(["orders"]));
    assert_eq!(shop.code("GET", &format!("/schemas/ids/{secret}")).await, 40301);
    assert_eq!(shop.code("DELETE", "/subjects/orders").await, 40301);
    assert_eq!(basic("shop:wrong".into()).code("GET", "/subjects").await, 401);
    for path in ["/subjects", "/schemas/types", "/schemas/ids/1", "/config", "/v1/metadata/id"] {
        let response = anonymous.send("GET", path, &Value::Null).await;
        assert_eq!(error(&response).0, 401, "{path}");
        assert!(response.header("www-authenticate").is_some());
    }
    assert_eq!(anonymous.get("/").await, json!({}));
}

#[tokio::test(flavor = "multi_thread")]
async fn every_node_resolves_an_id_at_once_and_after_a_crash() {
    let cluster = Cluster::start(3).await;
    let nodes = [0, 1, 2].map(|index| {
        let url = cluster.schema_registry_url_of(index);
        Registry::at(url.strip_prefix("http://").unwrap().parse().unwrap())
    });
    for (index, field_type) in ["int", "long", "double"].into_iter().enumerate() {
        let id = nodes[index].register("orders", &order(field_type)).await;
        for node in &nodes {
            let found = node.get(&format!("/schemas/ids/{id}")).await;
            assert_eq!(found["schema"], order(field_type)["schema"]);
        }
    }
    for index in 0..3 {
        cluster.kill(index).await;
        let subject = format!("while-{index}-is-down");
        let id = nodes[(index + 1) % 3].register(&subject, &order("string")).await;
        cluster.start_node(index).await;
        assert_eq!(nodes[index].get(&format!("/subjects/{subject}/versions/1")).await["id"], id);
    }
}
