//! Sends GET requests to the registry that `schema import` reads, with retries.

use std::time::Duration;

use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use bytes::Bytes;
use highwater_client::plaintext;
use highwater_schemas::confluent::{Transport, is_absent};
use highwater_transport::http1::{self, Client, ClientBuilder};
use http::{HeaderValue, Request, StatusCode, Uri, header};
use serde::Deserialize;
use serde::de::DeserializeOwned;

use crate::args::SchemaImport;
use crate::failure::{Exit, Failure};
use crate::profile::read_secret;
use crate::tls;

const ACCEPT: &str = "application/vnd.schemaregistry.v1+json, application/json";
/// The maximum size of a response: enough for a list of 100,000 long subjects.
const RESPONSE_BYTES_MAX: usize = 32 << 20;
/// The maximum length of the server's explanation in an error.
const MESSAGE_CHARS_MAX: usize = 200;
const ATTEMPTS_MAX: u32 = 6;
/// The first backoff between attempts, which then doubles.
const BACKOFF_FIRST: Duration = Duration::from_millis(100);

/// A registry's REST API.
pub(super) struct Registry {
    /// The URL without a trailing slash. It has no credentials.
    url: String,
    client: Client,
    authorization: Option<HeaderValue>,
    timeout: Duration,
}

impl Transport for Registry {
    type Error = Failure;

    async fn find<T: DeserializeOwned>(&self, path: &str) -> Result<Option<T>, Failure> {
        match self.request(path).await? {
            (status, _) if is_absent(status.as_u16()) => Ok(None),
            (status, body) => self.parse(path, status, &body).map(Some),
        }
    }
}

impl Registry {
    pub(super) fn new(arguments: &SchemaImport, timeout: Duration) -> Result<Self, Failure> {
        // The URL is not repeated in these errors, because it may contain a password.
        if arguments.url.contains('@') {
            return Err(Failure::usage("the registry's URL must not contain credentials")
                .hint("use --source-user with --source-password-file, or --source-token-file"));
        }
        let invalid = || {
            Failure::usage("the registry's URL is not valid")
                .hint("write http://HOST:PORT or https://HOST:PORT, optionally with a path")
        };
        let uri: Uri = arguments.url.parse().map_err(|_| invalid())?;
        let tls = match uri.scheme_str() {
            Some("https") => {
                Some(tls::config(arguments.source_ca_file.as_deref(), "--source-ca-file")?)
            }
            Some("http") if arguments.source_ca_file.is_some() => {
                return Err(Failure::usage("--source-ca-file needs an https:// URL"));
            }
            Some("http") => None,
            _ => return Err(invalid()),
        };
        let authority = uri.authority().filter(|_| uri.query().is_none()).ok_or_else(invalid)?;
        let has_valid_port =
            authority.port_u16().is_some() || authority.host() == authority.as_str();
        if authority.host().is_empty() || !has_valid_port {
            return Err(invalid());
        }
        let authorization = authorization(arguments)?;
        if authorization.is_some() && tls.is_none() {
            plaintext::check_secret(authority.as_str()).map_err(Failure::usage)?;
        }
        Ok(Self {
            url: arguments.url.trim_end_matches('/').to_owned(),
            client: Client::new(tls, ClientBuilder::no_proxy),
            authorization,
            timeout,
        })
    }

    /// Fetches a JSON document. `path` begins with a slash.
    pub(super) async fn get<T: DeserializeOwned>(&self, path: &str) -> Result<T, Failure> {
        let (status, body) = self.request(path).await?;
        self.parse(path, status, &body)
    }

