//! The keys `mirrors.*`: the clusters from which mirrors copy, and their credentials.

mod import;
mod properties;

pub(super) use self::properties::decode as decode_properties;
use std::collections::BTreeMap;
use std::fmt;
use std::path::{Path, PathBuf};

use highwater_wire::typed::excerpt;

use super::addresses::check_reachable;
use super::keys::{parse_choice, parse_path, parse_text};
use super::{Config, ConfigError, Origin, is_loopback, split_address};
use crate::net::url::REDACTED;

const SOURCE_PREFIX: &str = "mirrors.sources.";
const MECHANISM_VALUES: &str = "PLAIN, SCRAM-SHA-256 or SCRAM-SHA-512";
/// The value of `schemas_ca_file` that selects the system's CAs.
const SYSTEM_CAS: &str = "system";

/// `mirrors.*`.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct MirrorsSection {
    /// How often topics, settings, offsets and schemas are copied, in milliseconds.
    pub sync_interval_ms: u64,
    /// The sources by name. A source is contacted only for a mirror of the same name.
    pub sources: BTreeMap<String, MirrorSource>,
}

impl Default for MirrorsSection {
    fn default() -> Self {
        Self { sync_interval_ms: 5_000, sources: BTreeMap::new() }
    }
}

/// `mirrors.sources.NAME.*`: how to reach one cluster.
#[derive(Clone, Default, PartialEq, Eq)]
#[non_exhaustive]
pub struct MirrorSource {
    /// The addresses of some of its Kafka listeners.
    pub servers: Vec<String>,
    /// Whether they use TLS.
    pub tls: bool,
    /// The CAs that verify its brokers and its schema registry (PEM); `None`: the system's.
    pub ca_file: Option<PathBuf>,
    /// The client certificate (PEM), if the brokers require one.
    pub cert_file: Option<PathBuf>,
    /// The client certificate's private key (PEM).
    pub key_file: Option<PathBuf>,
    /// How `user` logs in.
    pub sasl_mechanism: SaslMechanism,
    /// The SASL user; `None` disables SASL.
    pub user: Option<String>,
    /// The SASL password.
    pub password: Option<String>,
    /// The URLs of its schema registry, separated by commas; `None`: schemas are not copied.
    pub schemas_url: Option<String>,
    /// The registry's user, for HTTP Basic authentication.
    pub schemas_user: Option<String>,
    /// That user's password.
    pub schemas_password: Option<String>,
    /// The CAs that verify the registry instead of `ca_file` (PEM), or `system`.
    pub schemas_ca_file: Option<PathBuf>,
    /// A Kafka client's properties, which loading the configuration has copied to the other fields.
    properties_file: Option<PathBuf>,
    /// The PEM text in that file, by the name of the field whose file it replaces.
    inline_pems: BTreeMap<&'static str, String>,
    /// The properties in that file that have no effect on a mirror.
    unused_properties: Vec<String>,
}

impl fmt::Debug for MirrorSource {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        formatter.debug_map().entries(FIELDS.iter().map(|it| (it.name, (it.get)(self)))).finish()
    }
}

/// How a mirror logs in to its source.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum SaslMechanism {
    /// `PLAIN`, which sends the password itself.
    Plain,
    /// `SCRAM-SHA-256`.
    ScramSha256,
    /// `SCRAM-SHA-512`.
    #[default]
    ScramSha512,
}

impl SaslMechanism {
    /// Returns the mechanism's SASL name.
    pub fn name(self) -> &'static str {
        match self {
            Self::Plain => "PLAIN",
            Self::ScramSha256 => "SCRAM-SHA-256",
            Self::ScramSha512 => "SCRAM-SHA-512",
        }
    }

    fn parse(text: &str) -> Result<Self, String> {
        let mut all = [Self::Plain, Self::ScramSha256, Self::ScramSha512].into_iter();
        all.find(|it| it.name().eq_ignore_ascii_case(text.trim()))
            .ok_or_else(|| format!("expected {MECHANISM_VALUES}"))
    }
}

/// One key of a source.
struct Field {
    name: &'static str,
    values: &'static str,
    set: fn(&mut MirrorSource, &str) -> Result<(), String>,
    get: fn(&MirrorSource) -> String,
}

macro_rules! field {
    ($name:ident, $values:expr, $parse:expr, $show:expr) => {
        Field {
            name: stringify!($name),
            values: $values,
            set: |source, text| $parse(text).map(|value| source.$name = value),
            get: |source| $show(&source.$name),
        }
    };
}

