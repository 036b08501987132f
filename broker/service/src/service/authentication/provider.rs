//! The OpenID Connect provider: keeps its signing keys current, and checks tokens against them.
//!
//! A token is rejected for an unknown key only after a refresh that began after the token arrived.
//! Without such a refresh the error is retriable, because the token may be valid.

use std::collections::HashMap;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use highwater_wire::bounded;
use highwater_wire::typed::excerpt;
use http::HeaderValue;
use parking_lot::Mutex;
use ring::digest;
use serde::Deserialize;
use tokio::sync::{Notify, watch};

use super::Authenticator;
use crate::access::tokens::{ExpectedClaims, Identity, KeySet, Token, TokenError};
use crate::cluster::StartError;
use crate::config::{Config, OidcSection};
use crate::env::Clock;
use crate::error::{BrokerError, read_advice};
use crate::net::{Fetcher, Route, wait_until_set};

/// Interval between refreshes while every token has a known key.
const REFRESH_INTERVAL: Duration = Duration::from_secs(300);
/// Interval between refreshes after a failure, and always for a file.
const RETRY_INTERVAL: Duration = Duration::from_secs(5);
/// The minimum interval between refreshes, however many tokens with unknown keys arrive.
const INTERVAL_MIN: Duration = Duration::from_secs(2);
/// Longest time that a login waits for a refresh.
const WAIT_MAX: Duration = Duration::from_secs(5);
/// The maximum number of cached tokens. The cache is cleared when it is full.
const CACHED_MAX: usize = 10_000;

/// The identity provider of `auth.oidc.*`.
pub struct Provider {
    expected: ExpectedClaims,
    source: Source,
    state: watch::Sender<State>,
    refreshes_started: AtomicU64,
    refresh_wanted: Notify,
}

#[derive(Clone, Default)]
struct State {
    /// The keys of the last refresh that succeeded.
    keys: Option<Arc<Keys>>,
    refreshes_finished: u64,
    /// Why the last refresh has failed, if it has.
    refresh_failure: Option<String>,
}

struct Keys {
    set: KeySet,
    /// Tokens that these keys have verified, by hash. A client sends its token with every request.
    verified: Mutex<HashMap<Vec<u8>, Identity>>,
}

enum Source {
    File(PathBuf),
    /// The issuer's discovery document names the address of the keys.
    Discovery {
        fetcher: Fetcher,
        token_file: Option<PathBuf>,
    },
}

impl Provider {
    /// The configured provider, if there is one. The files that it needs must be readable.
    pub fn open(config: &Config) -> Result<Option<Self>, StartError> {
        let OidcSection { issuer, audience, name_claim, jwks_file, ca_file } = &config.auth.oidc;
        let Some(issuer) = issuer.clone() else { return Ok(None) };
        let invalid = |key| move |why| StartError::Config { key, why };
        let mut state = State::default();
        let source = match jwks_file {
            Some(path) => {
                state.set_keys(read_keys(path).map_err(invalid("auth.oidc.jwks_file"))?);
                Source::File(path.clone())
            }
            None => {
                let token_file = config.oidc.token_file.clone();
                if let Some(path) = &token_file {
                    read_token(path).map_err(invalid("auth.oidc.token_file"))?;
                }
                let fetcher = Fetcher::new(
                    "auth.oidc.ca_file",
                    ca_file.as_deref(),
                    Route::ProxyOfEnvironment,
                )?;
                Source::Discovery { fetcher, token_file }
            }
        };
        let expected = ExpectedClaims {
            issuer,
            audience: audience.clone().unwrap_or_default(),
            audience_claim: config.oidc.audience_claim.clone(),
            name_claim: name_claim.clone(),
            groups_claim: config.oidc.groups_claim.clone(),
            requires_groups_claim: config.oidc.require_groups_claim,
        };
        Ok(Some(Self {
            expected,
            source,
            state: watch::Sender::new(state),
            refreshes_started: AtomicU64::new(0),
            refresh_wanted: Notify::new(),
        }))
    }

    /// Verifies a token. The outer error means that its validity cannot be determined at the
    /// moment.
    pub(in crate::service) async fn check(
        &self,
        token: &str,
        clock: &dyn Clock,
    ) -> Result<Result<Identity, TokenError>, BrokerError> {
        let keys = self.state.borrow().keys.clone();
        match self.verify(token, keys.as_deref(), clock) {
            Err(TokenError::UnknownKey) => {}
            outcome => return Ok(outcome),
        }
        let mut states = self.state.subscribe();
        let started_before = self.refreshes_started.load(Ordering::SeqCst);
        self.refresh_wanted.notify_one();
        let wait = async {
            loop {
                let state = states.borrow_and_update().clone();
                match self.verify(token, state.keys.as_deref(), clock) {
                    Err(TokenError::UnknownKey) if state.refreshes_finished <= started_before => {}
                    Err(TokenError::UnknownKey) if state.refresh_failure.is_some() => return None,
                    outcome => return Some(outcome),
                }
                states.changed().await.ok()?;
            }
        };
        let outcome = tokio::time::timeout(WAIT_MAX, wait).await.ok().flatten();
        outcome.ok_or_else(|| BrokerError::NotReady {
            why: format!(
                "the token's signing key is not known yet, and the keys of {} cannot be loaded; \
                 see the broker's log",
                self.expected.issuer
            ),
        })
    }

