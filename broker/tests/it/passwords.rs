//! Throttling of failed password attempts on every protocol.

use std::time::Duration;

use base64::Engine;
use base64::prelude::BASE64_STANDARD;
use futures::future::join_all;
use highwater_broker::env::{Clock, SystemClock};
use highwater_proto::v1;
use tonic::Code;

use crate::access::{PASSWORD, SecuredBroker};
use crate::kafka::sasl::{Failure, Sasl};

const PROTOCOLS: [&str; 5] = ["gRPC", "HTTP", "PLAIN", "SCRAM-SHA-256", "SCRAM-SHA-512"];

/// Returns whether a password is accepted on a new connection. A retriable error fails the test.
async fn is_accepted(
    secured: &SecuredBroker,
    protocol: &'static str,
    user: &str,
    password: &str,
) -> bool {
    let basic = format!("Basic {}", BASE64_STANDARD.encode(format!("{user}:{password}")));
    match protocol {
        "gRPC" => {
            let mut request = tonic::Request::new(v1::GetClusterRequest::default());
            request.metadata_mut().insert("authorization", basic.parse().unwrap());
            let response = secured.broker.clients().cluster().get_cluster(request).await;
            response.inspect_err(|status| assert_eq!(status.code(), Code::Unauthenticated)).is_ok()
        }
        "HTTP" => {
            let address = secured.broker.broker.web_addr().unwrap();
            let head = format!("host: localhost\r\nauthorization: {basic}\r\n");
            let status = crate::web::send_request(address, "GET", "/topics", &head, "").await.code;
            assert!([200, 401].contains(&status), "{status}");
            status == 200
        }
        mechanism => {
            let mut sasl = Sasl::start(&secured.broker, mechanism, 1).await;
            let login = sasl.log_in(user, password).await;
            assert_ne!(login, Err(Failure::Closed));
            login.is_ok()
        }
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn parallel_guesses_are_slowed_down_on_every_protocol() {
    let secured = &SecuredBroker::start().await;
    let guess_at = async |protocol: &'static str| {
        secured.user(protocol, &[]).await;
        let guesses: Vec<String> = (0..12).map(|n| format!("guess number {n}")).collect();
        let clock = SystemClock::new();
        let guesses = guesses.iter().map(|guess| is_accepted(secured, protocol, protocol, guess));
        assert_eq!(join_all(guesses).await, [false; 12]);
        // The throttle allows a burst of five attempts, then two per second. A slow machine only
        // takes longer.
        assert!(clock.monotonic() >= Duration::from_millis(3_500), "{protocol}");
        assert!(is_accepted(secured, protocol, protocol, PASSWORD).await, "{protocol}");
    };
    join_all(PROTOCOLS.map(&guess_at)).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn repeated_wrong_password_counts_as_one_attempt() {
    let secured = SecuredBroker::start().await;
    for protocol in ["gRPC", "HTTP", "PLAIN"] {
        // If each repetition counted as a new guess, most would time out in the throttle's queue.
        let repeats = (0..60).map(|_| is_accepted(&secured, protocol, "ada", protocol));
        assert_eq!(join_all(repeats).await, [false; 60]);
        assert!(is_accepted(&secured, protocol, "ada", PASSWORD).await, "{protocol}");
    }
}
