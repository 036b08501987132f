//! The `schema` subcommands.

use std::path::PathBuf;

use clap::builder::NonEmptyStringValueParser;
use clap::{Args, Subcommand};
use highwater_client::schema::{
    Compatibility, Guid, LATEST_VERSION, Mode, Reference, SchemaKey, SchemaType,
};
use highwater_schemas::selector::{self, Selector};

#[derive(Debug, Subcommand)]
pub(crate) enum Schema {
    /// Add a schema to a subject as its next version, if it is compatible.
    ///
    /// The file is UTF-8, or UTF-16 with a byte order mark. `.avsc` is Avro, `.proto` is Protobuf,
    /// and other files are recognized by their contents. `{"type": "string"}` is ambiguous, and
    /// needs --type.
    Register(SchemaFile),
    /// List the subjects, or the versions of one.
    List {
        /// List this subject's versions.
        subject: Option<String>,
        /// Only subjects that begin with this text.
        #[arg(long, value_name = "TEXT", conflicts_with = "subject")]
        prefix: Option<String>,
        /// Include soft-deleted versions.
        #[arg(long)]
        deleted: bool,
    },
    /// Print a schema.
    Get {
        /// Subject name.
        #[arg(required_unless_present = "id")]
        subject: Option<String>,
        /// Version number. Default: latest.
        #[arg(long, value_name = "N", value_parser = parse_version)]
        version: Option<i32>,
        /// Print the schema with this ID or GUID instead.
        #[arg(long, conflicts_with_all = ["subject", "version"], value_parser = parse_key)]
        id: Option<SchemaKey>,
        /// Also find a soft-deleted version.
        #[arg(long)]
        deleted: bool,
    },
    /// Check whether a schema could be registered. Exits with 7 if it is incompatible.
    Check {
        #[command(flatten)]
        schema: SchemaFile,
        /// Compare only with this version: a number, or latest.
        #[arg(long, value_name = "N", value_parser = parse_version)]
        version: Option<i32>,
    },
    /// Show or set the compatibility level of a subject or of the whole registry.
    Compatibility {
        /// Subject name. Default: the registry, whose level applies to subjects without their own.
        #[arg(value_parser = NonEmptyStringValueParser::new())]
        subject: Option<String>,
        /// New level: BACKWARD, FORWARD or FULL, each also with _TRANSITIVE, or NONE.
        #[arg(long, value_name = "LEVEL")]
        set: Option<Compatibility>,
        /// Remove the level, so that the default applies.
        #[arg(long, conflicts_with = "set")]
        unset: bool,
    },
    /// Show or set the mode of a subject or of the whole registry.
    Mode {
        /// Subject name. Default: the registry, whose mode applies to subjects without their own.
        #[arg(value_parser = NonEmptyStringValueParser::new())]
        subject: Option<String>,
        /// New mode: READWRITE, READONLY or IMPORT.
        #[arg(long, value_name = "MODE")]
        set: Option<Mode>,
        /// Remove the mode, so that the default applies.
        #[arg(long, conflicts_with = "set")]
        unset: bool,
        /// Allow IMPORT although there are versions.
        #[arg(long, requires = "set")]
        force: bool,
    },
    /// Soft-delete a subject or one of its versions. Their events stay readable.
    Delete {
        /// Subject name.
        subject: String,
        /// Only this version: a number, or latest.
        #[arg(long, value_name = "N", value_parser = parse_version)]
        version: Option<i32>,
        /// Remove what is already soft-deleted. Its events may become unreadable.
        #[arg(long)]
        permanent: bool,
        /// Show what it would do, without changing anything.
        #[arg(long)]
        dry_run: bool,
    },
    /// Copy a Confluent-compatible registry with its IDs, versions and settings. Safe to repeat.
    Import(SchemaImport),
}

