//! Logging in: SaslHandshake and SaslAuthenticate.
//!
//! Owns: the conversation of one connection until it has shown who it is. Never: what proves a name; [`access`](crate::access) has that.

use bytes::Bytes;

use super::request::Request;
use super::wire::{Malformed, Reader, Writer};
use super::{CALL, Kafka, errors};
use crate::access::secrets::{Hash, Scram};
use crate::access::{Principal, Proof};
use crate::service::READABLE;

pub(super) const SASL_HANDSHAKE: i16 = 17;
pub(super) const SASL_AUTHENTICATE: i16 = 36;

const MECHANISMS: [(&str, Mechanism); 4] = [
    ("PLAIN", Mechanism::Plain),
    ("SCRAM-SHA-256", Mechanism::Scram(Hash::Sha256)),
    ("SCRAM-SHA-512", Mechanism::Scram(Hash::Sha512)),
    ("OAUTHBEARER", Mechanism::Token),
];

#[derive(Clone, Copy, Debug)]
enum Mechanism {
    Plain,
    Scram(Hash),
    /// RFC 7628.
    Token,
}

/// How far a connection has come.
#[derive(Debug, Default)]
pub(super) struct Login {
    mechanism: Option<Mechanism>,
    scram: Option<Scram>,
}

/// What a step came to: bytes for the client, and who it is once that is known.
type Step = Result<(Bytes, Option<Principal>), String>;

const WRONG: &str = "the user or its password is wrong";

impl Login {
    /// Answers a request; with who it is when that has been shown. After a refusal the connection ends.
    pub(super) fn answer(
        &mut self,
        kafka: &Kafka,
        request: &mut Request,
    ) -> Result<(Vec<Bytes>, Option<Principal>, bool), Malformed> {
        let mut out = request.answer();
        let (version, body) = (request.version, &mut request.body);
        let left = |left_ms| (version >= 1).then_some(left_ms);
        let (principal, is_over) = match request.api.key {
            SASL_HANDSHAKE => (None, !self.choose(body, &mut out)?),
            _ => match self.step(kafka, &body.bytes()?).and_then(|step| kafka.take_in(step)) {
                Ok((bytes, principal)) => {
                    let ends_ms = principal.as_ref().and_then(|it| match it.proof() {
                        Proof::Token(ends_ms) => Some(*ends_ms),
                        _ => None,
                    });
                    // Before that it logs in again on this connection; 0 is never.
                    let left_ms = ends_ms.map_or(0, |it| it - kafka.service.clock.wall_ms());
                    write_step(errors::NONE, None, &bytes, left(left_ms), &mut out);
                    (principal, false)
                }
                Err(why) => {
                    kafka.service.note_unproven("", kafka.caller.host(), CALL, &why);
                    let code = errors::SASL_AUTHENTICATION_FAILED;
                    write_step(code, Some(&why), b"", left(0), &mut out);
                    (None, true)
                }
            },
        };
        out.tags();
        Ok((out.into_frame(), principal, is_over))
    }

    /// Whether the mechanism is one that there is.
    fn choose(&mut self, body: &mut Reader, out: &mut Writer) -> Result<bool, Malformed> {
        let wanted = body.string()?;
        let found = MECHANISMS.iter().find(|(name, _)| *name == wanted);
        self.mechanism = found.map(|(_, mechanism)| *mechanism);
        out.i16(if found.is_some() { errors::NONE } else { errors::UNSUPPORTED_SASL_MECHANISM });
        out.list(MECHANISMS, |out, (name, _)| out.string(name));
        Ok(found.is_some())
    }

    fn step(&mut self, kafka: &Kafka, message: &[u8]) -> Step {
        match (self.mechanism, self.scram.take()) {
            (None, _) => Err("first say the mechanism (SaslHandshake)".to_owned()),
            (Some(Mechanism::Plain), _) => plain(kafka, message),
            (Some(Mechanism::Token), _) => token(kafka, message),
            (Some(Mechanism::Scram(hash)), None) => {
                let view = kafka.service.node.shared_view();
                let begun = Scram::begin(hash, message, |user| view.access.users.get(user));
                let (scram, answer) = begun.map_err(|_| WRONG.to_owned())?;
                self.scram = Some(scram);
                Ok((answer.into(), None))
            }
            (Some(Mechanism::Scram(_)), Some(scram)) => {
                let (answer, principal) = kafka.service.finish_scram(&scram, message)?;
                Ok((answer.into(), Some(principal)))
            }
        }
    }
}

/// A user and its password, or one of its API keys, as they are.
fn plain(kafka: &Kafka, message: &[u8]) -> Step {
    if !kafka.takes_secrets {
        return Err(format!("{READABLE}; or log in with SCRAM"));
    }
    let text = std::str::from_utf8(message).map_err(|_| WRONG.to_owned())?;
    let parts: Vec<&str> = text.split('\0').collect();
    let [_, user, password] = parts[..] else { return Err(WRONG.to_owned()) };
    let principal =
        kafka.service.identify_user(user, password).map_err(|error| error.to_string())?;
    Ok((Bytes::new(), Some(principal)))
}

/// A token of the identity provider: `n,,`, and then fields that end with a byte 1.
fn token(kafka: &Kafka, message: &[u8]) -> Step {
    if !kafka.takes_secrets {
        return Err(READABLE.to_owned());
    }
    let text = std::str::from_utf8(message).map_err(|_| WRONG.to_owned())?;
    let shown = text.split('\u{1}').find_map(|field| field.strip_prefix("auth="));
    let (scheme, token) = shown.and_then(|it| it.split_once(' ')).unwrap_or_default();
    if !scheme.eq_ignore_ascii_case("bearer") {
        return Err("the message holds no 'auth=Bearer TOKEN'".to_owned());
    }
    let principal = kafka.service.identify_token(token.trim()).map_err(|it| it.to_string())?;
    Ok((Bytes::new(), Some(principal)))
}

impl Kafka {
    /// Lets a step count, unless it shows somebody else than the connection has shown before: who logs in again stays the same.
    fn take_in(&self, step: (Bytes, Option<Principal>)) -> Step {
        let is_other = |it: &Principal| {
            *self.caller.proof() != Proof::Nothing && it.name() != self.caller.name()
        };
        match step.1.as_ref().is_some_and(is_other) {
            true => Err(format!("this connection is {}'s already", self.caller)),
            false => Ok(step),
        }
    }
}

fn write_step(code: i16, why: Option<&str>, bytes: &[u8], left_ms: Option<i64>, out: &mut Writer) {
    out.i16(code);
    out.nullable_string(why);
    out.bytes(bytes);
    if let Some(left_ms) = left_ms {
        out.i64(left_ms);
    }
}
