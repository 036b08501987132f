//! Authentication: turns the credentials that a client presents into a principal.

use std::time::Duration;

use base64::Engine;
use base64::prelude::BASE64_STANDARD;
use highwater_proto::v1::AuthState;

use super::Service;
use super::deeds::Deed;
use crate::access::secrets::Scram;
use crate::access::{Principal, Proof, secrets};
use crate::error::BrokerError;
use crate::net::Connection;

impl Service {
    /// Who calls by what it shows: the value of an `Authorization` header, if there is one, as HTTP and gRPC have it.
    pub(crate) fn identify(&self, authorization: Option<&str>) -> Result<Principal, BrokerError> {
        let Some(shown) = authorization.filter(|_| self.access().state() != AuthState::Open) else {
            return Ok(Principal::anonymous());
        };
        let (scheme, value) = shown.trim().split_once(' ').unwrap_or((shown, ""));
        let value = value.trim();
        if scheme.eq_ignore_ascii_case("bearer") {
            let is_token = self.provider.is_some() && secrets::split_key(value).is_none();
            return match is_token {
                true => self.identify_token(value),
                false => self.identify_key(None, value),
            };
        }
        match basic(shown) {
            Some((user, password)) => self.identify_user(&user, &password),
            None => self.unproven("the authorization is neither 'Bearer KEY' nor 'Basic ...'"),
        }
    }

    /// The same on a connection that may show something itself. Two proofs that name different users are refused.
    pub(crate) fn identify_on(
        &self,
        connection: &Connection,
        authorization: Option<&str>,
        call: &'static str,
    ) -> Result<Principal, BrokerError> {
        if connection.is_socket {
            return Ok(Principal::proved("local", Proof::Socket).calling(call));
        }
        let principal = self.identify_by(connection, authorization);
        let principal = principal.inspect_err(|error| {
            let named = authorization.and_then(basic).map(|(user, _)| user);
            let user = named.as_deref().or(connection.user.as_deref()).unwrap_or_default();
            self.note_unproven(user, &connection.host, call, &error.to_string());
        })?;
        let principal = principal.from(&connection.host).calling(call);
        self.take_seat(&principal, &connection.seat)?;
        Ok(principal)
    }

    /// Whether a password or key may be said on a connection. Elsewhere it is not even looked at.
    pub(crate) fn takes_secrets(&self, connection: &Connection) -> bool {
        connection.is_private || self.config.auth.takes_plain_secrets
    }

    /// Somebody failed to show that it is who it says.
    pub(crate) fn note_unproven(&self, user: &str, host: &str, call: &'static str, why: &str) {
        self.metrics.denied("proof");
        self.note(Deed::unproven(user, host, call, why.to_owned()));
    }

    fn identify_by(
        &self,
        connection: &Connection,
        authorization: Option<&str>,
    ) -> Result<Principal, BrokerError> {
        let counts = authorization.is_some() && self.access().state() != AuthState::Open;
        if counts && !self.takes_secrets(connection) {
            return self.unproven(READABLE);
        }
        let shown = self.identify(authorization)?;
        let certified =
            connection.user.as_deref().filter(|_| self.access().state() != AuthState::Open);
        match (shown.proof(), certified) {
            (Proof::Nothing, Some(user)) => Ok(Principal::proved(user, Proof::Certificate)),
            (_, Some(user)) if user != shown.name() => {
                self.unproven("the certificate and the authorization name different users")
            }
            _ => Ok(shown),
        }
    }

    /// A user by its password, or by one of its API keys where a client knows passwords only.
    pub(crate) fn identify_user(
        &self,
        user: &str,
        password: &str,
    ) -> Result<Principal, BrokerError> {
        if secrets::split_key(password).is_some() {
            return self.identify_key(Some(user), password);
        }
        let access = self.access();
        let known = access.users.get(user);
        let kept = known.and_then(|it| it.scram.first()).map(|it| it.stored_key.clone());
        let parts = [user.as_bytes(), password.as_bytes(), kept.as_deref().unwrap_or_default()];
        let check = || known.is_some_and(|known| secrets::is_password(known, password));
        match self.attempts.prove(self.clock.monotonic(), user, &parts, check) {
            Ok(()) => Ok(Principal::proved(user, Proof::Password(kept.unwrap_or_default()))),
            Err(wait) => self.unproven(&wrong_password(wait)),
        }
    }

    /// The end of a conversation that proves a password: what the client is answered, and who it is.
    pub(crate) fn finish_scram(
        &self,
        scram: &Scram,
        message: &[u8],
    ) -> Result<(String, Principal), String> {
        let finish = || scram.finish(message).ok();
        let answer = self.attempts.attempt(self.clock.monotonic(), &scram.user, finish);
        let answer = answer.map_err(wrong_password)?;
        let access = self.access();
        let kept = access.users.get(&scram.user).and_then(|it| it.scram.first());
        let kept = kept.map(|it| it.stored_key.clone()).unwrap_or_default();
        Ok((answer, Principal::proved(&scram.user, Proof::Password(kept))))
    }

    /// A user by a token of the identity provider.
    pub(crate) fn identify_token(&self, token: &str) -> Result<Principal, BrokerError> {
        let Some(provider) = &self.provider else {
            return self.unproven("tokens are not taken here: auth.oidc.issuer names nobody");
        };
        match provider.check(token, self.clock.wall_ms()) {
            Ok(named) => Ok(Principal::proved(&named.user, Proof::Token(named.ends_ms))),
            Err(why) => self.unproven(&why),
        }
    }

    fn identify_key(&self, user: Option<&str>, key: &str) -> Result<Principal, BrokerError> {
        let access = self.access();
        let found = secrets::split_key(key).and_then(|(id, secret)| {
            let mut all =
                access.users.values().flat_map(|it| it.keys.iter().map(move |key| (it, key)));
            let (owner, key) = all.find(|(_, key)| key.id == id)?;
            secrets::is_secret(key, secret, self.clock.wall_ms()).then_some((owner, key))
        });
        match found.filter(|(owner, _)| user.is_none_or(|user| user == owner.name)) {
            Some((owner, key)) => {
                Ok(Principal::proved(&owner.name, Proof::Key(key.id.as_str().into())))
            }
            None => self.unproven("the API key is wrong, has ended or was revoked"),
        }
    }

    /// What a wrong proof comes to.
    fn unproven(&self, why: &str) -> Result<Principal, BrokerError> {
        if self.access().state() == AuthState::On {
            return Err(BrokerError::NotAuthenticated { why: why.to_owned() });
        }
        self.log_observed_denial(why);
        Ok(Principal::anonymous())
    }
}

/// The user and the password that are shown, if that is what is shown.
fn basic(authorization: &str) -> Option<(String, String)> {
    let (scheme, value) = authorization.trim().split_once(' ')?;
    let decoded = BASE64_STANDARD.decode(value.trim()).ok();
    let decoded = decoded.and_then(|it| String::from_utf8(it).ok())?;
    let (user, password) = decoded.split_once(':')?;
    scheme.eq_ignore_ascii_case("basic").then(|| (user.to_owned(), password.to_owned()))
}

fn wrong_password(wait: Option<Duration>) -> String {
    match wait {
        None => "the user or its password is wrong".to_owned(),
        Some(wait) => {
            format!("too many wrong passwords for this user; try again in {} s", wait.as_secs() + 1)
        }
    }
}

/// What is said to who shows a secret that others can read.
pub(crate) const READABLE: &str = "others can read a password, key or token on this port, so it is not taken: use one with TLS (docs/security.md)";
