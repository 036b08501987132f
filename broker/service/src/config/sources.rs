//! The configuration sources: the file, the environment and the flags.
//!
//! Each source becomes a list of keys with text values, which the `keys` module parses.

use std::collections::BTreeMap;
use std::ffi::OsStr;
use std::path::{Path, PathBuf};

use highwater_wire::{bounded, typed};

use super::mirrors::{SourceKey, misplaced_property};
use super::{ConfigError, Origin, keys, traces};

/// Prefix of the broker's environment variables. Every variable with this prefix must map to a
/// known key.
const ENVIRONMENT_PREFIX: &str = "HIGHWATER__";
/// Suffix of a variable that holds the path of a file containing the value, for secrets.
pub(super) const FILE_SUFFIX: &str = "_FILE";

/// One value for one key.
#[derive(Debug, PartialEq, Eq)]
pub(super) struct Assignment {
    pub(super) key: String,
    pub(super) value: String,
    pub(super) origin: Origin,
}

/// Highwater's broker: one node of an event streaming cluster.
#[derive(Debug, clap::Parser)]
#[command(name = "broker", version)]
pub struct Invocation {
    /// The subcommand. Without one, the broker runs.
    #[command(subcommand)]
    pub command: Option<Command>,
    /// Configuration flags.
    #[command(flatten)]
    pub flags: Flags,
}

/// The command line of the `broker` program: an [`Invocation`], and the flags that [`Flags`] does
/// not have.
#[derive(Debug, clap::Parser)]
#[command(name = "broker", version, long_about = None)]
#[command(about = "Highwater's broker: one node of an event streaming cluster")]
#[non_exhaustive]
pub struct CommandLine {
    /// The subcommand and most flags.
    #[command(flatten)]
    pub invocation: Invocation,
    /// Bind address for the schema registry's REST API, or off (schemas.listen) [default:
    /// 127.0.0.1:8081]
    #[arg(long, global = true, value_name = "HOST:PORT")]
    pub schema_listen: Option<String>,
    /// Threads that drive partitions (node.workers) [default: one for every two cores]
    #[arg(long, global = true, value_name = "COUNT", allow_negative_numbers = true)]
    pub workers: Option<String>,
    /// How long a stopping node reports that it is not ready and keeps serving, such as 10s
    /// (node.shutdown_delay_ms) [default: 0]
    #[arg(long, global = true, value_name = "DURATION", allow_negative_numbers = true)]
    pub shutdown_delay: Option<String>,
    /// With 'config check': also check that a node with this configuration and version could
    /// rejoin the running nodes
    #[arg(long, global = true, env = "HIGHWATER_CHECK_CLUSTER", display_order = 101)]
    pub cluster: bool,
}

impl CommandLine {
    /// Collects all assignments, in ascending precedence.
    pub(super) fn collect(
        &self,
        environment: Vec<(String, String)>,
    ) -> Result<Vec<Assignment>, ConfigError> {
        let mut all = collect(&self.invocation.flags, environment)?;
        all.extend(from_flag(("schemas.listen", "--schema-listen", &self.schema_listen)));
        all.extend(from_flag(("node.workers", "--workers", &self.workers)));
        all.extend(from_flag(("node.shutdown_delay_ms", "--shutdown-delay", &self.shutdown_delay)));
        Ok(all)
    }
}

/// Subcommands that do not start the broker.
#[derive(Debug, clap::Subcommand)]
pub enum Command {
    /// Inspects the configuration without starting the broker.
    Config {
        /// The configuration subcommand.
        #[command(subcommand)]
        command: ConfigCommand,
    },
}

/// Subcommands of `broker config`.
#[derive(Clone, Copy, Debug, clap::Subcommand)]
pub enum ConfigCommand {
    /// Validates the configuration; exits with 2 if it is invalid.
    Check,
    /// Prints every key with its value and source.
    Print,
}

