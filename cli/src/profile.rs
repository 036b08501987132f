//! Profiles: named connection settings, stored in a TOML file.

use std::collections::BTreeMap;
use std::fmt;
use std::fs;
use std::io::{self, Write};
use std::path::{Path, PathBuf};

use highwater_client::bounded;
use highwater_client::{Client, ClientBuilder, SERVERS_VARIABLE};
use serde::{Deserialize, Serialize};

use crate::args::{self, PROFILE_VARIABLE};
use crate::failure::{Exit, Failure};

/// The contents of the profile file.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub(crate) struct Profiles {
    /// The name of the default profile.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(crate) current: Option<String>,
    /// All profiles by name.
    #[serde(default)]
    pub(crate) profiles: BTreeMap<String, Profile>,
}

/// Broker addresses, TLS files and credentials.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub(crate) struct Profile {
    /// Comma-separated `host:port` addresses, prefixed with `https://` for TLS.
    pub(crate) servers: String,
    /// CA certificates to trust.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(crate) ca_file: Option<PathBuf>,
    /// Client certificate.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(crate) cert_file: Option<PathBuf>,
    /// The client certificate's private key.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(crate) key_file: Option<PathBuf>,
    /// A file with an API key.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(crate) api_key_file: Option<PathBuf>,
    /// The user to authenticate as.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(crate) user: Option<String>,
    /// A file with the user's password.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(crate) password_file: Option<PathBuf>,
}

impl Profile {
    /// Overrides the TLS files with those given on the command line.
    pub(crate) fn with_tls(self, tls: args::Tls) -> Self {
        let non_empty = |path: Option<PathBuf>| path.filter(|path| !path.is_empty());
        Self {
            ca_file: non_empty(tls.ca_file).or(self.ca_file),
            cert_file: non_empty(tls.cert_file).or(self.cert_file),
            key_file: non_empty(tls.key_file).or(self.key_file),
            ..self
        }
    }

    /// Overrides the credentials with those given on the command line. An API key or a user
    /// replaces all of the profile's credentials.
    pub(crate) fn with_credentials(self, credentials: args::Credentials) -> Self {
        let args::Credentials { api_key_file, as_user, password_file } = credentials;
        if api_key_file.is_some() || as_user.is_some() {
            return Self { api_key_file, user: as_user, password_file, ..self };
        }
        Self { password_file: password_file.or(self.password_file), ..self }
    }

    /// Whether the profile uses TLS.
    pub(crate) fn uses_tls(&self) -> bool {
        let servers = self.servers.trim_start().to_ascii_lowercase();
        self.cert_file.is_some() || self.ca_file.is_some() || servers.starts_with("https://")
    }

    /// Whether the profile uses TLS without a client certificate.
    pub(crate) fn lacks_client_certificate(&self) -> bool {
        self.uses_tls() && self.cert_file.is_none()
    }

    /// Returns a client builder configured with this profile.
    pub(crate) fn builder(&self) -> Result<ClientBuilder, Failure> {
        let mut builder = Client::builder().servers(self.servers.as_str());
        if let Some(path) = &self.ca_file {
            builder = builder.tls_ca_file(path);
        }
        let env_var = args::env_var("HIGHWATER_API_KEY");
        builder = match (&self.api_key_file, &self.user, &self.password_file) {
            (Some(path), ..) => builder.api_key(read_secret(path)?),
            (None, Some(user), Some(path)) => builder.user(user, read_secret(path)?),
            (None, Some(_), None) => {
                return Err(Failure::usage("--user requires a password")
                    .hint("pass it with --password-file FILE"));
            }
            (None, None, _) => match env_var {
                Some(key) => builder.api_key(key),
                None => match args::env_var("HIGHWATER_API_KEY_FILE") {
                    Some(path) => builder.api_key_file(path),
                    None => builder,
                },
            },
        };
        match (&self.cert_file, &self.key_file) {
            (None, None) => Ok(builder),
            (Some(certificate), Some(key)) => Ok(builder.tls_identity_files(certificate, key)),
            _ => Err(Failure::new(
                Exit::Usage,
                "a client certificate and its key must be given together",
            )
            .hint("pass both --cert-file and --key-file, or neither")),
        }
    }
}

impl From<String> for Profile {
    fn from(servers: String) -> Self {
        Self {
            servers,
            ca_file: None,
            cert_file: None,
            key_file: None,
            api_key_file: None,
            user: None,
            password_file: None,
        }
    }
}

