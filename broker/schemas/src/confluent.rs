//! Reads another registry through Confluent's REST API, for `schema import` and for mirrors.
//!
//! The caller sends the requests. The responses are untrusted.

use std::collections::{BTreeSet, HashSet};

use percent_encoding::{AsciiSet, NON_ALPHANUMERIC, utf8_percent_encode};
use serde::Deserialize;
use serde::de::DeserializeOwned;
use serde_json::Value;
use serde_json::value::RawValue;

use crate::versions::{PROTO2_NOTICE, RULE_SETTINGS, UNSUPPORTED_SETTINGS, has_content};

/// The number of subjects or versions beyond which a list is taken to be endless. Highwater holds
/// no more.
pub const LISTED_MAX: usize = 1_000_000;
/// Limits what is parsed into a tree, which takes many times the memory of its text.
const TREE_BYTES_MAX: usize = 256 << 10;
/// Stands for a subject's newest version. Some registries store a reference to it as it was sent.
const LATEST_VERSION: i32 = -1;
const PATH_SEGMENT: &AsciiSet = &NON_ALPHANUMERIC.remove(b'-').remove(b'.').remove(b'_');

/// Sends a reader's requests.
pub trait Transport {
    /// Why a request failed.
    type Error;

    /// Fetches the JSON document at `path`, or `None` if its status [`is_absent`].
    fn find<T: DeserializeOwned>(
        &self,
        path: &str,
    ) -> impl Future<Output = Result<Option<T>, Self::Error>>;
}

/// Whether an HTTP status means that the resource or the route does not exist.
pub fn is_absent(status: u16) -> bool {
    matches!(status, 404 | 405 | 501)
}

/// A version, as a registry returns it.
#[derive(Debug, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct VersionBody {
    /// Not every registry repeats it for a single version.
    #[serde(default)]
    pub subject: String,
    /// The number in the subject, with the same exception.
    #[serde(default)]
    pub version: i32,
    /// The schema's ID.
    pub id: i32,
    /// The schema's GUID.
    pub guid: Option<String>,
    /// The schema's text.
    pub schema: String,
    schema_type: Option<String>,
    references: Option<Vec<Reference>>,
    metadata: Option<Box<RawValue>>,
    rule_set: Option<Box<RawValue>>,
}

/// A schema's reference to a version.
#[derive(Clone, Debug, PartialEq, Eq, Deserialize)]
pub struct Reference {
    /// The name that the schema uses for it.
    pub name: String,
    /// The version's subject.
    pub subject: String,
    /// The version's number.
    pub version: i32,
}

impl VersionBody {
    /// Returns the name of the schema's type.
    pub fn type_name(&self) -> &str {
        self.schema_type.as_deref().filter(|name| !name.is_empty()).unwrap_or("AVRO")
    }

    /// Returns the metadata's JSON object, if there is one.
    pub fn metadata(&self) -> Option<&str> {
        self.metadata.as_deref().map(RawValue::get).filter(|text| text.starts_with('{'))
    }

    /// Whether it has rules, which Highwater cannot store.
    pub fn has_rule_set(&self) -> bool {
        self.rule_set.as_deref().is_some_and(|raw| tree(raw).is_none_or(|it| has_content(&it)))
    }
}

/// The settings of a subject or a registry.
#[derive(Debug)]
pub struct SettingsBody {
    /// The name of the compatibility level.
    pub compatibility: Option<String>,
    /// Whether schemas are normalized.
    pub normalize: Option<bool>,
    /// The names of those that Highwater lacks, apart from `rules`.
    pub unsupported: Vec<&'static str>,
    /// The names of those that add rule sets.
    pub rules: Vec<&'static str>,
}

/// The requests that every copy of a registry makes.
#[derive(Debug)]
pub struct Reader<'a, T>(pub &'a T);