    fn verify(
        &self,
        token: &str,
        keys: Option<&Keys>,
        clock: &dyn Clock,
    ) -> Result<Identity, TokenError> {
        let now_ms = clock.wall_ms();
        let hash = digest::digest(&digest::SHA256, token.as_bytes());
        let cached = keys.and_then(|keys| keys.verified.lock().get(hash.as_ref()).cloned());
        if let Some(identity) = cached.filter(|it| now_ms < it.expires_at_ms) {
            return Ok(identity);
        }
        let token = Token::parse(token, &self.expected)?;
        let keys = keys.ok_or(TokenError::UnknownKey)?;
        let identity = token.verify(&keys.set, &self.expected, now_ms)?;
        let mut verified = keys.verified.lock();
        if verified.len() >= CACHED_MAX {
            verified.clear();
        }
        verified.insert(hash.as_ref().to_vec(), identity.clone());
        Ok(identity)
    }

    /// Loads the keys, and wakes the logins that wait for them. A failure keeps the old keys.
    async fn refresh(&self) -> Result<(), String> {
        self.refreshes_started.fetch_add(1, Ordering::SeqCst);
        let loaded = self.load().await;
        let mut outcome = Ok(());
        self.state.send_modify(|state| {
            outcome = loaded.map(|keys| state.set_keys(keys));
            state.refreshes_finished += 1;
            state.refresh_failure = outcome.clone().err();
        });
        outcome
    }

    async fn load(&self) -> Result<KeySet, String> {
        #[derive(Deserialize)]
        struct Discovery {
            issuer: String,
            jwks_uri: String,
        }
        let (fetcher, token_file) = match &self.source {
            Source::File(path) => return read_keys(path),
            Source::Discovery { fetcher, token_file } => (fetcher, token_file),
        };
        // Kubernetes rotates the token in its file.
        let authorization = token_file.as_deref().map(read_token).transpose()?;
        let issuer = &self.expected.issuer;
        let url = format!("{}/.well-known/openid-configuration", issuer.trim_end_matches('/'));
        let document = fetcher.get(&url, authorization.as_ref()).await?;
        let discovery: Discovery = serde_json::from_slice(&document)
            .map_err(|_| format!("{url}: is not a JSON object with 'issuer' and 'jwks_uri'"))?;
        if discovery.issuer != *issuer {
            let found = excerpt(&discovery.issuer);
            return Err(format!("{url}: names the issuer '{found}', not auth.oidc.issuer"));
        }
        let document = fetcher.get(&discovery.jwks_uri, authorization.as_ref()).await?;
        KeySet::parse(&document).map_err(|why| format!("{} {why}", discovery.jwks_uri))
    }

    /// Completes when the next refresh is due.
    async fn next_refresh(&self) {
        let is_soon =
            matches!(self.source, Source::File(_)) || self.state.borrow().refresh_failure.is_some();
        let interval = if is_soon { RETRY_INTERVAL } else { REFRESH_INTERVAL };
        tokio::time::sleep(INTERVAL_MIN).await;
        let _ = tokio::time::timeout(interval - INTERVAL_MIN, self.refresh_wanted.notified()).await;
    }

    async fn refresh_forever(&self) {
        let mut last = Ok(());
        loop {
            let outcome = self.refresh().await;
            match &outcome {
                _ if outcome == last => {}
                Ok(()) => tracing::info!("loaded the identity provider's keys"),
                Err(why) => tracing::warn!(
                    why,
                    "cannot load the identity provider's keys; known keys remain valid"
                ),
            }
            last = outcome;
            self.next_refresh().await;
        }
    }
}

impl State {
    /// Installs a key set. A changed set starts with an empty cache, so that tokens signed with a
    /// withdrawn key stop working.
    fn set_keys(&mut self, set: KeySet) {
        if self.keys.as_ref().is_none_or(|keys| keys.set != set) {
            self.keys = Some(Arc::new(Keys { set, verified: Mutex::default() }));
        }
    }
}

fn read_file(path: &Path) -> Result<Vec<u8>, String> {
    let content = std::fs::File::open(path).and_then(bounded::read_config);
    content.map_err(|error| format!("{}: {error}{}", path.display(), read_advice(&error)))
}

fn read_keys(path: &Path) -> Result<KeySet, String> {
    KeySet::parse(&read_file(path)?).map_err(|why| format!("{} {why}", path.display()))
}

/// The `Authorization` header for the bearer token in a file.
fn read_token(path: &Path) -> Result<HeaderValue, String> {
    let content = read_file(path)?;
    let token = content.trim_ascii();
    let header = HeaderValue::from_bytes(&[b"Bearer ", token].concat()).ok();
    let mut header = header
        .filter(|_| !token.is_empty())
        .ok_or_else(|| format!("{} must hold one token on one line", path.display()))?;
    header.set_sensitive(true);
    Ok(header)
}

impl Authenticator {
    /// Keeps the identity provider's keys current, until shutdown.
    pub async fn run_key_refresher(self: Arc<Self>, mut closing: watch::Receiver<bool>) {
        let Some(provider) = &self.provider else { return };
        tokio::select! {
            () = provider.refresh_forever() => {}
            () = wait_until_set(&mut closing) => {}
        }
    }

    /// Returns why the identity provider's keys could not be loaded the last time.
    pub fn key_refresh_failure(&self) -> Option<String> {
        self.provider.as_ref()?.state.borrow().refresh_failure.clone()
    }
}