impl Profiles {
    /// Reads the profile file. A missing file is treated as empty.
    pub(crate) fn load(path: &Path) -> Result<Self, Failure> {
        match fs::File::open(path).and_then(bounded::read_config_text) {
            Ok(text) => Self::parse(&text).map_err(|cause| {
                Failure::error(format!("{}: {cause}", path.display()))
                    .hint("correct the file, or delete it and create the profiles again")
            }),
            // The target of a dangling link may be on a volume that is not mounted.
            Err(error) if error.kind() == io::ErrorKind::NotFound && path.read_link().is_err() => {
                Ok(Self::default())
            }
            Err(error) => Err(Failure::error(format!("{}: {error}", path.display()))),
        }
    }

    fn parse(text: &str) -> Result<Self, String> {
        // The parser's own report quotes the line, which may hold a misplaced password.
        toml::from_str(text).map_err(|error| {
            match error.span().and_then(|span| text.get(..span.start)) {
                Some(before) => format!("line {}: {}", before.split('\n').count(), error.message()),
                None => error.message().to_owned(),
            }
        })
    }

    /// Replaces the profile file atomically.
    pub(crate) fn save(&self, path: &Path) -> Result<(), Failure> {
        let failed = |error: io::Error| Failure::error(format!("{}: {error}", path.display()));
        let text = toml::to_string(self).map_err(|error| Failure::error(error.to_string()))?;
        if let Some(dir) = path.parent() {
            fs::create_dir_all(dir).map_err(failed)?;
        }
        let new = path.with_extension("toml.new");
        let mut file = fs::File::create(&new).map_err(failed)?;
        file.write_all(text.as_bytes()).map_err(failed)?;
        // Otherwise a power cut could leave an empty file, which is valid and has no profiles.
        highwater_platform::sync_all(&file).map_err(failed)?;
        fs::rename(&new, path).map_err(failed)
    }

    /// Returns the profile with this name.
    pub(crate) fn get(&self, name: &str) -> Result<&Profile, Failure> {
        self.profiles.get(name).ok_or_else(|| {
            Failure::new(Exit::NotFound, format!("profile '{name}' does not exist"))
                .hint("'broker-cli profile list' shows the profiles")
        })
    }
}

/// Reads a secret from a file, stripping any byte order mark and trailing newlines.
pub(crate) fn read_secret(path: &Path) -> Result<String, Failure> {
    let text = fs::File::open(path)
        .and_then(bounded::read_config_text)
        .map_err(|error| Failure::error(format!("{}: {error}", path.display())))?;
    let text = text.trim_end_matches(['\n', '\r']);
    match text.is_empty() {
        true => Err(Failure::usage(format!("{} is empty", path.display()))),
        false => Ok(text.to_owned()),
    }
}

/// Returns the path of the profile file.
pub(crate) fn file_path() -> Result<PathBuf, Failure> {
    args::config_file().ok_or_else(|| {
        Failure::error("cannot locate the profile file: HOME is not set")
            .hint("set HIGHWATER_CLI_CONFIG to its path")
    })
}

/// The setting that has selected a cluster.
#[derive(Debug, PartialEq, Eq)]
pub(crate) enum Source {
    ServerOption,
    /// `--profile` or `HIGHWATER_PROFILE`.
    NamedProfile(String),
    ServersVariable,
    DefaultProfile(String),
    Loopback,
}

impl Source {
    pub(crate) fn is_profile(&self, name: &str) -> bool {
        matches!(self, Self::NamedProfile(own) | Self::DefaultProfile(own) if own == name)
    }
}

impl fmt::Display for Source {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::ServerOption => write!(formatter, "from --server"),
            Self::NamedProfile(name) | Self::DefaultProfile(name) => {
                write!(formatter, "profile {name}")
            }
            Self::ServersVariable => write!(formatter, "from {SERVERS_VARIABLE}"),
            Self::Loopback => write!(formatter, "the default address"),
        }
    }
}