/// Command-line flags. They override the environment, which overrides the file.
#[derive(Clone, Debug, Default, clap::Args)]
pub struct Flags {
    /// Configuration file (TOML)
    #[arg(long, global = true, value_name = "FILE")]
    pub config: Option<PathBuf>,
    /// This node's id (node.id) [default: assigned by the cluster]
    #[arg(long, global = true, value_name = "ID")]
    pub node_id: Option<String>,
    /// This node's rack (node.rack) [default: none]
    #[arg(long, global = true, value_name = "NAME")]
    pub rack: Option<String>,
    /// Data directory (node.data_dir) [default: data]
    #[arg(long, global = true, value_name = "DIR")]
    pub data_dir: Option<String>,
    /// Internal addresses of a new cluster's nodes, or of nodes in an existing cluster to join
    /// (node.seeds) [default: none, a single-node cluster]
    #[arg(long, global = true, value_name = "HOST:PORT,...")]
    pub seeds: Option<String>,
    /// Bind address for clients (listen.client) [default: 127.0.0.1:7420]
    #[arg(long, global = true, value_name = "HOST:PORT")]
    pub listen: Option<String>,
    /// The address advertised to clients (listen.advertise) [default: the bound address]
    #[arg(long, global = true, value_name = "HOST:PORT")]
    pub advertise: Option<String>,
    /// Bind address for other nodes (listen.internal) [default: 127.0.0.1:7421]
    #[arg(long, global = true, value_name = "HOST:PORT")]
    pub internal_listen: Option<String>,
    /// The address advertised to other nodes (listen.internal_advertise) [default: the bound
    /// address]
    #[arg(long, global = true, value_name = "HOST:PORT")]
    pub internal_advertise: Option<String>,
    /// Bind address for health checks and metrics; for the HTTP API, see --web-listen (listen.http)
    /// [default: 127.0.0.1:7422]
    #[arg(long, global = true, value_name = "HOST:PORT")]
    pub http_listen: Option<String>,
    /// Bind address for Kafka clients, or off (kafka.listen) [default: 127.0.0.1:9092]
    #[arg(long, global = true, value_name = "HOST:PORT")]
    pub kafka_listen: Option<String>,
    /// Bind address for the console and HTTP API, or off (web.listen) [default: 127.0.0.1:7424]
    #[arg(long, global = true, value_name = "HOST:PORT")]
    pub web_listen: Option<String>,
    /// Sets any configuration key; may be repeated
    #[arg(long = "set", global = true, value_name = "KEY=VALUE", display_order = 100)]
    pub set: Vec<String>,
}

/// Collects all assignments, in ascending precedence.
pub(super) fn collect(
    flags: &Flags,
    environment: Vec<(String, String)>,
) -> Result<Vec<Assignment>, ConfigError> {
    let mut all = match &flags.config {
        Some(path) => from_file(path)?,
        None => Vec::new(),
    };
    all.extend(from_environment(environment)?);
    all.extend(from_flags(flags)?);
    Ok(all)
}

fn from_flags(flags: &Flags) -> Result<Vec<Assignment>, ConfigError> {
    let named = [
        ("node.id", "--node-id", &flags.node_id),
        ("node.rack", "--rack", &flags.rack),
        ("node.data_dir", "--data-dir", &flags.data_dir),
        ("node.seeds", "--seeds", &flags.seeds),
        ("listen.client", "--listen", &flags.listen),
        ("listen.advertise", "--advertise", &flags.advertise),
        ("listen.internal", "--internal-listen", &flags.internal_listen),
        ("listen.internal_advertise", "--internal-advertise", &flags.internal_advertise),
        ("listen.http", "--http-listen", &flags.http_listen),
        ("kafka.listen", "--kafka-listen", &flags.kafka_listen),
        ("web.listen", "--web-listen", &flags.web_listen),
    ];
    let mut all = Vec::new();
    // `--set` comes first, so that a dedicated flag overrides it.
    for set in &flags.set {
        let origin = Origin::Flag("--set".to_owned());
        let Some((key, value)) = set.split_once('=') else {
            return Err(ConfigError::InvalidValue {
                key: "--set".to_owned(),
                value: set.clone(),
                place: origin,
                why: "expected KEY=VALUE, for example raft.tick_ms=50".to_owned(),
            });
        };
        all.push(Assignment { key: key.trim().to_owned(), value: value.to_owned(), origin });
    }
    all.extend(named.into_iter().filter_map(from_flag));
    Ok(all)
}

