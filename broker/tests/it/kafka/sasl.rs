//! SASL logins after both versions of SaslHandshake.

use std::num::NonZeroU32;

use base64::Engine;
use base64::prelude::BASE64_STANDARD;
use highwater_client::NewTopic;
use ring::{digest, hmac, pbkdf2};

use super::*;
use crate::access::{PASSWORD, SecuredBroker};

pub(crate) const PASSWORD_MECHANISMS: [&str; 3] = ["PLAIN", "SCRAM-SHA-256", "SCRAM-SHA-512"];

/// The ways in which a login can fail.
#[derive(Debug, PartialEq, Eq)]
pub(crate) enum Failure {
    /// The broker returned SASL_AUTHENTICATION_FAILED with this message.
    Rejected(String),
    /// The broker closed the connection without a response.
    Closed,
}

/// A connection that has completed the SASL handshake.
pub(crate) struct Sasl {
    pub(crate) conn: KafkaConnection,
    mechanism: &'static str,
    handshake_version: i16,
}

fn handshake(mechanism: &str) -> RequestKind {
    RequestKind::SaslHandshake(SaslHandshakeRequest::default().with_mechanism(text(mechanism)))
}

fn authenticate(token: &str) -> RequestKind {
    let token = Bytes::copy_from_slice(token.as_bytes());
    RequestKind::SaslAuthenticate(SaslAuthenticateRequest::default().with_auth_bytes(token))
}

impl Sasl {
    pub(crate) async fn start(
        broker: &TestBroker,
        mechanism: &'static str,
        handshake_version: i16,
    ) -> Self {
        let mut conn = KafkaConnection::connect_to(broker).await;
        let response =
            conn.send_request(ApiKey::SaslHandshake, handshake_version, handshake(mechanism));
        assert!(matches!(response.await, ResponseKind::SaslHandshake(it) if it.error_code == 0));
        Self { conn, mechanism, handshake_version }
    }

    /// Sends a SASL token and returns the token in the broker's response.
    pub(crate) async fn exchange(&mut self, token: &str) -> Result<String, Failure> {
        let conn = &mut self.conn;
        if self.handshake_version == 0 {
            conn.stream.write_u32(token.len().try_into().unwrap()).await.unwrap();
            conn.stream.write_all(token.as_bytes()).await.unwrap();
        } else {
            conn.send(ApiKey::SaslAuthenticate, 1, &authenticate(token)).await;
        }
        if soon("a response", conn.stream.peek(&mut [0])).await.unwrap_or(0) == 0 {
            return Err(Failure::Closed);
        }
        if self.handshake_version == 0 {
            let mut token = vec![0; conn.stream.read_u32().await.unwrap() as usize];
            conn.stream.read_exact(&mut token).await.unwrap();
            return Ok(String::from_utf8(token).unwrap());
        }
        let (_, response) = conn.read_response(ApiKey::SaslAuthenticate, 1).await;
        let ResponseKind::SaslAuthenticate(response) = response else { unreachable!() };
        match response.error_code {
            0 => Ok(String::from_utf8(response.auth_bytes.into()).unwrap()),
            58 => Err(Failure::Rejected(response.error_message.unwrap().to_string())),
            code => panic!("error code {code}"),
        }
    }

    pub(crate) async fn log_in(&mut self, user: &str, password: &str) -> Result<(), Failure> {
        self.log_in_as("", user, password).await
    }

    async fn log_in_as(
        &mut self,
        authzid: &str,
        user: &str,
        password: &str,
    ) -> Result<(), Failure> {
        if self.mechanism == "PLAIN" {
            assert_eq!(self.exchange(&format!("{authzid}\0{user}\0{password}")).await?, "");
            return Ok(());
        }
        let (last, signature) = self.scram_proof(authzid, user, password).await?;
        assert_eq!(self.exchange(&last).await?, signature);
        Ok(())
    }

