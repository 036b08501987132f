//! Reads a source's schema registry through Confluent's REST API. Its responses are untrusted.

use std::collections::HashSet;
use std::hash::{BuildHasher, RandomState};
use std::time::Duration;

use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use highwater_schemas::versions::{RULE_SETTINGS, UNSUPPORTED_SETTINGS, has_content};
use highwater_wire::typed::excerpt;
use highwater_wire::v1;
use http::HeaderValue;
use percent_encoding::{NON_ALPHANUMERIC, utf8_percent_encode};
use serde::Deserialize;
use serde::de::DeserializeOwned;
use serde_json::Value;
use serde_json::value::RawValue;

use crate::config::MirrorSource;
use crate::net::Fetcher;

/// Versions in one response. The number is halved while responses are too large.
const PAGE_VERSIONS: usize = 1_000;
const PAGE_BYTES_MAX: usize = 8 << 20;
/// Limits what is parsed into a tree, which takes many times the memory of its text.
const TREE_BYTES_MAX: usize = 256 << 10;
const REQUEST_TIMEOUT: Duration = Duration::from_secs(10);
/// The number of versions beyond which a list is taken to be endless. Highwater holds no more.
pub(super) const VERSIONS_MAX: usize = 1_000_000;

/// A client of one registry. Its errors are for people, and never contain the credentials.
pub(super) struct SourceRegistry {
    fetcher: Fetcher,
    url: String,
    authorization: Option<HeaderValue>,
    hasher: RandomState,
}

/// An element of `GET /schemas`.
#[derive(Deserialize)]
#[serde(rename_all = "camelCase")]
pub(super) struct ListedVersion {
    pub(super) subject: String,
    pub(super) version: i32,
    pub(super) id: i32,
    guid: Option<String>,
    schema_type: Option<String>,
    schema: String,
    references: Option<Vec<Reference>>,
    metadata: Option<Box<RawValue>>,
    rule_set: Option<Box<RawValue>>,
}

#[derive(Deserialize)]
struct Reference {
    name: String,
    subject: String,
    version: i32,
}

/// A position in the list of versions.
pub(super) struct Listing<'a> {
    source: &'a SourceRegistry,
    includes_deleted: bool,
    offset: usize,
    limit: usize,
    /// Hashes of the subjects and numbers so far.
    seen: HashSet<u64>,
}

impl SourceRegistry {
    /// Uses the source's URLs in turn, by `attempt`. Reads the CA certificates, and so blocks.
    pub(super) fn new(source: &MirrorSource, attempt: usize) -> Result<Self, String> {
        let urls = source.registry_urls();
        let index = attempt.checked_rem(urls.len());
        let url = urls[index.ok_or("this node's configuration has no schemas_url")?].to_owned();
        let fetcher = Fetcher::for_registry(source, &url).map_err(|error| error.to_string())?;
        let credentials = source.schemas_user.as_ref().zip(source.schemas_password.as_ref());
        let authorization = credentials.and_then(|(user, password)| {
            let encoded = STANDARD.encode(format!("{user}:{password}"));
            let mut value = HeaderValue::try_from(format!("Basic {encoded}")).ok()?;
            value.set_sensitive(true);
            Some(value)
        });
        let fetcher = fetcher.with_limits(PAGE_BYTES_MAX, REQUEST_TIMEOUT);
        Ok(Self { fetcher, url, authorization, hasher: RandomState::new() })
    }

    pub(super) fn list(&self, includes_deleted: bool) -> Listing<'_> {
        Listing {
            source: self,
            includes_deleted,
            offset: 0,
            limit: PAGE_VERSIONS,
            seen: HashSet::new(),
        }
    }

    /// Whether the version exists, and is not soft-deleted.
    pub(super) async fn is_live(&self, subject: &str, version: i32) -> Result<bool, String> {
        let path = format!("/subjects{}/versions/{version}", segment(subject));
        Ok(self.find::<serde::de::IgnoredAny>(&path).await?.is_some())
    }

    /// Returns the highest ID, which may be a deleted schema's. `listed` is the highest in the list.
    pub(super) async fn highest_id(&self, listed: i32) -> Result<i32, String> {
        #[derive(Deserialize)]
        #[serde(rename_all = "camelCase")]
        struct Body {
            max_id: Option<i32>,
        }
        let body: Option<Body> =
            self.find(&format!("/schemas/ids/{listed}?fetchMaxId=true")).await?;
        Ok(listed.max(body.and_then(|body| body.max_id).unwrap_or(0)))
    }

    /// Returns the contexts other than the default one.
    pub(super) async fn contexts(&self) -> Result<Vec<String>, String> {
        let all = self.tree("/contexts").await?;
        let names = all.as_array().into_iter().flatten().filter_map(Value::as_str);
        Ok(names.filter(|name| *name != ".").map(str::to_owned).collect())
    }

    /// Returns the settings of a subject, or of the registry if it is empty, and the names of those
    /// that Highwater lacks. The mode is left out: operators freeze a source before they leave it.
    pub(super) async fn settings(
        &self,
        subject: &str,
    ) -> Result<(v1::SchemaSettings, Vec<&'static str>), String> {
        const LEVEL: &str = "compatibilityLevel";
        let config =
            self.tree(&format!("/config{}?defaultToGlobal=false", segment(subject))).await?;
        let level = config[LEVEL].as_str().and_then(v1::CompatibilityLevel::from_name);
        let settings = v1::SchemaSettings {
            compatibility: level.unwrap_or_default().into(),
            normalize: config["normalize"].as_bool(),
            ..Default::default()
        };
        let unsupported = UNSUPPORTED_SETTINGS
            .into_iter()
            .chain(RULE_SETTINGS)
            .chain(level.is_none().then_some(LEVEL));
        Ok((settings, unsupported.filter(|name| has_content(&config[*name])).collect()))
    }

    /// Fetches a small document; null if it does not exist.
    async fn tree(&self, path: &str) -> Result<Value, String> {
        let Some(raw) = self.find::<Box<RawValue>>(path).await? else { return Ok(Value::Null) };
        parse_tree(&raw).ok_or_else(|| format!("the response of {}{path} is too large", self.url))
    }

    /// Returns `None` if the resource or the route does not exist.
    async fn find<T: DeserializeOwned>(&self, path: &str) -> Result<Option<T>, String> {
        let url = format!("{}{path}", self.url);
        match self.fetcher.fetch(&url, self.authorization.as_ref()).await {
            Ok(body) => parse(&url, &body).map(Some),
            Err(error) if error.status.is_some_and(|it| matches!(it.as_u16(), 404 | 405 | 501)) => {
                Ok(None)
            }
            Err(error) => Err(error.to_string()),
        }
    }
}