const FIELDS: &[Field] = &[
    field!(properties_file, "a Kafka client's properties file, or empty", parse_file, show_file),
    field!(servers, "HOST:PORT, separated by commas", parse_servers, |it: &[String]| it.join(",")),
    field!(tls, "true or false", |it| parse_choice("false", "true", it), bool::to_string),
    field!(ca_file, "a PEM file, or empty", parse_file, show_file),
    field!(cert_file, "a PEM file, or empty", parse_file, show_file),
    field!(key_file, "a PEM file, or empty", parse_file, show_file),
    field!(sasl_mechanism, MECHANISM_VALUES, SaslMechanism::parse, show_mechanism),
    field!(user, "text, or empty", parse_credential, show_text),
    field!(password, "text, or empty", parse_credential, show_secret),
    field!(schemas_url, "http:// or https:// URLs, or empty", parse_urls, show_text),
    field!(schemas_user, "text, or empty", parse_credential, show_text),
    field!(schemas_password, "text, or empty", parse_credential, show_secret),
    field!(schemas_ca_file, "a PEM file, system, or empty", parse_file, show_file),
];

fn parse_servers(text: &str) -> Result<Vec<String>, String> {
    if text.contains('@') {
        return Err("expected HOST:PORT: set credentials with user and password".to_owned());
    }
    let check = |server: String| match check_reachable(&server) {
        Ok(()) => Ok(server),
        Err(why) => Err(format!("'{}' {why}", excerpt(&server))),
    };
    text.split(',').filter_map(parse_text).map(check).collect()
}

fn parse_file(text: &str) -> Result<Option<PathBuf>, String> {
    parse_text(text).map(|text| parse_path(&text)).transpose()
}

/// Keeps spaces, which may be part of a password.
fn parse_credential(text: &str) -> Result<Option<String>, String> {
    match text {
        "" => Ok(None),
        REDACTED => Err("is the placeholder of 'config print': set the real value".to_owned()),
        _ if text.contains(char::is_control) => Err("contains a control character".to_owned()),
        _ => Ok(Some(text.to_owned())),
    }
}

fn parse_urls(text: &str) -> Result<Option<String>, String> {
    let Some(urls) = parse_text(text) else { return Ok(None) };
    if urls.contains('@') {
        return Err("set credentials with schemas_user and schemas_password".to_owned());
    }
    for url in urls.split(',').map(str::trim) {
        let uri = url.parse::<http::Uri>().ok().filter(|_| !url.contains(['?', '#']));
        if !matches!(uri.as_ref().and_then(http::Uri::scheme_str), Some("http" | "https")) {
            return Err("expected http:// or https:// URLs, without a query".to_owned());
        }
    }
    Ok(Some(urls))
}

fn show_file(path: &Option<PathBuf>) -> String {
    path.as_ref().map(|path| path.display().to_string()).unwrap_or_default()
}

fn show_mechanism(mechanism: &SaslMechanism) -> String {
    mechanism.name().to_owned()
}

fn show_text(text: &Option<String>) -> String {
    text.clone().unwrap_or_default()
}

fn show_secret(secret: &Option<String>) -> String {
    if secret.is_some() { REDACTED.to_owned() } else { String::new() }
}

/// A key of the form `mirrors.sources.NAME.FIELD`.
pub(super) struct SourceKey<'a> {
    source: &'a str,
    field: &'static Field,
}

impl<'a> SourceKey<'a> {
    pub(super) fn parse(key: &'a str) -> Option<Self> {
        let (source, field) = key.strip_prefix(SOURCE_PREFIX)?.rsplit_once('.')?;
        Some(Self { source, field: FIELDS.iter().find(|known| known.name == field)? })
    }

    pub(super) fn set(&self, mirrors: &mut MirrorsSection, text: &str) -> Result<(), String> {
        let is_legal = |c: char| matches!(c, 'a'..='z' | '0'..='9' | '-' | '_');
        if !(1..=32).contains(&self.source.len()) || !self.source.chars().all(is_legal) {
            let why = "a source's name must be 1 to 32 characters from a-z, 0-9, '-' and '_'";
            return Err(why.to_owned());
        }
        (self.field.set)(mirrors.sources.entry(self.source.to_owned()).or_default(), text)
    }
}

/// Returns the nearest valid key, if `key` looks like one of a source.
pub(super) fn nearest(key: &str) -> Option<String> {
    let (section, field) = key.rsplit_once('.').filter(|_| key.starts_with("mirror"))?;
    let source = section.rsplit_once('.')?.1;
    let source = if source.starts_with("source") { "NAME".to_owned() } else { excerpt(source) };
    let distance = |name: &&str| (!field.contains(*name), strsim::levenshtein(field, name));
    let field = FIELDS.iter().map(|known| known.name).min_by_key(distance)?;
    Some(format!("{SOURCE_PREFIX}{source}.{field}"))
}