    /// Runs the first round of SCRAM. Returns the final messages of the client and the server.
    async fn scram_proof(
        &mut self,
        authzid: &str,
        user: &str,
        password: &str,
    ) -> Result<(String, String), Failure> {
        let (kdf, mac) = match self.mechanism {
            "SCRAM-SHA-256" => (pbkdf2::PBKDF2_HMAC_SHA256, hmac::HMAC_SHA256),
            _ => (pbkdf2::PBKDF2_HMAC_SHA512, hmac::HMAC_SHA512),
        };
        let sign = |key: &[u8], text: &str| hmac::sign(&hmac::Key::new(mac, key), text.as_bytes());
        let header = if authzid.is_empty() { "n,,".into() } else { format!("n,a={authzid},") };
        let first = format!("n={user},r=nonce");
        let challenge = self.exchange(&format!("{header}{first}")).await?;
        let field = |name| challenge.split(',').find_map(|part| part.strip_prefix(name)).unwrap();
        let salt = BASE64_STANDARD.decode(field("s=")).unwrap();
        let iterations: NonZeroU32 = field("i=").parse().unwrap();
        let mut salted = vec![0; mac.digest_algorithm().output_len()];
        pbkdf2::derive(kdf, iterations, &salt, password.as_bytes(), &mut salted);
        let last = format!("c={},r={}", BASE64_STANDARD.encode(header), field("r="));
        let transcript = format!("{first},{challenge},{last}");
        let client_key = sign(&salted, "Client Key");
        let stored_key = digest::digest(mac.digest_algorithm(), client_key.as_ref());
        let signature = sign(stored_key.as_ref(), &transcript);
        let proof: Vec<u8> =
            client_key.as_ref().iter().zip(signature.as_ref()).map(|(a, b)| a ^ b).collect();
        let server_signature = sign(sign(&salted, "Server Key").as_ref(), &transcript);
        Ok((
            format!("{last},p={}", BASE64_STANDARD.encode(proof)),
            format!("v={}", BASE64_STANDARD.encode(server_signature)),
        ))
    }
}

async fn broker_with_shop_user() -> SecuredBroker {
    let secured = SecuredBroker::start().await;
    secured.user("shop", &["publish topic orders", "consume topic orders"]).await;
    secured.local.admin().create_topic(NewTopic::new("orders")).await.unwrap();
    secured
}

