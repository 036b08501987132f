//! Logging in to the console and out, and what it offers each user.

use std::net::SocketAddr;

use highwater_client::Auth;

use super::*;
use crate::access::{PASSWORD, SecuredBroker};
use crate::web::HttpResponse;

/// A browser that has logged in.
pub(crate) struct Browser {
    cookie: String,
}

const BROWSER: &str = "host: localhost\r\naccept: text/html\r\n";

async fn try_to_log_in(address: SocketAddr, head: &str, form: &str) -> HttpResponse {
    send_request(address, "POST", "/login", &format!("{BROWSER}{head}"), form).await
}

impl Browser {
    pub(crate) async fn log_in(address: SocketAddr, user: &str, password: &str) -> Self {
        let form = format!("user={user}&password={}", password.replace(' ', "+"));
        let response = try_to_log_in(address, "", &form).await;
        let cookie = response.header("set-cookie").unwrap_or_else(|| panic!("{response:?}"));
        Self { cookie: cookie.split(';').next().unwrap().to_owned() }
    }

    async fn send(
        &self,
        address: SocketAddr,
        method: &str,
        path: &str,
        head: &str,
        form: &str,
    ) -> HttpResponse {
        let head = format!("{BROWSER}cookie: other=é; {}\r\n{head}", self.cookie);
        send_request(address, method, path, &head, form).await
    }

    pub(crate) async fn get(&self, address: SocketAddr, path: &str) -> HttpResponse {
        self.send(address, "GET", path, "", "").await
    }

    pub(crate) async fn post(&self, address: SocketAddr, path: &str, form: &str) -> HttpResponse {
        self.send(address, "POST", path, "origin: http://localhost\r\n", form).await
    }

    pub(crate) async fn is_logged_out(&self, address: SocketAddr) -> bool {
        self.get(address, "/topics").await.header("location") == Some("/login?next=%2Ftopics")
    }
}

async fn start() -> (SecuredBroker, SocketAddr) {
    let secured = SecuredBroker::start().await;
    let address = secured.broker.broker.web_addr().unwrap();
    until("sessions", || async {
        send_request(address, "GET", "/login", BROWSER, "").await.code == 200
    })
    .await;
    (secured, address)
}