/// Resolves the connection settings: `--server`, then `--profile`, then `HIGHWATER_SERVERS`, then
/// the default profile, then loopback.
pub(crate) fn resolve(
    server: Option<String>,
    profile: Option<&str>,
    env_var: Option<String>,
    load: impl Fn() -> Result<Profiles, Failure>,
) -> Result<(Profile, Source), Failure> {
    if let Some(server) = server {
        return Ok((server.into(), Source::ServerOption));
    }
    if let Some(name) = profile {
        let is_inherited = args::env_var(PROFILE_VARIABLE).is_some_and(|it| it == name);
        let profile = load()?.get(name).cloned().map_err(|failure| match is_inherited {
            true => failure.with_cause(&format!("{PROFILE_VARIABLE} selects it")),
            false => failure,
        })?;
        return Ok((profile, Source::NamedProfile(name.to_owned())));
    }
    if let Some(env_var) = env_var.filter(|value| !value.is_empty()) {
        return Ok((env_var.into(), Source::ServersVariable));
    }
    let profiles = load()?;
    match &profiles.current {
        Some(name) => Ok((profiles.get(name)?.clone(), Source::DefaultProfile(name.clone()))),
        None => Ok(("127.0.0.1:7420".to_owned().into(), Source::Loopback)),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn two_profiles() -> Profiles {
        let profile = |servers: &str| Profile::from(servers.to_owned());
        Profiles {
            current: Some("a".to_owned()),
            profiles: [("a".to_owned(), profile("a:1")), ("b".to_owned(), profile("b:1"))].into(),
        }
    }

    #[test]
    fn servers_are_resolved_in_order_of_precedence() {
        let chosen = |server: Option<&str>, profile, env_var: Option<&str>| {
            resolve(server.map(str::to_owned), profile, env_var.map(str::to_owned), || {
                Ok(two_profiles())
            })
            .unwrap()
            .0
            .servers
        };
        assert_eq!(chosen(Some("s:1"), Some("b"), Some("v:1")), "s:1");
        assert_eq!(chosen(None, Some("b"), Some("v:1")), "b:1");
        assert_eq!(chosen(None, None, Some("v:1")), "v:1");
        assert_eq!(chosen(None, None, None), "a:1");
        let (default, _) = resolve(None, None, None, || Ok(Profiles::default())).unwrap();
        assert_eq!(default.servers, "127.0.0.1:7420");
    }

    #[test]
    fn command_line_tls_files_override_the_profile() {
        let profile = Profile { ca_file: Some("a.pem".into()), ..Profile::from("h".to_owned()) };
        let tls = args::Tls { cert_file: Some("c.pem".into()), ..args::Tls::default() };
        let profile = profile.with_tls(tls);
        assert_eq!(profile.ca_file.as_deref(), Some(Path::new("a.pem")));
        assert_eq!(profile.builder().unwrap_err().exit_code(), 2, "a certificate without its key");
        let tls = args::Tls { ca_file: Some("b.pem".into()), ..args::Tls::default() };
        assert_eq!(profile.with_tls(tls).ca_file.as_deref(), Some(Path::new("b.pem")));
    }

    #[test]
    fn profile_file_round_trips() {
        let dir = tempfile::tempdir().unwrap();
        let path = dir.path().join("deep").join("cli.toml");
        assert_eq!(Profiles::load(&path).unwrap(), Profiles::default());
        two_profiles().save(&path).unwrap();
        assert_eq!(Profiles::load(&path).unwrap(), two_profiles());
        fs::write(&path, "current = 3").unwrap();
        assert_eq!(Profiles::load(&path).unwrap_err().exit_code(), 1);
    }

    #[test]
    fn errors_name_their_line() {
        for (text, line) in [
            ("current = 3", 1),
            ("[profiles.a]\r\nservers = 'a'\r\nsevrers = 'b'\r\n", 3),
            ("[profiles.a]\nservers = a:1\n", 2),
            ("current = 'a'\n\n[profiles.a]\n", 3),
        ] {
            let error = Profiles::parse(text).unwrap_err();
            assert!(error.starts_with(&format!("line {line}: ")), "{text:?}: {error}");
        }
    }

    #[test]
    fn an_unknown_profile_is_not_found() {
        let failure = resolve(None, Some("c"), None, || Ok(two_profiles())).unwrap_err();
        assert_eq!(failure.exit_code(), 3);
    }

    #[test]
    fn file_that_cannot_be_opened_is_not_empty() {
        let dir = tempfile::tempdir().unwrap();
        for (name, target) in [("dangling", "unmounted/cli.toml"), ("loop", "loop")] {
            let path = dir.path().join(name);
            std::os::unix::fs::symlink(target, &path).unwrap();
            assert!(Profiles::load(&path).is_err(), "{name}");
        }
    }
}