impl<T: Transport> Reader<'_, T> {
    /// Returns the numbers of a subject's versions, or `None` if it has none.
    pub async fn version_numbers(
        &self,
        subject: &str,
        includes_deleted: bool,
    ) -> Result<Option<BTreeSet<i32>>, T::Error> {
        let query = if includes_deleted { "?deleted=true" } else { "" };
        self.0.find(&format!("/subjects{}/versions{query}", segment(subject))).await
    }

    /// Returns a version as it was registered, even if it is soft-deleted.
    pub async fn version(
        &self,
        subject: &str,
        number: i32,
    ) -> Result<Option<VersionBody>, T::Error> {
        let path = format!("/subjects{}/versions/{number}?deleted=true", segment(subject));
        match self.0.find::<VersionBody>(&path).await? {
            Some(body) if body.schema.starts_with(PROTO2_NOTICE) => {
                self.0.find(&format!("{path}&format=editions")).await
            }
            body => Ok(body),
        }
    }

    /// Whether a version exists, and is not soft-deleted.
    pub async fn is_live(&self, subject: &str, number: i32) -> Result<bool, T::Error> {
        let path = format!("/subjects{}/versions/{number}", segment(subject));
        Ok(self.0.find::<serde::de::IgnoredAny>(&path).await?.is_some())
    }

    /// Returns a version's references. One to "the latest version" gets the number that `copied`
    /// has for its name from an earlier copy, or else that of the source's newest version.
    pub async fn references(
        &self,
        body: &VersionBody,
        copied: impl Fn(&str) -> Option<i32>,
    ) -> Result<Vec<Reference>, T::Error> {
        // Of several references with one name, Confluent uses the first.
        let mut names = HashSet::new();
        let mut references = body.references.clone().unwrap_or_default();
        references.retain(|reference| names.insert(reference.name.clone()));
        for reference in &mut references {
            if let Some(subject) = reference.subject.strip_prefix(":.:") {
                reference.subject = subject.to_owned();
            }
            if reference.version != LATEST_VERSION {
                continue;
            }
            let number = match copied(&reference.name) {
                Some(number) => Some(number),
                None => {
                    let live = self.version_numbers(&reference.subject, false).await?;
                    live.and_then(|numbers| numbers.last().copied())
                }
            };
            reference.version = number.unwrap_or(LATEST_VERSION);
        }
        Ok(references)
    }

    /// Returns the highest ID, which may be a deleted schema's. `listed` is the highest that a
    /// version has.
    pub async fn highest_id(&self, listed: i32) -> Result<i32, T::Error> {
        #[derive(Deserialize)]
        #[serde(rename_all = "camelCase")]
        struct Body {
            max_id: Option<i32>,
        }
        if listed == 0 {
            return Ok(0);
        }
        let body = self.0.find::<Body>(&format!("/schemas/ids/{listed}?fetchMaxId=true")).await?;
        Ok(listed.max(body.and_then(|body| body.max_id).unwrap_or(0)))
    }

    /// Returns the contexts other than the default one.
    pub async fn contexts(&self) -> Result<BTreeSet<String>, T::Error> {
        let mut contexts: BTreeSet<String> = self.0.find("/contexts").await?.unwrap_or_default();
        contexts.remove(".");
        Ok(contexts)
    }

    /// Returns the settings of a subject, or of the registry if `subject` is empty.
    pub async fn settings(&self, subject: &str) -> Result<SettingsBody, T::Error> {
        let path = format!("/config{}?defaultToGlobal=false", segment(subject));
        let raw = self.0.find::<Box<RawValue>>(&path).await?;
        let config = raw.map_or(Some(Value::Null), |raw| tree(&raw));
        // Only metadata or rules can make the document too large.
        let is_set = |name: &&str| config.as_ref().is_none_or(|it| has_content(&it[*name]));
        let member = |name| config.as_ref().and_then(|config| config.get(name));
        Ok(SettingsBody {
            compatibility: member("compatibilityLevel").and_then(Value::as_str).map(Into::into),
            normalize: member("normalize").and_then(Value::as_bool),
            unsupported: UNSUPPORTED_SETTINGS.into_iter().filter(is_set).collect(),
            rules: RULE_SETTINGS.into_iter().filter(is_set).collect(),
        })
    }

    /// Returns the name of a subject's mode, or of the registry's if `subject` is empty.
    pub async fn mode(&self, subject: &str) -> Result<Option<String>, T::Error> {
        #[derive(Deserialize)]
        struct Body {
            mode: Option<String>,
        }
        let path = format!("/mode{}?defaultToGlobal=false", segment(subject));
        Ok(self.0.find::<Body>(&path).await?.and_then(|body| body.mode))
    }
}

/// Returns a subject as the next part of a path; nothing for the registry itself.
fn segment(subject: &str) -> String {
    match subject {
        "" => String::new(),
        _ => format!("/{}", utf8_percent_encode(subject, PATH_SEGMENT)),
    }
}

fn tree(raw: &RawValue) -> Option<Value> {
    serde_json::from_str(Some(raw.get()).filter(|text| text.len() <= TREE_BYTES_MAX)?).ok()
}