impl Listing<'_> {
    /// Returns the next versions, or `None` at the end. A registry may cap or ignore `limit`, and
    /// ignore `offset`, so only a response without a new version ends the list.
    pub(super) async fn next_page(&mut self) -> Result<Option<Vec<ListedVersion>>, String> {
        let SourceRegistry { fetcher, url, authorization, hasher } = self.source;
        let mut page: Vec<ListedVersion> = loop {
            let Self { includes_deleted, offset, limit, .. } = *self;
            let url =
                format!("{url}/schemas?deleted={includes_deleted}&offset={offset}&limit={limit}");
            match fetcher.fetch(&url, authorization.as_ref()).await {
                Ok(body) => break parse(&url, &body)?,
                Err(error) if error.is_too_large && limit > 1 => self.limit /= 2,
                Err(error) => return Err(error.to_string()),
            }
        };
        self.offset += page.len();
        page.retain(|it| self.seen.insert(hasher.hash_one((&it.subject, it.version))));
        if self.seen.len() > VERSIONS_MAX {
            return Err(format!("{url} has more than {VERSIONS_MAX} versions"));
        }
        Ok((!page.is_empty()).then_some(page))
    }

    /// Whether an earlier page had this version.
    pub(super) fn contains(&self, listed: &ListedVersion) -> bool {
        self.seen.contains(&self.source.hasher.hash_one((&listed.subject, listed.version)))
    }
}

impl ListedVersion {
    /// Fails with the reason if Highwater cannot store the version.
    pub(super) fn to_version(&self, is_deleted: bool) -> Result<v1::SchemaVersion, String> {
        if let Some(problem) = highwater_schemas::subject_problem(&self.subject) {
            return Err(format!("its subject's name is not valid in Highwater: {problem}"));
        }
        if self.rule_set.as_ref().is_some_and(|it| parse_tree(it).is_none_or(|it| has_content(&it)))
        {
            return Err("Highwater has no rule sets".to_owned());
        }
        let name = self.schema_type.as_deref().filter(|name| !name.is_empty()).unwrap_or("AVRO");
        let schema_type = v1::SchemaType::from_name(name)
            .ok_or_else(|| format!("Highwater has no schema type '{}'", excerpt(name)))?;
        // Of several references with one name, Confluent uses the first.
        let mut names = HashSet::new();
        let references =
            self.references.iter().flatten().filter(|it| names.insert(it.name.clone()));
        let references = references.map(|it| v1::SchemaReference {
            name: it.name.clone(),
            subject: it.subject.strip_prefix(":.:").unwrap_or(&it.subject).to_owned(),
            version: it.version,
        });
        let definition = v1::SchemaDefinition {
            r#type: schema_type.into(),
            text: self.schema.clone(),
            references: references.collect(),
            metadata: self.metadata.as_ref().map(|it| it.get().to_owned()).unwrap_or_default(),
        };
        Ok(v1::SchemaVersion {
            subject: self.subject.clone(),
            version: self.version,
            id: self.id,
            guid: self.guid.clone().unwrap_or_default(),
            definition: Some(definition),
            is_deleted,
        })
    }
}

/// Returns a subject as the last part of a path; nothing for the registry itself.
fn segment(subject: &str) -> String {
    match subject {
        "" => String::new(),
        _ => format!("/{}", utf8_percent_encode(subject, NON_ALPHANUMERIC)),
    }
}

fn parse<T: DeserializeOwned>(url: &str, body: &[u8]) -> Result<T, String> {
    serde_json::from_slice(body)
        .map_err(|error| format!("{url}: unexpected response: {}", excerpt(&error.to_string())))
}

fn parse_tree(raw: &RawValue) -> Option<Value> {
    serde_json::from_str(Some(raw.get()).filter(|text| text.len() <= TREE_BYTES_MAX)?).ok()
}