fn from_flag((key, flag, value): (&str, &str, &Option<String>)) -> Option<Assignment> {
    let value = value.clone()?;
    Some(Assignment { key: key.to_owned(), value, origin: Origin::Flag(flag.to_owned()) })
}

fn from_environment(environment: Vec<(String, String)>) -> Result<Vec<Assignment>, ConfigError> {
    let environment: BTreeMap<String, String> = environment.into_iter().collect();
    let mut all = Vec::new();
    for (name, value) in &environment {
        let value = typed::value(value);
        let Some(tail) = name.strip_prefix(ENVIRONMENT_PREFIX) else {
            reject_mistyped(name, value, &environment)?;
            continue;
        };
        let origin = Origin::Environment(name.clone());
        let to_key = |tail: &str| tail.to_ascii_lowercase().replace("__", ".");
        let is_key = |key: &str| keys::find(key).is_some() || SourceKey::parse(key).is_some();
        // `X_FILE` names a file that holds the value of `X`, unless `x_file` is itself a key, such
        // as `tls.cert_file`.
        let tail_without_file_suffix =
            tail.strip_suffix(FILE_SUFFIX).filter(|_| !is_key(&to_key(tail)));
        let (tail, value) = match tail_without_file_suffix {
            Some(_) if value.is_empty() => continue,
            Some(tail) => {
                let home = environment.get("HOME").map(OsStr::new);
                let path = typed::path(value, home).map_err(|why| ConfigError::InvalidValue {
                    key: name.clone(),
                    value: value.to_owned(),
                    place: origin.clone(),
                    why,
                })?;
                let text = read_text(&path, &origin)?;
                (tail, text.trim_end_matches(['\n', '\r']).to_owned())
            }
            None => (tail, value.to_owned()),
        };
        all.push(Assignment { key: to_key(tail), value, origin });
    }
    // Sort by key, so that errors are reported in a deterministic order.
    all.sort_by(|a, b| a.key.cmp(&b.key));
    Ok(all)
}

/// Rejects a variable that differs from a key only in underscores or case, because the broker would
/// silently ignore the variable. Other `HIGHWATER_*` names may belong to the client, Compose or
/// Kubernetes.
fn reject_mistyped(
    name: &str,
    value: &str,
    environment: &BTreeMap<String, String>,
) -> Result<(), ConfigError> {
    if value.is_empty() || !name.to_ascii_uppercase().starts_with("HIGHWATER_") {
        return Ok(());
    }
    let normalize = |name: &str| name.replace('_', "").to_ascii_uppercase();
    let normalized = normalize(name);
    let known = keys::KEYS.iter().map(|key| {
        format!("{ENVIRONMENT_PREFIX}{}", key.name.to_ascii_uppercase().replace('.', "__"))
    });
    let valid_names = known.flat_map(|correct| [format!("{correct}{FILE_SUFFIX}"), correct]);
    match valid_names.into_iter().find(|correct| normalize(correct) == normalized) {
        // If the correct name is set too, assume that this variable belongs to another program.
        Some(correct) if !environment.contains_key(&correct) => {
            Err(ConfigError::MistypedVariable { variable: name.to_owned(), meant: correct })
        }
        _ => Ok(()),
    }
}

/// Reads a text file that a key or flag names.
pub(super) fn read_text(path: &Path, origin: &Origin) -> Result<String, ConfigError> {
    read_decoded(path, origin, typed::text)
}

pub(super) fn read_decoded(
    path: &Path,
    origin: &Origin,
    decode: fn(&[u8]) -> Result<String, String>,
) -> Result<String, ConfigError> {
    let unreadable =
        |source| ConfigError::Unreadable { path: path.to_owned(), place: origin.clone(), source };
    let content = std::fs::File::open(path).and_then(bounded::read_config).map_err(unreadable)?;
    decode(&content).map_err(|why| unreadable(std::io::Error::other(format!("it {why}"))))
}