/// Returns the fix, if `key` is a Kafka client's property, alone or in the table of a source.
pub(super) fn misplaced_property(key: &str) -> Option<String> {
    let in_source = key.strip_prefix(SOURCE_PREFIX).and_then(|rest| rest.split_once('.'));
    let (source, property) = in_source.unwrap_or(("NAME", key));
    if !import::is_kafka_property(property) {
        return None;
    }
    let prefix = format!("{SOURCE_PREFIX}{}", excerpt(source));
    let own_key = match property {
        "bootstrap.servers" => format!("set {prefix}.servers, or "),
        _ => String::new(),
    };
    Some(format!(
        "is a Kafka client's property: for a mirror, {own_key}name the client's file in {prefix}.properties_file"
    ))
}

impl Config {
    /// Completes each source from its `properties_file`. The source's own keys take precedence.
    pub(super) fn read_properties_files(
        &mut self,
        read_text: fn(&Path, &Origin) -> Result<String, ConfigError>,
    ) -> Result<(), ConfigError> {
        for (name, source) in &mut self.mirrors.sources {
            let Some(path) = source.properties_file.clone() else { continue };
            let key_of = |field: &str| format!("{SOURCE_PREFIX}{name}.{field}");
            let key = key_of("properties_file");
            let text = read_text(&path, self.origins.get(&key).unwrap_or(&Origin::Default))?;
            let fields = FIELDS.iter().map(|field| field.name);
            let configured = fields.filter(|it| self.origins.contains_key(&key_of(it))).collect();
            let imported = import::import(source, &path, &text, configured).map_err(|why| {
                ConfigError::Conflict { key, why: format!("{}: {why}", path.display()) }
            })?;
            for field in imported {
                self.origins.insert(key_of(field), Origin::File(path.clone()));
            }
        }
        Ok(())
    }
}

impl MirrorsSection {
    /// Returns each source's keys, with their values and the accepted values.
    pub(super) fn lines(&self) -> impl Iterator<Item = (String, String, &'static str)> {
        self.sources.iter().flat_map(|(name, source)| {
            FIELDS.iter().map(move |field| {
                (format!("{SOURCE_PREFIX}{name}.{}", field.name), (field.get)(source), field.values)
            })
        })
    }

    pub(super) fn validate(&self) -> Result<(), ConfigError> {
        for (name, source) in &self.sources {
            source.validate().map_err(|(field, why)| ConfigError::Conflict {
                key: format!("{SOURCE_PREFIX}{name}.{field}"),
                why,
            })?;
        }
        Ok(())
    }

    /// Warns of each password that other machines would receive unencrypted, and of unused properties.
    pub(super) fn warnings(&self) -> Vec<String> {
        let exposed = self.sources.iter().flat_map(|(name, source)| {
            source.exposed_passwords().map(move |field| format!("{SOURCE_PREFIX}{name}.{field}"))
        });
        let exposed = exposed.map(|key| format!("{key} is sent to another machine without TLS"));
        let with_unused = self.sources.iter().filter(|(_, it)| !it.unused_properties.is_empty());
        let unused = with_unused.map(|(name, source)| {
            let properties = source.unused_properties.join(", ");
            format!("{SOURCE_PREFIX}{name}.properties_file: a mirror does not use {properties}")
        });
        exposed.chain(unused).collect()
    }
}

impl MirrorSource {
    fn has(&self, field: &str) -> bool {
        FIELDS.iter().any(|known| known.name == field && !(known.get)(self).is_empty())
            || self.inline_pems.contains_key(field)
    }

    /// Returns the PEM text that replaces the file `field`, and the properties file that holds it.
    pub(crate) fn inline_pem(&self, field: &str) -> Option<(&Path, &str)> {
        Some((self.properties_file.as_deref()?, self.inline_pems.get(field)?.as_str()))
    }

    /// Returns the source with its registry's CAs in place of its brokers'.
    pub(crate) fn with_registry_cas(&self) -> Self {
        let mut source = self.clone();
        if let Some(file) = &self.schemas_ca_file {
            source.ca_file = (file != Path::new(SYSTEM_CAS)).then(|| file.clone());
            source.inline_pems.remove("ca_file");
        }
        source
    }

    /// The error names the field to change.
    fn validate(&self) -> Result<(), (&'static str, String)> {
        if self.servers.is_empty() {
            return Err(("servers", "is missing: set the source's Kafka addresses".to_owned()));
        }
        for (field, required) in [
            ("cert_file", "key_file"),
            ("key_file", "cert_file"),
            ("user", "password"),
            ("password", "user"),
            ("schemas_user", "schemas_password"),
            ("schemas_password", "schemas_user"),
            ("schemas_user", "schemas_url"),
            ("schemas_ca_file", "schemas_url"),
        ] {
            if self.has(field) && !self.has(required) {
                return Err((required, format!("is missing: {field} requires it")));
            }
        }
        if self.sasl_mechanism != SaslMechanism::default() && self.user.is_none() {
            return Err(("user", "is missing: sasl_mechanism requires it".to_owned()));
        }
        let has_broker_ca = self.ca_file.is_some() && self.registry_hosts("https").is_empty();
        if !self.tls && (self.cert_file.is_some() || has_broker_ca) {
            return Err(("tls", "must be true with ca_file or cert_file".to_owned()));
        }
        Ok(())
    }

