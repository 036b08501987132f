//! Cross-origin access to the HTTP API.

use super::*;

const SHOP: &str = "https://shop.example.org";
const ALLOW_ORIGIN: &str = "access-control-allow-origin";

fn sent_by(origin: &str) -> String {
    format!("origin: {origin}\r\nsec-fetch-site: cross-site\r\n")
}

fn preflight_of(origin: &str) -> String {
    let asks = "access-control-request-method: POST\r\naccess-control-request-headers: ce-id\r\n";
    sent_by(origin) + asks
}

#[tokio::test(flavor = "multi_thread")]
async fn listed_origin_may_call_the_api_but_not_the_console() {
    let site = WebBroker::start_with(|config| config.web_options.origins = vec![SHOP.into()]).await;
    site.broker.clients().create_topic("orders", 1).await;
    let preflight = site.send_request("OPTIONS", EVENTS, &preflight_of(SHOP), "").await;
    assert_eq!((preflight.code, preflight.header(ALLOW_ORIGIN)), (204, Some(SHOP)));
    assert_eq!(preflight.header("access-control-allow-headers"), Some("ce-id"));
    for (path, code) in [(EVENTS, 201), ("/v1/topics/missing/events", 404)] {
        let response = site.send_request("POST", path, &sent_by(SHOP), "x").await;
        assert_eq!((response.code, response.header(ALLOW_ORIGIN)), (code, Some(SHOP)));
    }

    let other = "https://shop.example.org:8443";
    for (method, path, head, code) in [
        ("OPTIONS", EVENTS, preflight_of(other), 403),
        ("POST", EVENTS, sent_by(other), 403),
        ("DELETE", "/v1/topics/orders", sent_by(other), 403),
        ("GET", "/v1/topics", sent_by(other), 200),
        ("OPTIONS", "/topics", preflight_of(SHOP), 405),
        ("POST", "/topics", sent_by(SHOP), 403),
        ("GET", "/topics", sent_by(SHOP), 200),
    ] {
        let response = site.send_request(method, path, &head, "").await;
        assert_eq!((response.code, response.header(ALLOW_ORIGIN)), (code, None), "{method} {path}");
    }
}