#[tokio::test(flavor = "multi_thread")]
async fn browser_is_sent_to_the_login_page_and_back() {
    let (secured, address) = start().await;
    let program = send_request(address, "GET", "/topics", "host: localhost\r\n", "").await;
    assert!(program.code == 401 && program.header("www-authenticate").is_some(), "{program:?}");
    let browser = send_request(address, "GET", "/topics?q=a", BROWSER, "").await;
    assert_eq!(browser.header("location"), Some("/login?next=%2Ftopics%3Fq%3Da"));
    for auth in [Auth::Observe, Auth::On] {
        secured.local.admin().set_auth(auth).await.unwrap();
        let wrong = try_to_log_in(address, "", "user=ada&password=not-hers&next=/nodes").await;
        assert_eq!(
            (wrong.code, wrong.header("set-cookie"), wrong.header("www-authenticate")),
            (401, None, None)
        );
        assert!(
            wrong.body.contains(r#"value="ada""#) && !wrong.body.contains("not-hers"),
            "{wrong:?}"
        );
    }
    let key = secured.local.admin().create_key("ada", None).await.unwrap().key;
    let proxy = "x-forwarded-prefix: /hw\r\nx-forwarded-proto: https\r\n";
    for (next, location) in [("/nodes", "/hw/nodes"), ("//example.org", "/hw/")] {
        let response = try_to_log_in(address, proxy, &format!("password={key}&next={next}")).await;
        assert_eq!(response.header("location"), Some(location));
        let cookie = response.header("set-cookie").unwrap();
        assert!(
            cookie.ends_with("; Path=/hw/; Max-Age=43200; HttpOnly; SameSite=Lax; Secure"),
            "{cookie}"
        );
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn session_changes_nothing_for_another_site_and_is_no_credential_for_the_api() {
    let (secured, address) = start().await;
    secured.user("bob", &["admin topic *"]).await;
    let bob = Browser::log_in(address, "bob", PASSWORD).await;
    for head in [
        "",
        "origin: http://localhost:8080\r\n",
        "origin: null\r\n",
        "sec-fetch-site: same-site\r\n",
    ] {
        let response = bob.send(address, "POST", "/topics", head, "name=foreign").await;
        assert_eq!(response.code, 403, "{head}");
    }
    let foreign =
        try_to_log_in(address, "origin: https://example.org\r\n", "user=bob&password=x").await;
    assert_eq!(foreign.code, 403);
    assert_eq!(bob.post(address, "/topics", "name=own").await.code, 303);
    let page = bob.get(address, "/topics").await.body;
    assert!(text(&page).contains("bob Log out") && !page.contains("foreign"), "{page}");
    assert_eq!(bob.get(address, "/v1/topics/own/events").await.code, 401);
}

#[tokio::test(flavor = "multi_thread")]
async fn session_ends_with_a_logout_and_with_its_credential() {
    let (secured, address) = start().await;
    let admin = secured.local.admin();
    secured.user("bob", &["consume topic *"]).await;
    admin.create_topic(NewTopic::new("orders")).await.unwrap();
    let key = admin.create_key("bob", None).await.unwrap();
    let mut browsers = Vec::new();
    for secret in [PASSWORD, PASSWORD, &key.key] {
        browsers.push(Browser::log_in(address, "bob", secret).await);
    }
    let assert_ended = async |count: usize| {
        for (index, browser) in browsers.iter().enumerate() {
            assert_eq!(browser.is_logged_out(address).await, index < count, "{index} of {count}");
        }
    };
    assert_ended(0).await;
    let cookie = format!("cookie: {}\r\n", browsers[0].cookie);
    let mut live = crate::web::open_stream(address, "/topics/orders/live", &cookie).await;
    let response = browsers[0].post(address, "/logout", "").await;
    assert!(response.header("set-cookie").unwrap().contains("Max-Age=0"), "{response:?}");
    assert_ended(1).await;
    let late = browsers[0].post(address, "/topics", "name=late").await;
    assert_eq!(late.header("location"), Some("/login?unsent=true"));
    soon("the live view's end", tokio::io::copy(&mut live.lines, &mut tokio::io::sink()))
        .await
        .unwrap();
    admin.set_password("bob", "another password").await.unwrap();
    assert_ended(2).await;
    admin.revoke_key("bob", &key.id).await.unwrap();
    assert_ended(3).await;
}

/// The oracle is the broker's own authorization: a link or form is shown if and only if its
/// request is not denied.
#[tokio::test(flavor = "multi_thread")]
async fn users_are_offered_exactly_what_they_may_use() {
    let (secured, address) = start().await;
    secured.local.admin().create_topic(NewTopic::new("orders")).await.unwrap();
    let permissions: [&[&str]; 6] = [
        &["see topic orders"],
        &["publish topic orders"],
        &["consume topic orders", "see cluster"],
        &["admin topic orders"],
        &["admin topic other", "see topic *"],
        &["admin cluster", "see topic *"],
    ];
    for (number, permissions) in permissions.into_iter().enumerate() {
        let name = format!("user-{number}");
        secured.user(&name, permissions).await;
        let user = Browser::log_in(address, &name, PASSWORD).await;
        let navigation = user.get(address, "/topics").await.body;
        for path in ["/", "/nodes", "/quotas", "/users"] {
            let is_offered = navigation.contains(&format!(r#"href="{path}""#));
            assert_eq!(
                is_offered,
                user.get(address, path).await.code == 200,
                "{path}: {permissions:?}"
            );
        }
        let stale_trim = format!(
            "offsets=0:0&confirmed={}",
            secured.local.admin().get_topic("orders").await.unwrap().id
        );
        for (tab, action, form) in [
            ("/settings", "/settings", "segment.ms=1d"),
            ("/partitions", "/partitions", "partitions=2"),
            ("/partitions", "/replication", "replication_factor=1"),
            ("/partitions", "/trim", &stale_trim),
        ] {
            let (page, action) = (
                user.get(address, &format!("/topics/orders{tab}")).await,
                format!("/topics/orders{action}"),
            );
            let is_offered = page.body.contains(&format!(r#"action="{action}""#));
            assert_eq!(
                is_offered,
                user.post(address, &action, form).await.code != 403,
                "{action}: {permissions:?}"
            );
        }
    }
}