    /// Returns each of the registry's URLs, without a trailing slash.
    pub(crate) fn registry_urls(&self) -> Vec<&str> {
        let urls = self.schemas_url.iter().flat_map(|urls| urls.split(','));
        urls.map(|url| url.trim().trim_end_matches('/')).collect()
    }

    /// Returns the hosts of the registry's URLs that have this scheme.
    fn registry_hosts(&self, scheme: &str) -> Vec<String> {
        let hosts = self.registry_urls().into_iter().filter_map(|url| {
            let uri: http::Uri = url.parse().ok()?;
            let host = uri.host().filter(|_| uri.scheme_str() == Some(scheme))?;
            Some(host.trim_matches(['[', ']']).to_owned())
        });
        hosts.collect()
    }

    fn exposed_passwords(&self) -> impl Iterator<Item = &'static str> {
        let mut hosts = self.servers.iter().filter_map(|server| split_address(server).ok());
        let to_brokers = !self.tls
            && self.sasl_mechanism == SaslMechanism::Plain
            && hosts.any(|(host, _)| !is_loopback(host));
        let to_registry = self.schemas_password.is_some()
            && self.registry_hosts("http").iter().any(|host| !is_loopback(host));
        to_brokers
            .then_some("password")
            .into_iter()
            .chain(to_registry.then_some("schemas_password"))
    }
}

#[cfg(test)]
mod tests {
    use super::super::Flags;
    use super::*;

    const SECRET: &str = "hunter2";

    fn load(fields: &[&str]) -> Result<Config, ConfigError> {
        let fields = ["servers=kafka.invalid:9092"].iter().chain(fields);
        let set = fields.map(|field| format!("mirrors.sources.old.{field}")).collect();
        Config::load(&Flags { set, ..Flags::default() }, Vec::new())
    }

    #[test]
    fn source_is_merged_from_file_environment_and_flags_and_hides_its_password() {
        let dir = tempfile::tempdir().unwrap();
        let (file, secret) = (dir.path().join("broker.toml"), dir.path().join("secret"));
        std::fs::write(&file, "[mirrors.sources.old]\nservers = ['a:1', 'b:2']\ntls = true")
            .unwrap();
        std::fs::write(&secret, format!("{SECRET}\n")).unwrap();
        let environment = [("PASSWORD_FILE", secret.to_str().unwrap()), ("CA_FILE", "/ca.pem")]
            .map(|(name, it)| (format!("HIGHWATER__MIRRORS__SOURCES__OLD__{name}"), it.to_owned()));
        let set = vec!["mirrors.sources.old.user=ada".to_owned()];
        let flags = Flags { config: Some(file), set, ..Flags::default() };
        let config = Config::load(&flags, environment.to_vec()).unwrap();
        let source = &config.mirrors.sources["old"];
        assert_eq!(source.servers, ["a:1", "b:2"]);
        assert_eq!(source.password.as_deref(), Some(SECRET));
        assert_eq!(source.ca_file, Some(PathBuf::from("/ca.pem")));
        let shown = format!("{config:?} {:?}", config.lines());
        assert!(shown.contains("mirrors.sources.old.password") && !shown.contains(SECRET));
    }

    #[test]
    fn mistakes_are_explained_without_secrets() {
        for (field, expected) in [
            ("servers=", "old.servers: is missing"),
            ("servers=SSL://kafka:9092", "is not HOST:PORT"),
            ("servers=ada:hunter2@kafka:9092", "with user and password"),
            ("bootstrap_servers=kafka:9092", "did you mean 'mirrors.sources.old.servers'"),
            ("x.servers=kafka:9092", "a source's name"),
            ("password=hunter2", "old.user: is missing"),
            ("password=hunter2\n", "control character"),
            ("sasl_mechanism=GSSAPI", MECHANISM_VALUES),
            ("ca_file=/ca.pem", "old.tls: must be true"),
            ("schemas_url=registry:8081", "https:// URL"),
            ("schemas_url=https://ada:hunter2@registry", "schemas_password"),
        ] {
            let error = load(&[field]).unwrap_err().to_string();
            assert!(error.contains(expected) && !error.contains(SECRET), "{field}: {error}");
        }
    }

    #[test]
    fn plain_password_without_tls_gets_a_warning() {
        for (tls, count) in [("tls=false", 1), ("tls=true", 0)] {
            let config = load(&["user=ada", "password=x", "sasl_mechanism=plain", tls]).unwrap();
            assert_eq!(config.warnings().len(), count);
        }
    }
}
