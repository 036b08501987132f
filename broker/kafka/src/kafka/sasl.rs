//! SASL authentication of one connection: SaslHandshake, then SaslAuthenticate or raw tokens.
//!
//! After SaslHandshake v1, tokens travel in SaslAuthenticate requests (KIP-152). After v0 they
//! travel with only a length prefix (KIP-43), which leaves no room for an error code.
//!
//! Clients treat SASL_AUTHENTICATION_FAILED as fatal, so only wrong credentials get it. Any other
//! failure closes the connection without a response, and the client reconnects.

use std::sync::Arc;

use bytes::Bytes;
use futures::FutureExt;
use futures::future::{BoxFuture, ready};

use super::request::Request;
use super::wire::{ProtocolError, Writer};
use super::{CALL, Kafka, errors};
use crate::access::secrets::{Hash, Scram, split_gs2_header};
use crate::access::{AuthMethod, Principal};
use crate::error::BrokerError;
use crate::net;
use crate::service::TLS_REQUIRED;

pub(super) const SASL_HANDSHAKE: i16 = 17;
pub(super) const SASL_AUTHENTICATE: i16 = 36;

const MECHANISMS: [(&str, Mechanism); 4] = [
    ("PLAIN", Mechanism::Plain),
    ("SCRAM-SHA-256", Mechanism::Scram(Hash::Sha256)),
    ("SCRAM-SHA-512", Mechanism::Scram(Hash::Sha512)),
    ("OAUTHBEARER", Mechanism::OauthBearer),
];

/// OAUTHBEARER's own error message (RFC 7628, 3.2.2), for clients that cannot get an error code.
const INVALID_TOKEN: &[u8] = br#"{"status":"invalid_token"}"#;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Mechanism {
    Plain,
    Scram(Hash),
    OauthBearer,
}

/// The SASL state of a connection.
pub(super) struct SaslState {
    connection: net::Connection,
    mechanism: Option<Mechanism>,
    /// A SCRAM exchange that waits for the client's final message.
    scram: Option<Box<Scram>>,
    expects_raw_token: bool,
    /// The message that is being checked, which may wait for the throttle or for signing keys.
    pending: Option<BoxFuture<'static, (Response, StepResult)>>,
    failure: Option<BrokerError>,
}

/// The response to a message, if the protocol has one.
type Response = Option<Vec<Bytes>>;

/// The result of processing one client message.
type StepResult = Result<SaslStep, BrokerError>;

enum SaslStep {
    MechanismChosen,
    ScramChallenge(Box<Scram>, Bytes),
    /// The principal, and the server's final token.
    Authenticated(Principal, Bytes),
}

impl SaslState {
    pub(super) fn new(connection: net::Connection) -> Self {
        Self {
            connection,
            mechanism: None,
            scram: None,
            expects_raw_token: false,
            pending: None,
            failure: None,
        }
    }

    /// Whether the next frame is a SASL token instead of a request.
    pub(super) fn expects_raw_token(&self) -> bool {
        self.expects_raw_token
    }

    /// Whether the connection must not read: the next frame depends on a pending check, or the
    /// login has failed.
    pub(super) fn blocks_reading(&self) -> bool {
        self.pending.is_some() || self.failure.is_some()
    }

    /// The error for which the connection closes once its queued responses are sent.
    pub(super) fn failure(&self) -> Option<&BrokerError> {
        self.failure.as_ref()
    }

    /// Starts processing a SaslHandshake or SaslAuthenticate request.
    pub(super) fn begin(
        &mut self,
        kafka: &Arc<Kafka>,
        mut request: Request,
    ) -> Result<(), ProtocolError> {
        let (out, version) = (request.start_response(), request.version);
        self.pending = Some(if request.api.key == SASL_HANDSHAKE {
            ready(self.handshake(&request.body.string()?, version, out)).boxed()
        } else {
            let step = self.verify_token(kafka, request.body.bytes()?);
            let clock = Arc::clone(&kafka.service.clock);
            let respond = move |step| (sasl_response(&step, version, clock.wall_ms(), out), step);
            step.map(respond).boxed()
        });
        Ok(())
    }