fn from_file(path: &Path) -> Result<Vec<Assignment>, ConfigError> {
    let flag = Origin::Flag("--config".to_owned());
    let text = read_text(path, &flag)?;
    let table: toml::Table = toml::from_str(&text).map_err(|error| ConfigError::NotToml {
        path: path.to_owned(),
        source: Box::new(without_source_line(&error, &text)),
    })?;
    let mut all = Vec::new();
    let origin = Origin::File(path.to_owned());
    for (section, value) in &table {
        match value {
            toml::Value::Array(listeners) if section == "listeners" => {
                for listener in listeners {
                    flatten_listener(listener, &origin, &mut all)?;
                }
            }
            other => flatten(section, other, &origin, &mut all)?,
        }
    }
    Ok(all)
}

/// Strips the quoted source line, which may hold a secret, from a TOML error.
fn without_source_line(error: &toml::de::Error, file: &str) -> toml::de::Error {
    let before = error.span().and_then(|span| file.get(..span.start)).unwrap_or_default();
    let key = before.rsplit('\n').next().and_then(|line| line.split('=').next());
    let fix = key.and_then(|key| misplaced_property(key.trim()));
    let advice = fix.map(|fix| format!("; this line {fix}")).unwrap_or_default();
    let text = error.to_string();
    let position = text.lines().next().filter(|line| line.starts_with("TOML parse error"));
    let position = position.and_then(|line| line.split_once(" at ")).map_or("", |(_, rest)| rest);
    serde::de::Error::custom(format!("{position}: {}{advice}", error.message()))
}

/// Converts one `[[listeners]]` table to `listeners.NAME.bind` and that listener's other keys.
fn flatten_listener(
    listener: &toml::Value,
    origin: &Origin,
    all: &mut Vec<Assignment>,
) -> Result<(), ConfigError> {
    let name = listener.get("name").and_then(toml::Value::as_str).ok_or_else(|| {
        ConfigError::InvalidValue {
            key: "listeners".to_owned(),
            value: listener.to_string(),
            place: origin.clone(),
            why: "every [[listeners]] needs name = \"...\" and bind = \"HOST:PORT\"".to_owned(),
        }
    })?;
    for (field, value) in listener.as_table().into_iter().flatten() {
        if field != "name" {
            flatten(&format!("listeners.{name}.{field}"), value, origin, all)?;
        }
    }
    Ok(())
}

/// Converts a TOML value to assignments. Tables become dotted keys, lists of strings are joined
/// with commas, and other values are converted to text.
fn flatten(
    key: &str,
    value: &toml::Value,
    origin: &Origin,
    all: &mut Vec<Assignment>,
) -> Result<(), ConfigError> {
    let reject = |why: &str| {
        Err(ConfigError::InvalidValue {
            key: key.to_owned(),
            value: traces::without_secrets(key, value.to_string()),
            place: origin.clone(),
            why: why.to_owned(),
        })
    };
    let text = match value {
        toml::Value::Table(table) => {
            for (name, inner) in table {
                flatten(&format!("{key}.{name}"), inner, origin, all)?;
            }
            return Ok(());
        }
        toml::Value::String(text) => text.clone(),
        toml::Value::Integer(number) => number.to_string(),
        toml::Value::Boolean(flag) => flag.to_string(),
        toml::Value::Array(items) => {
            let texts: Option<Vec<&str>> = items.iter().map(toml::Value::as_str).collect();
            match texts {
                Some(texts) => texts.join(","),
                None => return reject("a list may contain only strings"),
            }
        }
        toml::Value::Float(_) | toml::Value::Datetime(_) => {
            return reject("expected a string, an integer, true or false, or a list of strings");
        }
    };
    all.push(Assignment { key: key.to_owned(), value: text, origin: origin.clone() });
    Ok(())
}
