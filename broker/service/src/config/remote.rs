//! The keys `remote.*`: the object store of tiered storage.

use std::fmt;
use std::path::PathBuf;
use std::time::Duration;

use highwater_remote::{Credentials, StoreConfig, StoreUrl};

use super::ConfigError;
use super::keys::{Key, parse_choice, parse_number, parse_text};
use crate::net::url::{REDACTED, redacted};

/// The longest interval that `remote.scrub_interval_ms = auto` chooses.
const AUTO_SCRUB_INTERVAL_MS_MAX: u64 = 3_600_000;

/// `remote.*`.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct RemoteSection {
    /// `s3://BUCKET/PREFIX`, the same on every node; `None` disables tiered storage.
    pub url: Option<String>,
    /// The address of an S3-compatible store; `None`: Amazon S3.
    pub endpoint: Option<String>,
    /// The bucket's region.
    pub region: String,
    /// Whether the bucket is in a request's path instead of its host; `None`: with an endpoint.
    pub path_style: Option<bool>,
    /// Whether the machine's or pod's role is used instead of keys.
    pub uses_machine_credentials: bool,
    /// The ID of the access key. [`Self::set_secret_access_key`] sets its secret.
    pub access_key_id: Option<String>,
    secret_access_key: Option<Secret>,
    /// The CAs that verify the store's certificate (PEM); `None`: the system's.
    pub ca_file: Option<PathBuf>,
    /// Disk space for downloaded records.
    pub cache_bytes: u64,
    /// The longest that records wait for others to fill an object, in milliseconds.
    pub upload_ms_max: u64,
    /// How long objects outlive their topic's deletion or a recovery, in milliseconds.
    pub delete_after_ms: u64,
    /// The time between two scrubs of a partition, in milliseconds; 0 disables them. `None`:
    /// [`Self::upload_ms_max`], but at most an hour.
    pub scrub_interval_ms: Option<u64>,
}

#[derive(Clone, PartialEq, Eq)]
struct Secret(String);

impl fmt::Debug for Secret {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        formatter.write_str(REDACTED)
    }
}

impl Default for RemoteSection {
    fn default() -> Self {
        Self {
            url: None,
            endpoint: None,
            region: "us-east-1".to_owned(),
            path_style: None,
            uses_machine_credentials: false,
            access_key_id: None,
            secret_access_key: None,
            ca_file: None,
            cache_bytes: 1 << 30,
            upload_ms_max: 3_600_000,
            delete_after_ms: 86_400_000,
            scrub_interval_ms: None,
        }
    }
}

impl RemoteSection {
    /// Whether the node has a store.
    pub fn is_configured(&self) -> bool {
        self.url.is_some()
    }

    /// Sets the access key's secret. Empty text unsets it.
    pub fn set_secret_access_key(&mut self, secret: &str) {
        self.secret_access_key = parse_text(secret).map(Secret);
    }

    /// Returns the time between two scrubs of a partition, unless they are disabled.
    pub fn scrub_interval(&self) -> Option<Duration> {
        let auto = self.upload_ms_max.min(AUTO_SCRUB_INTERVAL_MS_MAX);
        Some(self.scrub_interval_ms.unwrap_or(auto)).filter(|ms| *ms > 0).map(Duration::from_millis)
    }

    /// Checks that the keys are consistent, and returns the settings of the store, if there is one.
    pub fn to_store_config(&self) -> Result<Option<StoreConfig>, ConfigError> {
        let Some(url) = &self.url else {
            return match self.endpoint {
                Some(_) => Err(conflict(URL.name, "is missing: remote.endpoint requires it")),
                None => Ok(None),
            };
        };
        Ok(Some(StoreConfig {
            url: url.parse::<StoreUrl>().map_err(|error| conflict(URL.name, &error.message))?,
            endpoint: self.endpoint.clone(),
            region: self.region.clone(),
            path_style: self.path_style,
            credentials: self.credentials()?,
            ca_file: self.ca_file.clone(),
        }))
    }

    fn credentials(&self) -> Result<Credentials, ConfigError> {
        const MISSING: &str = "is missing: set remote.access_key_id and remote.secret_access_key, \
                               or remote.credentials = machine";
        match (self.uses_machine_credentials, &self.access_key_id, &self.secret_access_key) {
            (false, Some(id), Some(Secret(secret))) => Ok(Credentials::Keys {
                access_key_id: id.clone(),
                secret_access_key: secret.clone(),
                session_token: None,
            }),
            (false, None, _) => Err(conflict(ACCESS_KEY_ID.name, MISSING)),
            (false, _, None) => Err(conflict(SECRET_ACCESS_KEY.name, MISSING)),
            (true, None, None) => Ok(Credentials::Machine),
            (true, ..) => Err(conflict(
                CREDENTIALS.name,
                "is 'machine', but an access key is set too: remove one of them",
            )),
        }
    }
}

