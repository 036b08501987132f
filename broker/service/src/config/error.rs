//! Configuration errors, and the origins of the values that they name.

use std::fmt;
use std::path::PathBuf;

use highwater_wire::typed::excerpt;

use crate::error::read_advice;

/// The source of a configuration value.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Origin {
    /// The built-in default.
    Default,
    /// The configuration file.
    File(PathBuf),
    /// An environment variable, by its name.
    Environment(String),
    /// A flag, as written.
    Flag(String),
}

impl fmt::Display for Origin {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Default => formatter.write_str("default"),
            Self::File(path) => write!(formatter, "file {}", path.display()),
            Self::Environment(name) => write!(formatter, "environment {name}"),
            Self::Flag(flag) => write!(formatter, "flag {flag}"),
        }
    }
}

/// An invalid configuration, with the key, its origin and the fix. The process exits with 2.
#[derive(Debug, thiserror::Error)]
#[non_exhaustive]
pub enum ConfigError {
    /// No key has this name.
    #[error("unknown key '{}' ({place}); did you mean '{nearest}'?", excerpt(.key))]
    UnknownKey {
        /// The key as written.
        key: String,
        /// The source that set the key.
        place: Origin,
        /// The most similar known key.
        nearest: String,
    },
    /// A value is invalid for its key.
    #[error("{key} = '{}' ({place}): {why}", excerpt(.value))]
    InvalidValue {
        /// The key.
        key: String,
        /// The value as written.
        value: String,
        /// The source that set the value.
        place: Origin,
        /// A description of the accepted values.
        why: String,
    },
    /// A file cannot be read.
    #[error("cannot read {} ({place}): {source}{}", .path.display(), read_advice(.source))]
    Unreadable {
        /// The file.
        path: PathBuf,
        /// The setting that refers to the file.
        place: Origin,
        /// The I/O error.
        source: std::io::Error,
    },
    /// The file is not TOML.
    #[error("{} is not valid TOML: {source}", .path.display())]
    NotToml {
        /// The file.
        path: PathBuf,
        /// The error and its position, without the line itself, which may hold a secret.
        source: Box<toml::de::Error>,
    },
    /// An environment variable that differs from a key only in underscores or case.
    #[error(
        "the variable {variable} would be ignored; rename it to {meant}, with two underscores between its parts"
    )]
    MistypedVariable {
        /// Its name.
        variable: String,
        /// The correct name.
        meant: String,
    },
    /// Values that are valid individually conflict.
    #[error("{key}: {why}")]
    Conflict {
        /// The key to change.
        key: String,
        /// The conflict and how to resolve it.
        why: String,
    },
}