    /// Starts processing a token that follows SaslHandshake v0.
    pub(super) fn begin_raw(&mut self, kafka: &Arc<Kafka>, token: Bytes) {
        let mechanism = self.mechanism;
        let respond = move |step| (raw_response(&step, mechanism), step);
        self.pending = Some(self.verify_token(kafka, token).map(respond).boxed());
    }

    /// Completes with the response to the pending message, and with the principal if the login is
    /// complete. Never completes while nothing is pending. Cancel safe.
    pub(super) async fn response(&mut self) -> (Response, Option<Principal>) {
        let Some(pending) = &mut self.pending else { return std::future::pending().await };
        let (response, step) = pending.await;
        self.pending = None;
        match step {
            Ok(SaslStep::MechanismChosen) => {}
            Ok(SaslStep::ScramChallenge(scram, _)) => self.scram = Some(scram),
            Ok(SaslStep::Authenticated(principal, _)) => {
                self.expects_raw_token = false;
                return (response, Some(principal));
            }
            Err(error) => self.failure = Some(error),
        }
        (response, None)
    }

    fn handshake(&mut self, name: &str, version: i16, mut out: Writer) -> (Response, StepResult) {
        self.mechanism = MECHANISMS.iter().find(|it| it.0 == name).map(|it| it.1);
        self.scram = None;
        self.expects_raw_token = version == 0;
        let (error_code, step) = match self.mechanism {
            Some(_) => (errors::NONE, Ok(SaslStep::MechanismChosen)),
            None => {
                (errors::UNSUPPORTED_SASL_MECHANISM, Err(auth_error("unsupported SASL mechanism")))
            }
        };
        out.i16(error_code);
        out.list(MECHANISMS, |out, (name, _)| out.string(name));
        (Some(out.into_frame()), step)
    }

    fn verify_token(&mut self, kafka: &Arc<Kafka>, token: Bytes) -> BoxFuture<'static, StepResult> {
        let (kafka, connection) = (Arc::clone(kafka), self.connection.clone());
        let (mechanism, scram) = (self.mechanism, self.scram.take());
        async move {
            let mut verifier = TokenVerifier { kafka: &kafka, connection: &connection, user: None };
            let step = verifier.run(mechanism, scram, &token).await;
            if let Err(error) = &step {
                let user = verifier.user.unwrap_or_default();
                kafka.service.authorizer().audit_failed_login(&user, &connection.host, CALL, error);
            }
            step
        }
        .boxed()
    }
}

/// The check of one SASL token.
struct TokenVerifier<'a> {
    kafka: &'a Kafka,
    connection: &'a net::Connection,
    /// The name that the client claims, for the audit log.
    user: Option<String>,
}