#[tokio::test(flavor = "multi_thread")]
async fn every_password_mechanism_works_after_both_handshake_versions() {
    let secured = broker_with_shop_user().await;
    for mechanism in PASSWORD_MECHANISMS {
        for version in [0, 1] {
            let mut sasl = Sasl::start(&secured.broker, mechanism, version).await;
            assert_eq!(sasl.log_in("shop", PASSWORD).await, Ok(()), "{mechanism} v{version}");
            assert_eq!(sasl.conn.produce("orders", -1, batch(&["one"])).await.0, 0);

            let mut sasl = Sasl::start(&secured.broker, mechanism, version).await;
            let failure = sasl.log_in("shop", "another password").await.unwrap_err();
            assert_eq!(failure == Failure::Closed, version == 0, "{mechanism}: {failure:?}");
            assert_eq!(soon("the close", sasl.conn.stream.read(&mut [0])).await.unwrap(), 0);
        }
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn authorization_id_must_name_the_user_itself() {
    let secured = broker_with_shop_user().await;
    for mechanism in PASSWORD_MECHANISMS {
        let mut sasl = Sasl::start(&secured.broker, mechanism, 1).await;
        assert_eq!(sasl.log_in_as("shop", "shop", PASSWORD).await, Ok(()), "{mechanism}");
        let mut sasl = Sasl::start(&secured.broker, mechanism, 1).await;
        let failure = sasl.log_in_as("ada", "shop", PASSWORD).await;
        assert!(
            matches!(&failure, Err(Failure::Rejected(why)) if why.contains("authorization ID"))
        );
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn login_responses_follow_those_of_earlier_requests() {
    let secured = broker_with_shop_user().await;
    for (password, error_code) in [(PASSWORD, 0), ("another password", 58)] {
        let mut conn = KafkaConnection::connect_to(&secured.broker).await;
        assert_eq!(conn.log_in("shop", PASSWORD).await, 0);
        let topic = FetchTopic::default()
            .with_topic(topic_name("orders"))
            .with_partitions(vec![FetchPartition::default()]);
        let fetch = FetchRequest::default().with_max_wait_ms(500).with_min_bytes(1);
        let first = conn.sent + 1;
        conn.send(ApiKey::Fetch, 11, &RequestKind::Fetch(fetch.with_topics(vec![topic]))).await;
        conn.send(ApiKey::SaslHandshake, 1, &handshake("PLAIN")).await;
        conn.send(ApiKey::SaslAuthenticate, 1, &authenticate(&format!("\0shop\0{password}"))).await;

        assert_eq!(conn.read_response(ApiKey::Fetch, 11).await.0, first);
        assert_eq!(conn.read_response(ApiKey::SaslHandshake, 1).await.0, first + 1);
        let (_, last) = conn.read_response(ApiKey::SaslAuthenticate, 1).await;
        assert!(matches!(last, ResponseKind::SaslAuthenticate(it) if it.error_code == error_code));
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn request_that_is_pipelined_after_a_login_runs_as_its_user() {
    let secured = broker_with_shop_user().await;
    let mut conn = KafkaConnection::connect_to(&secured.broker).await;
    conn.send(ApiKey::SaslHandshake, 1, &handshake("PLAIN")).await;
    conn.send(ApiKey::SaslAuthenticate, 1, &authenticate(&format!("\0shop\0{PASSWORD}"))).await;
    conn.send(ApiKey::Produce, 9, &produce("orders", -1, batch(&["one"]))).await;
    conn.read_response(ApiKey::SaslHandshake, 1).await;
    conn.read_response(ApiKey::SaslAuthenticate, 1).await;
    let (_, ResponseKind::Produce(response)) = conn.read_response(ApiKey::Produce, 9).await else {
        unreachable!()
    };
    assert_eq!(response.responses[0].partition_responses[0].error_code, 0);
}

#[tokio::test(flavor = "multi_thread")]
async fn scram_challenge_does_not_outlive_a_password_change() {
    let secured = broker_with_shop_user().await;
    let mut sasl = Sasl::start(&secured.broker, "SCRAM-SHA-512", 1).await;
    let (proof, _) = sasl.scram_proof("", "shop", PASSWORD).await.unwrap();
    secured.local.admin().set_password("shop", "the new password").await.unwrap();
    assert!(matches!(sasl.exchange(&proof).await, Err(Failure::Rejected(_))));
}

#[tokio::test(flavor = "multi_thread")]
async fn invalid_raw_token_closes_the_connection() {
    let secured = broker_with_shop_user().await;
    for bytes in [&[0, 0, 0, 0][..], &[0xff; 4], &[0, 8, 0, 1], &[0, 0, 0, 1, 0xff]] {
        let Sasl { mut conn, .. } = Sasl::start(&secured.broker, "PLAIN", 0).await;
        conn.stream.write_all(bytes).await.unwrap();
        assert_eq!(soon("the close", conn.stream.read(&mut [0])).await.unwrap(), 0, "{bytes:?}");
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn clients_that_retry_an_old_password_do_not_lock_out_the_new_one() {
    let secured = broker_with_shop_user().await;
    secured.local.admin().set_password("shop", "the new password").await.unwrap();
    let log_in = async |mechanism, password| {
        Sasl::start(&secured.broker, mechanism, 1).await.log_in("shop", password).await
    };
    // Each old client retries until it has used up this address's allowance of failed logins, and
    // then keeps retrying.
    let (failures, mut counted) = tokio::sync::watch::channel([0; 3]);
    let retry = async |index: usize| {
        loop {
            let failure = log_in(PASSWORD_MECHANISMS[index], PASSWORD).await;
            assert!(matches!(failure, Err(Failure::Rejected(_))), "{failure:?}");
            failures.send_modify(|counts| counts[index] += 1);
        }
    };
    let new_client = async {
        counted.wait_for(|counts| counts.iter().all(|count| *count >= 6)).await.unwrap();
        for mechanism in PASSWORD_MECHANISMS {
            assert_eq!(log_in(mechanism, "the new password").await, Ok(()), "{mechanism}");
        }
        secured.with_password("shop", "the new password").await.unwrap();
    };
    tokio::select! {
        () = soon("the logins with the new password", new_client) => {}
        _ = futures::future::join_all([0, 1, 2].map(&retry)) => unreachable!(),
    }
}
