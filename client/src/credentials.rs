//! The client's credentials and the `authorization` header that carries them.
//!
//! Secrets never appear in `Debug` output or errors.

use std::fmt;
use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;

use base64::Engine;
use base64::prelude::BASE64_STANDARD;
use highwater_wire::typed;
use parking_lot::Mutex;
use tokio::time::Instant;
use tonic::codegen::http::HeaderValue;

use crate::error::ConnectError;

/// How often a key file is reread, because identity providers renew tokens in place.
const FILE_AGE_MAX: Duration = Duration::from_secs(10);

/// An API key or token, a file that holds one, or a user name and password.
#[derive(Clone)]
pub(crate) enum Credentials {
    Key(String),
    KeyFile(PathBuf),
    User(String, String),
}

impl fmt::Debug for Credentials {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        formatter.write_str("Credentials")
    }
}

impl Credentials {
    /// Builds the value of the `authorization` header.
    pub(crate) fn header(&self) -> Result<HeaderValue, ConnectError> {
        let (what, text) = match self {
            // Trim the key: files end with a newline, and `docker --env-file` keeps quotes.
            Self::Key(key) => ("API key", format!("Bearer {}", typed::value(key))),
            Self::KeyFile(path) => {
                let text =
                    std::fs::File::open(path).and_then(highwater_wire::bounded::read_config_text);
                let text = text.map_err(|error| ConnectError::InvalidOption {
                    what: "API key file",
                    value: path.display().to_string(),
                    why: error.to_string(),
                })?;
                return Self::Key(text).header();
            }
            Self::User(name, _) if name.is_empty() || name.contains(':') => {
                return Err(ConnectError::InvalidOption {
                    what: "user",
                    value: name.clone(),
                    why: "a user name must not be empty or contain a colon".to_owned(),
                });
            }
            Self::User(name, password) => {
                let pair = BASE64_STANDARD.encode(format!("{name}:{password}"));
                ("password", format!("Basic {pair}"))
            }
        };
        let invalid = |_| ConnectError::InvalidOption {
            what,
            value: "(hidden)".to_owned(),
            why: "contains invalid characters".to_owned(),
        };
        let mut header = HeaderValue::try_from(text).map_err(invalid)?;
        header.set_sensitive(true);
        Ok(header)
    }
}

/// The cached `authorization` header that is sent with every call.
#[derive(Clone, Debug)]
pub(crate) struct AuthHeader {
    credentials: Credentials,
    /// The header, and when it was last read from a file.
    header: Arc<Mutex<(HeaderValue, Option<Instant>)>>,
}

impl AuthHeader {
    pub(crate) fn new(credentials: Credentials) -> Result<Self, ConnectError> {
        let header = Arc::new(Mutex::new((credentials.header()?, None)));
        Ok(Self { credentials, header })
    }

    /// Returns the header value, rereading the key file if that is due. If the file cannot be read,
    /// the previous value stays, and the brokers report when it is no longer valid.
    pub(crate) fn header(&self, now: Instant) -> HeaderValue {
        let mut header = self.header.lock();
        let is_stale = header.1.is_none_or(|read_at| now >= read_at + FILE_AGE_MAX);
        if is_stale && matches!(self.credentials, Credentials::KeyFile(_)) {
            header.1 = Some(now);
            if let Ok(fresh) = self.credentials.header() {
                header.0 = fresh;
            }
        }
        header.0.clone()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn renewed_token_file_is_reread() {
        let dir = tempfile::tempdir().unwrap();
        let path = dir.path().join("token");
        std::fs::write(&path, "one\n").unwrap();
        let rendered = AuthHeader::new(Credentials::KeyFile(path.clone())).unwrap();
        let now = crate::env::Env::new(tokio::runtime::Handle::current(), Some(1)).now();
        assert_eq!(rendered.header(now), "Bearer one");
        std::fs::write(&path, "two").unwrap();
        assert_eq!(rendered.header(now), "Bearer one", "not read for each call");
        assert_eq!(rendered.header(now + FILE_AGE_MAX), "Bearer two");
        std::fs::remove_file(&path).unwrap();
        assert_eq!(rendered.header(now + 2 * FILE_AGE_MAX), "Bearer two");
        assert!(AuthHeader::new(Credentials::KeyFile(path)).is_err());
    }

    #[test]
    fn secrets_are_sent_intact_and_never_printed() {
        let key = Credentials::Key("\"hwk_1_secret\"\r\n".to_owned());
        assert_eq!(key.header().unwrap().to_str().unwrap(), "Bearer hwk_1_secret");
        let user = Credentials::User("ann".to_owned(), "päss: word".to_owned());
        let header = user.header().unwrap();
        assert_eq!(header.to_str().unwrap(), "Basic YW5uOnDDpHNzOiB3b3Jk");
        let broken = Credentials::Key("secret\u{7}x".to_owned()).header().unwrap_err().to_string();
        for rendered in [format!("{key:?} {user:?} {header:?}"), broken] {
            assert!(
                !rendered.contains("secret")
                    && !rendered.contains("word")
                    && !rendered.contains("YW5"),
                "{rendered}"
            );
        }
        assert!(Credentials::User("a:b".to_owned(), String::new()).header().is_err());
    }
}