    fn parse<T: DeserializeOwned>(
        &self,
        path: &str,
        status: StatusCode,
        body: &[u8],
    ) -> Result<T, Failure> {
        const CHECK_URL: &str = "check that the URL is that of a schema registry";
        #[derive(Deserialize)]
        struct ErrorBody {
            message: String,
        }
        let request = format!("GET {}{path}", self.url);
        if status.is_success() {
            return serde_json::from_slice(body).map_err(|error| {
                Failure::error(format!("{request}: unexpected response: {error}")).hint(CHECK_URL)
            });
        }
        let message = format!("{request}: {status}");
        let failure = match status.as_u16() {
            // The server's explanation is omitted, because it may quote the credentials.
            401 | 403 => {
                return Err(Failure::new(Exit::NotAllowed, message).hint(
                    "pass credentials that may read every subject and its settings: --source-user with --source-password-file, or --source-token-file",
                ));
            }
            300..=399 => {
                Failure::error(message).hint("redirects are not followed: use the final URL")
            }
            404 => Failure::error(message).hint(CHECK_URL),
            _ => Failure::error(message),
        };
        Err(match serde_json::from_slice(body) {
            Ok(ErrorBody { message }) => {
                failure.with_cause(&message.chars().take(MESSAGE_CHARS_MAX).collect::<String>())
            }
            Err(_) => failure,
        })
    }

    /// Sends a request, and retries it after a transient failure.
    async fn request(&self, path: &str) -> Result<(StatusCode, Bytes), Failure> {
        let (mut attempt, url) = (1, &self.url);
        loop {
            let is_last = attempt == ATTEMPTS_MAX;
            let Ok(result) = tokio::time::timeout(self.timeout, self.exchange(path)).await else {
                let message = format!("GET {url}{path}: no response within {:?}", self.timeout);
                return Err(Failure::new(Exit::TimedOut, message).hint("try a longer --timeout"));
            };
            match result {
                Ok((status, _))
                    if !is_last && matches!(status.as_u16(), 408 | 429 | 500 | 502..=504) => {}
                Ok(response) => return Ok(response),
                Err(http1::Error::Connection(_)) if !is_last => {}
                Err(http1::Error::Connection(why)) => {
                    return Err(Failure::new(Exit::TimedOut, format!("GET {url}{path}: {why}"))
                        .hint(
                            "check the URL, including its scheme, and that the registry is running",
                        ));
                }
                Err(error @ http1::Error::Tls(_)) => {
                    let hint =
                        "check the URL's scheme and host; for a private CA, pass --source-ca-file";
                    return Err(Failure::error(error.to_string()).hint(hint).context(url));
                }
                Err(error) => return Err(Failure::error(error.to_string()).context(url)),
            }
            tokio::time::sleep(BACKOFF_FIRST * 2_u32.pow(attempt - 1)).await;
            attempt += 1;
        }
    }

    async fn exchange(&self, path: &str) -> Result<(StatusCode, Bytes), http1::Error> {
        let mut request =
            Request::get(format!("{}{path}", self.url)).header(header::ACCEPT, ACCEPT);
        if let Some(authorization) = &self.authorization {
            request = request.header(header::AUTHORIZATION, authorization);
        }
        let request =
            request.body(Bytes::new()).map_err(|it| http1::Error::Invalid(it.to_string()))?;
        let response = self.client.send(request, RESPONSE_BYTES_MAX).await?;
        Ok((response.status(), response.into_body()))
    }
}

fn authorization(arguments: &SchemaImport) -> Result<Option<HeaderValue>, Failure> {
    let basic = arguments.source_user.as_ref().zip(arguments.source_password_file.as_ref());
    let text = match (basic, &arguments.source_token_file) {
        (Some((user, file)), _) => {
            format!("Basic {}", STANDARD.encode(format!("{user}:{}", read_secret(file)?)))
        }
        (None, Some(file)) => format!("Bearer {}", read_secret(file)?.trim()),
        (None, None) => return Ok(None),
    };
    let mut value = HeaderValue::try_from(text)
        .map_err(|_| Failure::usage("--source-token-file must contain one line of text"))?;
    value.set_sensitive(true);
    Ok(Some(value))
}