fn conflict(key: &str, why: &str) -> ConfigError {
    ConfigError::Conflict { key: key.to_owned(), why: why.to_owned() }
}

macro_rules! text {
    ($field:ident, $values:literal) => {
        Key {
            name: concat!("remote.", stringify!($field)),
            values: $values,
            set: |config, text| {
                config.remote.$field = parse_text(text);
                Ok(())
            },
            get: |config| config.remote.$field.as_deref().map(redacted).unwrap_or_default(),
        }
    };
}

pub(super) const URL: Key = text!(url, "s3://BUCKET/PREFIX, or empty");
pub(super) const ENDPOINT: Key = text!(endpoint, "an http:// or https:// address, or empty");
pub(super) const ACCESS_KEY_ID: Key = text!(access_key_id, "a key's ID, or empty");

pub(super) const SECRET_ACCESS_KEY: Key = Key {
    name: "remote.secret_access_key",
    values: "a key's secret, or empty",
    set: |config, text| {
        config.remote.set_secret_access_key(text);
        Ok(())
    },
    get: |config| config.remote.secret_access_key.as_ref().map_or("", |_| REDACTED).to_owned(),
};

pub(super) const REGION: Key = Key {
    name: "remote.region",
    values: "a region, such as eu-west-1",
    set: |config, text| {
        config.remote.region = parse_text(text).ok_or("expected a region, such as eu-west-1")?;
        Ok(())
    },
    get: |config| config.remote.region.clone(),
};

pub(super) const PATH_STYLE: Key = Key {
    name: "remote.path_style",
    values: "true, false, or auto: true with an endpoint",
    set: |config, text| {
        config.remote.path_style = match text.trim() {
            "auto" => None,
            text => Some(text.parse().map_err(|_| "expected true, false or auto")?),
        };
        Ok(())
    },
    get: |config| config.remote.path_style.map_or_else(|| "auto".to_owned(), |it| it.to_string()),
};

pub(super) const SCRUB_INTERVAL: Key = Key {
    name: "remote.scrub_interval_ms",
    values: "a number in 0..=2_592_000_000, or auto",
    set: |config, text| {
        config.remote.scrub_interval_ms = match text.trim() {
            "auto" => None,
            _ => Some(parse_number("remote.scrub_interval_ms", text, 0..=2_592_000_000)?),
        };
        Ok(())
    },
    get: |config| {
        config.remote.scrub_interval_ms.map_or_else(|| "auto".to_owned(), |ms| ms.to_string())
    },
};

pub(super) const CREDENTIALS: Key = Key {
    name: "remote.credentials",
    values: "keys or machine",
    set: |config, text| {
        config.remote.uses_machine_credentials = parse_choice("keys", "machine", text)?;
        Ok(())
    },
    get: |config| {
        if config.remote.uses_machine_credentials { "machine" } else { "keys" }.to_owned()
    },
};

#[cfg(test)]
mod tests {
    use super::*;
    use crate::config::{Config, Flags};

    const BUCKET: &str = "remote.url=s3://events/tiers";
    const ID: &str = "remote.access_key_id=id";
    const SECRET: &str = "remote.secret_access_key=hunter2";

    fn load(set: &[&str]) -> Result<Config, ConfigError> {
        let set = set.iter().map(|it| (*it).to_owned()).collect();
        Config::load(&Flags { set, ..Flags::default() }, [])
    }

    #[test]
    fn incomplete_settings_are_rejected_with_their_key() {
        for (set, key) in [
            (&[BUCKET][..], "remote.access_key_id"),
            (&[BUCKET, ID], "remote.secret_access_key"),
            (&[BUCKET, ID, SECRET, "remote.credentials=machine"], "remote.credentials"),
            (&["remote.endpoint=http://127.0.0.1:9000"], "remote.url"),
            (&["remote.url=/var/tiers", ID, SECRET], "remote.url"),
        ] {
            let error = load(set).unwrap_err();
            assert!(
                matches!(&error, ConfigError::Conflict { key: it, .. } if it == key),
                "{error}"
            );
        }
    }

    #[test]
    fn secret_is_never_printed() {
        let config = load(&[BUCKET, ID, SECRET]).unwrap();
        let in_url = load(&["remote.url=s3://id:hunter2@events", ID, SECRET]).unwrap_err();
        let printed = format!("{config:?} {:?} {in_url}", config.lines());
        assert!(!printed.contains("hunter2"), "{printed}");
    }
}
