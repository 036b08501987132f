//! The header in which a node passes on the identity of a client that it has authenticated.
//!
//! It holds no password, key or token: only what the target needs to notice that the credential has
//! been revoked or has expired.

use std::sync::Arc;

use http::{HeaderMap, HeaderValue};
use serde::{Deserialize, Serialize};

use crate::access::{AuthMethod, Principal, UserGroups};
use crate::cluster::NodeId;

const HEADER: &str = "highwater-forwarded-client";

/// The origin and the destination of a client's forwarded call.
#[derive(Debug, Deserialize, Serialize)]
pub(super) struct ForwardedClient {
    pub(super) target: NodeId,
    /// The name of the listener that the client connected to.
    pub(super) listener: String,
    user: String,
    /// The principals of the user's groups, if they were read.
    groups: Option<Vec<String>>,
    host: String,
    credential: Credential,
}

/// An [`AuthMethod`] of a network client. The admin socket's cannot be expressed.
#[derive(Debug, Deserialize, Serialize)]
#[serde(rename_all = "snake_case")]
enum Credential {
    Anonymous,
    Certificate,
    Password(Vec<u8>),
    Key(String),
    Token(i64),
}

impl ForwardedClient {
    /// Returns `None` for the principal of the admin socket.
    pub(super) fn new(caller: &Principal, listener: &str, target: NodeId) -> Option<Self> {
        let credential = match caller.auth_method() {
            AuthMethod::Anonymous => Credential::Anonymous,
            AuthMethod::Certificate => Credential::Certificate,
            AuthMethod::Password(stored_key) => Credential::Password(stored_key.to_vec()),
            AuthMethod::Key(id) => Credential::Key(id.to_string()),
            AuthMethod::Token(expires_at_ms) => Credential::Token(*expires_at_ms),
            AuthMethod::AdminSocket => return None,
        };
        let (user, host) = (caller.name().to_owned(), caller.host().to_owned());
        let groups = caller.groups().map(|groups| groups.principals().to_vec());
        Some(Self { target, listener: listener.to_owned(), user, groups, host, credential })
    }

    /// Sets the header, and so replaces any that the client sent.
    pub(super) fn write(&self, headers: &mut HeaderMap) -> Option<()> {
        let mut value = HeaderValue::from_bytes(&serde_json::to_vec(self).ok()?).ok()?;
        value.set_sensitive(true);
        headers.insert(HEADER, value);
        Some(())
    }

    pub(super) fn read(headers: &HeaderMap) -> Option<Self> {
        serde_json::from_slice(headers.get(HEADER)?.as_bytes()).ok()
    }

    pub(super) fn principal(&self) -> Principal {
        let method = match &self.credential {
            Credential::Anonymous => AuthMethod::Anonymous,
            Credential::Certificate => AuthMethod::Certificate,
            Credential::Password(stored_key) => AuthMethod::Password(stored_key.clone().into()),
            Credential::Key(id) => AuthMethod::Key(id.as_str().into()),
            Credential::Token(expires_at_ms) => AuthMethod::Token(*expires_at_ms),
        };
        Principal::authenticated(&self.user, method)
            .with_groups(self.groups.as_deref().map(UserGroups::from_principals))
            .with_host(&Arc::from(self.host.as_str()))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_network_identity_arrives_unchanged_and_replaces_a_forged_one() {
        let methods = [
            AuthMethod::Certificate,
            AuthMethod::Password(vec![0, 255, 10].into()),
            AuthMethod::Key("k1".into()),
            AuthMethod::Token(1_700_000_000_000),
        ];
        let users = methods.into_iter().map(|method| Principal::authenticated("zoë", method));
        let members = [vec![], vec!["Büro", "a\nb"]].map(|names| {
            Principal::authenticated("ada", AuthMethod::Token(1))
                .with_groups(UserGroups::from_names(names).ok())
        });
        for caller in users.chain(members).chain([Principal::anonymous()]) {
            let caller = caller.with_host(&"2001:db8::7".into());
            let mut headers = HeaderMap::new();
            headers.append(HEADER, HeaderValue::from_static("forged"));
            headers.append(HEADER, HeaderValue::from_static("twice"));
            ForwardedClient::new(&caller, "external", 2).unwrap().write(&mut headers).unwrap();
            assert_eq!(headers.len(), 1);
            let client = ForwardedClient::read(&headers).unwrap();
            assert_eq!((client.target, &*client.listener), (2, "external"));
            assert_eq!(client.principal(), caller);
        }
    }

    #[test]
    fn admin_socket_identity_is_never_written_or_read() {
        let admin = Principal::authenticated("local", AuthMethod::AdminSocket);
        assert!(ForwardedClient::new(&admin, "default", 2).is_none());
        let read = |credential: &str| {
            let text = format!(
                r#"{{"target":2,"listener":"","user":"local","host":"","credential":"{credential}"}}"#
            );
            let mut headers = HeaderMap::new();
            headers.insert(HEADER, text.parse().unwrap());
            ForwardedClient::read(&headers)
        };
        assert!(read("anonymous").is_some() && read("admin_socket").is_none());
    }
}