impl TokenVerifier<'_> {
    async fn run(
        &mut self,
        mechanism: Option<Mechanism>,
        scram: Option<Box<Scram>>,
        token: &[u8],
    ) -> StepResult {
        let service = &self.kafka.service;
        let token = str::from_utf8(token).map_err(|_| auth_error("the SASL token is not UTF-8"))?;
        let (principal, last_token) = match (mechanism, scram) {
            (None, _) => return Err(auth_error("choose a mechanism with SaslHandshake first")),
            (Some(Mechanism::Plain), _) => (self.plain(token).await?, Bytes::new()),
            (Some(Mechanism::OauthBearer), _) => (self.oauth_bearer(token).await?, Bytes::new()),
            (Some(Mechanism::Scram(hash)), None) => {
                let (scram, challenge) = service.authentication().begin_scram(hash, token)?;
                return Ok(SaslStep::ScramChallenge(Box::new(scram), challenge.into()));
            }
            (Some(Mechanism::Scram(_)), Some(scram)) => {
                self.user = Some(scram.user.clone());
                let (signature, principal) =
                    service.authentication().finish_scram(self.connection, &scram, token).await?;
                (principal, signature.into())
            }
        };
        if *principal.auth_method() == AuthMethod::Anonymous {
            let user = self.user.as_deref().unwrap_or_default();
            service.authorizer().audit_tolerated_login(user, &self.connection.host, CALL);
        }
        // Re-authentication must not change the principal (KIP-368).
        let caller = &self.kafka.caller;
        if *caller.auth_method() != AuthMethod::Anonymous && principal.name() != caller.name() {
            return Err(auth_error(format!(
                "this connection is already authenticated as {caller}"
            )));
        }
        Ok(SaslStep::Authenticated(principal, last_token))
    }

    /// Verifies a PLAIN token: `authzid NUL user NUL password` (RFC 4616). The password may be one
    /// of the user's API keys.
    async fn plain(&mut self, token: &str) -> Result<Principal, BrokerError> {
        if !self.kafka.accepts_secrets {
            return Err(auth_error(format!("{TLS_REQUIRED}; or log in with SCRAM")));
        }
        let [authzid, user, password] = token.splitn(4, '\0').collect::<Vec<_>>()[..] else {
            return Err(auth_error("a PLAIN token must have three fields, separated by NUL"));
        };
        self.user = Some(user.to_owned());
        check_authzid(authzid, user)?;
        self.kafka.service.authentication().authenticate_user(self.connection, user, password).await
    }

    /// Verifies an OAUTHBEARER token: a GS2 header, then `key=value` fields that each end with
    /// byte 0x01 (RFC 7628, 3.1).
    async fn oauth_bearer(&self, token: &str) -> Result<Principal, BrokerError> {
        if !self.kafka.accepts_secrets {
            return Err(auth_error(TLS_REQUIRED));
        }
        let auth = token.split('\u{1}').find_map(|field| field.strip_prefix("auth="));
        let (scheme, bearer) = auth.and_then(|it| it.split_once(' ')).unwrap_or_default();
        if !scheme.eq_ignore_ascii_case("bearer") {
            return Err(auth_error("the OAUTHBEARER token has no field 'auth=Bearer TOKEN'"));
        }
        let principal =
            self.kafka.service.authentication().authenticate_token(bearer.trim()).await?;
        if let Some((authzid, _)) = split_gs2_header(token)
            && *principal.auth_method() != AuthMethod::Anonymous
        {
            check_authzid(&authzid, principal.name())?;
        }
        Ok(principal)
    }
}

/// Checks that the authorization ID is empty or the user's name: impersonation is not supported.
fn check_authzid(authzid: &str, user: &str) -> Result<(), BrokerError> {
    match authzid.is_empty() || authzid == user {
        true => Ok(()),
        false => Err(auth_error("the authorization ID differs from the user name")),
    }
}

fn auth_error(why: impl Into<String>) -> BrokerError {
    BrokerError::NotAuthenticated { why: why.into() }
}

/// Encodes a SaslAuthenticate response.
fn sasl_response(step: &StepResult, version: i16, now_ms: i64, mut out: Writer) -> Response {
    let (error_code, error_message) = match step {
        Ok(_) => (errors::NONE, None),
        Err(error @ BrokerError::NotAuthenticated { .. }) => {
            (errors::SASL_AUTHENTICATION_FAILED, Some(error.to_string()))
        }
        Err(_) => return None,
    };
    out.i16(error_code);
    out.nullable_string(error_message.as_deref());
    out.bytes(step.as_ref().map_or(&[], SaslStep::server_token));
    if version >= 1 {
        out.i64(step.as_ref().map_or(0, |step| step.session_lifetime_ms(now_ms)));
    }
    out.tags();
    Some(out.into_frame())
}

/// Encodes the server's token with a length prefix. An empty token means success.
fn raw_response(step: &StepResult, mechanism: Option<Mechanism>) -> Response {
    let token = match step {
        Ok(step) => step.server_token(),
        Err(BrokerError::NotAuthenticated { .. }) if mechanism == Some(Mechanism::OauthBearer) => {
            INVALID_TOKEN
        }
        Err(_) => return None,
    };
    let length = i32::try_from(token.len()).ok()?;
    Some(vec![[&length.to_be_bytes(), token].concat().into()])
}

impl SaslStep {
    fn server_token(&self) -> &[u8] {
        match self {
            Self::MechanismChosen => &[],
            Self::ScramChallenge(_, token) | Self::Authenticated(_, token) => token,
        }
    }

    /// The time within which the client must re-authenticate; 0 means never.
    fn session_lifetime_ms(&self, now_ms: i64) -> i64 {
        let Self::Authenticated(principal, _) = self else { return 0 };
        match principal.auth_method() {
            AuthMethod::Token(expires_at_ms) => expires_at_ms.saturating_sub(now_ms).max(1),
            _ => 0,
        }
    }
}
