//! Connects to a source's schema registry, and pages through its versions.

use std::collections::HashSet;
use std::hash::{BuildHasher, RandomState};
use std::time::Duration;

use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use highwater_schemas::confluent::{LISTED_MAX, Reference, Transport, VersionBody, is_absent};
use highwater_wire::typed::excerpt;
use highwater_wire::v1;
use http::HeaderValue;
use serde::de::DeserializeOwned;

use crate::config::MirrorSource;
use crate::net::Fetcher;

/// Versions in one response. The number is halved while responses are too large.
const PAGE_VERSIONS: usize = 1_000;
const PAGE_BYTES_MAX: usize = 8 << 20;
const REQUEST_TIMEOUT: Duration = Duration::from_secs(10);

/// A client of one registry. Its errors are for people, and never contain the credentials.
pub(super) struct SourceRegistry {
    fetcher: Fetcher,
    url: String,
    authorization: Option<HeaderValue>,
    hasher: RandomState,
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
}

impl Transport for SourceRegistry {
    type Error = String;

    async fn find<T: DeserializeOwned>(&self, path: &str) -> Result<Option<T>, String> {
        let url = format!("{}{path}", self.url);
        match self.fetcher.fetch(&url, self.authorization.as_ref()).await {
            Ok(body) => parse(&url, &body).map(Some),
            Err(error) if error.status.is_some_and(|it| is_absent(it.as_u16())) => Ok(None),
            Err(error) => Err(error.to_string()),
        }
    }
}

impl Listing<'_> {
    /// Returns the next versions, or `None` at the end. A registry may cap or ignore `limit`, and
    /// ignore `offset`, so only a response without a new version ends the list.
    pub(super) async fn next_page(&mut self) -> Result<Option<Vec<VersionBody>>, String> {
        let SourceRegistry { fetcher, url, authorization, hasher } = self.source;
        let mut page: Vec<VersionBody> = loop {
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
        if self.seen.len() > LISTED_MAX {
            return Err(format!("{url} has more than {LISTED_MAX} versions"));
        }
        Ok((!page.is_empty()).then_some(page))
    }

    /// Whether an earlier page had this version.
    pub(super) fn contains(&self, listed: &VersionBody) -> bool {
        self.seen.contains(&self.source.hasher.hash_one((&listed.subject, listed.version)))
    }
}

/// Converts a listed version. Fails with the reason if Highwater cannot store it.
pub(super) fn to_version(
    listed: &VersionBody,
    references: Vec<Reference>,
    is_deleted: bool,
) -> Result<v1::SchemaVersion, String> {
    if let Some(problem) = highwater_schemas::subject_problem(&listed.subject) {
        return Err(format!("its subject's name is not valid in Highwater: {problem}"));
    }
    if listed.has_rule_set() {
        return Err("Highwater has no rule sets".to_owned());
    }
    let schema_type = v1::SchemaType::from_name(listed.type_name())
        .ok_or_else(|| format!("Highwater has no schema type '{}'", excerpt(listed.type_name())))?;
    let reference =
        |Reference { name, subject, version }| v1::SchemaReference { name, subject, version };
    let definition = v1::SchemaDefinition {
        r#type: schema_type.into(),
        text: listed.schema.clone(),
        references: references.into_iter().map(reference).collect(),
        metadata: listed.metadata().unwrap_or_default().to_owned(),
    };
    Ok(v1::SchemaVersion {
        subject: listed.subject.clone(),
        version: listed.version,
        id: listed.id,
        guid: listed.guid.clone().unwrap_or_default(),
        definition: Some(definition),
        is_deleted,
    })
}

fn parse<T: DeserializeOwned>(url: &str, body: &[u8]) -> Result<T, String> {
    serde_json::from_slice(body)
        .map_err(|error| format!("{url}: unexpected response: {}", excerpt(&error.to_string())))
}
