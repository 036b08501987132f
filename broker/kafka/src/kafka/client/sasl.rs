//! Logs in to a source with SASL PLAIN or SCRAM.

use std::sync::Arc;
use std::time::Duration;

use super::connection::Connection;
use super::responses::{self, SaslReply};
use super::{failures, requests};
use crate::access::secrets::{Hash, ScramClient};
use crate::config::SaslMechanism;
use crate::kafka::errors;
use crate::mirrors::source::{SourceError, SourceErrorKind, SourceResult};
use crate::net::url::REDACTED;

/// Logs in if the source has a user, and returns the session's lifetime if it is limited.
pub(super) async fn authenticate(connection: &mut Connection) -> SourceResult<Option<Duration>> {
    let dialer = Arc::clone(&connection.dialer);
    let (Some(user), Some(password)) = (&dialer.config.user, &dialer.config.password) else {
        return Ok(None);
    };
    let mut login = Login { connection, user, password };
    let reply = match login.negotiate(dialer.config.sasl_mechanism).await? {
        SaslMechanism::Plain => login.send(format!("\0{user}\0{password}")).await?,
        SaslMechanism::ScramSha256 => login.scram(Hash::Sha256).await?,
        SaslMechanism::ScramSha512 => login.scram(Hash::Sha512).await?,
    };
    Ok(Some(Duration::from_millis(reply.session_lifetime_ms)).filter(|it| !it.is_zero()))
}

struct Login<'a> {
    connection: &'a mut Connection,
    user: &'a str,
    password: &'a str,
}

impl Login<'_> {
    async fn negotiate(&mut self, mechanism: SaslMechanism) -> SourceResult<SaslMechanism> {
        let request = requests::sasl_handshake(mechanism.name());
        match self.connection.exchange(&request, responses::sasl_handshake).await? {
            (errors::NONE, _) => Ok(mechanism),
            (_, offered) if offered.is_empty() => {
                Err(self.failed("the listener does not use SASL"))
            }
            (_, offered) => Err(self.failed(&format!(
                "sasl_mechanism is {}, but the listener offers {}",
                mechanism.name(),
                offered.join(", ")
            ))),
        }
    }

    async fn scram(&mut self, hash: Hash) -> SourceResult<SaslReply> {
        let (client, first) = ScramClient::begin(hash, self.user);
        let (challenge, password) = (self.send(first).await?.token, self.password.to_owned());
        let prove = move || client.prove(&password, &challenge);
        let proof = self.connection.dialer.run_blocking(prove).await?;
        let proof = proof.map_err(|why| self.failed(why))?;
        let reply = self.send(proof.message.clone()).await?;
        match proof.is_confirmed_by(&reply.token) {
            true => Ok(reply),
            false => Err(self.failed("the broker did not prove that it knows the password")),
        }
    }

    async fn send(&mut self, token: String) -> SourceResult<SaslReply> {
        let request = requests::sasl_authenticate(&token);
        let reply = self.connection.exchange(&request, responses::sasl_authenticate).await?;
        reply.map_err(|why| {
            let why = why.replace(self.password, REDACTED);
            self.failed(&format!("check user, password and sasl_mechanism ({why})"))
        })
    }

    fn failed(&self, why: &str) -> SourceError {
        let (address, why) = (&self.connection.address, failures::one_line(why));
        let message = format!("authentication as '{}' failed at {address}: {why}", self.user);
        SourceError::new(SourceErrorKind::Authentication, message)
    }
}
