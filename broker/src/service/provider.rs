//! The identity provider whose tokens are taken.
//!
//! Owns: its keys, and asking for them again. Never: opens an address that neither the configuration nor the provider itself names.

use std::collections::HashMap;
use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;

use parking_lot::Mutex;
use ring::digest;
use serde::Deserialize;
use tokio::sync::{Notify, watch};

use super::Service;
use crate::access::tokens::{Doubt, Expected, KeySet, Named};
use crate::cluster::StartError;
use crate::config::OidcSection;
use crate::net::{Fetcher, turned_on};

/// Where the key stands that names the file.
const FILE_KEY: &str = "auth.oidc.jwks_file";
/// How old the keys may become. Providers publish new ones well before they use them.
const AGE_MAX: Duration = Duration::from_secs(300);
/// Shortest time between two looks, whatever tokens are shown.
const PAUSE_MIN: Duration = Duration::from_secs(60);
/// How soon it is looked again while nothing is known, and always at a file.
const PAUSE_SHORT: Duration = Duration::from_secs(5);
/// Tokens that are remembered as right; with more all are forgotten.
const REMEMBERED_MAX: usize = 10_000;

/// See the module.
pub(crate) struct Provider {
    expected: Expected,
    source: Source,
    known: Mutex<Known>,
    /// A token is signed with a key that is not known.
    wanted: Notify,
}

#[derive(Default)]
struct Known {
    keys: Option<Arc<KeySet>>,
    /// Tokens whose signatures are right, by their hashes: each call shows one.
    checked: HashMap<Vec<u8>, Named>,
}

enum Source {
    File(PathBuf),
    /// The issuer says where its keys are.
    Issuer(Fetcher),
}

impl Provider {
    /// The one that the configuration names, if it names one. A file of keys must be there.
    pub(crate) fn open(section: &OidcSection) -> Result<Option<Self>, StartError> {
        let OidcSection { issuer, audience, name_claim, jwks_file, ca_file } = section;
        let Some(issuer) = issuer.clone() else { return Ok(None) };
        let mut known = Known::default();
        let source = match jwks_file {
            Some(path) => {
                let keys =
                    read_file(path).map_err(|why| StartError::Config { key: FILE_KEY, why })?;
                known.keys = Some(Arc::new(keys));
                Source::File(path.clone())
            }
            None => Source::Issuer(Fetcher::new("auth.oidc.ca_file", ca_file.as_deref())?),
        };
        let audience = audience.clone().unwrap_or_default();
        let expected = Expected { issuer, audience, name_claim: name_claim.clone() };
        Ok(Some(Self { expected, source, known: Mutex::new(known), wanted: Notify::new() }))
    }

    /// Whom a token names. The error says why it does not count.
    pub(super) fn check(&self, token: &str, now_ms: i64) -> Result<Named, String> {
        let hash = digest::digest(&digest::SHA256, token.as_bytes()).as_ref().to_vec();
        let keys = {
            let known = self.known.lock();
            let checked = known.checked.get(&hash).filter(|named| now_ms < named.ends_ms);
            if let Some(named) = checked {
                return Ok(named.clone());
            }
            known.keys.clone()
        };
        let Some(keys) = keys else {
            return Err(format!(
                "the keys of {} are not known yet, so no token can be checked; the broker's log says why",
                self.expected.issuer
            ));
        };
        let named = keys.check(token, &self.expected, now_ms).map_err(|doubt| {
            if doubt == Doubt::UnknownKey {
                self.wanted.notify_one();
            }
            doubt.to_string()
        })?;
        let mut known = self.known.lock();
        if known.checked.len() >= REMEMBERED_MAX {
            known.checked.clear();
        }
        known.checked.insert(hash, named.clone());
        Ok(named)
    }

    async fn load(&self) -> Result<KeySet, String> {
        let fetcher = match &self.source {
            Source::File(path) => return read_file(path),
            Source::Issuer(fetcher) => fetcher,
        };
        #[derive(Deserialize)]
        struct Description {
            issuer: String,
            jwks_uri: String,
        }
        let issuer = &self.expected.issuer;
        let place = format!("{}/.well-known/openid-configuration", issuer.trim_end_matches('/'));
        let described = fetcher.get(&place).await?;
        let description: Description = serde_json::from_slice(&described)
            .map_err(|_| format!("{place}: names no issuer with a jwks_uri"))?;
        if description.issuer != *issuer {
            return Err(format!("{place}: is about another issuer, '{}'", description.issuer));
        }
        let document = fetcher.get(&description.jwks_uri).await?;
        KeySet::read(&document).map_err(|why| format!("{} {why}", description.jwks_uri))
    }

    /// Takes in other keys: what was signed with those of before is checked anew.
    fn learn(&self, keys: KeySet) {
        *self.known.lock() = Known { keys: Some(Arc::new(keys)), checked: HashMap::new() };
    }

    /// Completes when the keys are to be looked at again.
    async fn is_due(&self) {
        if matches!(self.source, Source::File(_)) || self.known.lock().keys.is_none() {
            return tokio::time::sleep(PAUSE_SHORT).await;
        }
        tokio::time::sleep(PAUSE_MIN).await;
        let _ = tokio::time::timeout(AGE_MAX - PAUSE_MIN, self.wanted.notified()).await;
    }
}

fn read_file(path: &std::path::Path) -> Result<KeySet, String> {
    let named = path.display();
    let document = std::fs::File::open(path).and_then(highwater_proto::bounded::read_config);
    let document = document.map_err(|error| format!("{named}: {error}"))?;
    KeySet::read(&document).map_err(|why| format!("{named} {why}"))
}

impl Service {
    /// Keeps the identity provider's keys up to date, until closing.
    pub(crate) async fn keep_provider(self: Arc<Self>, mut closing: watch::Receiver<bool>) {
        let Some(provider) = &self.provider else { return };
        loop {
            match provider.load().await {
                Ok(keys) => provider.learn(keys),
                Err(why) => tracing::warn!(
                    why,
                    "the identity provider's keys cannot be had; those that are known go on counting"
                ),
            }
            tokio::select! {
                () = provider.is_due() => {}
                () = turned_on(&mut closing) => return,
            }
        }
    }
}