/// A schema for a subject.
#[derive(Debug, Args)]
pub(crate) struct SchemaFile {
    /// Subject name, usually TOPIC-value or TOPIC-key.
    pub(crate) subject: String,
    /// File with the schema; - reads standard input.
    pub(crate) file: PathBuf,
    /// Language: avro, protobuf or json. Default: inferred from the file's extension and contents.
    #[arg(long = "type", value_name = "TYPE")]
    pub(crate) schema_type: Option<SchemaType>,
    /// A registered schema that this one uses; may be repeated. NAME is the import path, the Avro
    /// type or the $ref. VERSION defaults to the latest.
    #[arg(long = "reference", value_name = "NAME=SUBJECT[:VERSION]", value_parser = parse_reference)]
    pub(crate) references: Vec<Reference>,
    /// Sort the elements whose order has no meaning.
    #[arg(long)]
    pub(crate) normalize: bool,
}

#[derive(Debug, Args)]
pub(crate) struct SchemaImport {
    /// Address of the registry to copy, such as `https://registry.example.com:8081`.
    pub(crate) url: String,
    /// User or API key for Basic authentication at that registry.
    #[arg(long, value_name = "NAME", requires = "source_password_file")]
    pub(crate) source_user: Option<String>,
    /// File containing that user's password or API secret.
    #[arg(long, value_name = "FILE", requires = "source_user")]
    pub(crate) source_password_file: Option<PathBuf>,
    /// File containing a bearer token for that registry.
    #[arg(long, value_name = "FILE", conflicts_with = "source_user")]
    pub(crate) source_token_file: Option<PathBuf>,
    /// CA certificates to trust for that registry instead of the system's (PEM).
    #[arg(long, value_name = "FILE")]
    pub(crate) source_ca_file: Option<PathBuf>,
    /// Copy versions that have a rule set without it, instead of leaving them out. Clients then no
    /// longer apply the rules, including encryption rules.
    #[arg(long)]
    pub(crate) drop_rules: bool,
    /// Run every check and count the changes, without making them.
    #[arg(long)]
    pub(crate) dry_run: bool,
}

/// The schemas with which `produce` encodes JSON.
#[derive(Debug, Args)]
pub(crate) struct EncodingArgs {
    /// Read values as JSON, and publish them in this schema's format: latest (of the subject
    /// TOPIC-value), SUBJECT, SUBJECT:VERSION or id:ID.
    #[arg(long, visible_alias = "schema", value_name = "SCHEMA")]
    pub(crate) value_schema: Option<Selector>,
    /// Protobuf message of the values. Default: the schema's first.
    #[arg(long, value_name = "NAME", requires = "value_schema")]
    pub(crate) value_message: Option<String>,
    /// Like --value-schema, for keys and the subject TOPIC-key. A string needs no quotes.
    #[arg(long, value_name = "SCHEMA")]
    pub(crate) key_schema: Option<Selector>,
    /// Protobuf message of the keys. Default: the schema's first.
    #[arg(long, value_name = "NAME", requires = "key_schema")]
    pub(crate) key_message: Option<String>,
}

fn parse_version(text: &str) -> Result<i32, String> {
    match text {
        "latest" => Ok(LATEST_VERSION),
        _ => text
            .parse()
            .ok()
            .filter(|number| *number > 0)
            .ok_or_else(|| "expected a version number from 1, or 'latest'".to_owned()),
    }
}

fn parse_key(text: &str) -> Result<SchemaKey, String> {
    let key = Guid::parse(text).map(SchemaKey::Guid).or(text.parse().ok().map(SchemaKey::Id));
    key.ok_or_else(|| "expected a schema's numeric ID or its GUID".to_owned())
}

fn parse_reference(text: &str) -> Result<Reference, String> {
    let (name, subject, version) = selector::parse_reference(text)?;
    Ok(Reference::new(name, subject, version.unwrap_or(LATEST_VERSION)))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn reference_has_an_optional_version_after_the_last_colon() {
        for (text, name, subject, version) in [
            ("money.proto=money", "money.proto", "money", LATEST_VERSION),
            ("https://a/b.json=urn:b:3", "https://a/b.json", "urn:b", 3),
            ("a=urn:b", "a", "urn:b", LATEST_VERSION),
            ("a=b:7:latest", "a", "b:7", LATEST_VERSION),
        ] {
            assert_eq!(parse_reference(text), Ok(Reference::new(name, subject, version)));
        }
        for text in ["money", "=money", "a=", "a=b:0"] {
            assert!(parse_reference(text).is_err(), "{text}");
        }
    }
}
