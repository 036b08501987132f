//! Answers the requests that read the registry and parse nothing.

use std::ops::Bound;

use highwater_wire::schema::{LATEST_VERSION, SchemaKey};
use highwater_wire::v1::schema_service_list_versions_request::Filter;
use highwater_wire::v1::{self, DeletedFilter, SchemaSettings};
use prost::Message;

use super::errors::{check_version, unknown_schema, unknown_subject, unknown_version};
use super::registry::{Registry, Subject, Version};
use crate::error::BrokerError;

/// A page ends after this many items, after this many bytes, or after this many were examined.
const PAGE_ITEMS_MAX: usize = 1_000;
const PAGE_BYTES_MAX: usize = 2 << 20;
const PAGE_EXAMINED_MAX: usize = 10_000;

/// Decides whether the caller may read a subject.
pub(crate) type IsVisible<'a> = &'a (dyn Fn(&str) -> bool + Sync);

fn passes(filter: DeletedFilter, version: &Version) -> bool {
    match filter {
        DeletedFilter::Unspecified => !version.is_deleted,
        DeletedFilter::Include => true,
        DeletedFilter::Only => version.is_deleted,
    }
}

impl Registry {
    /// Finds a version by its number, or the latest. A soft-deleted version is the latest only if
    /// the subject has no other.
    pub(super) fn resolve(
        &self,
        subject: &str,
        number: i32,
        include_deleted: bool,
    ) -> Result<Version, BrokerError> {
        check_version(number)?;
        let versions = self.versions(subject);
        let latest = versions.iter().rfind(|it| !it.is_deleted);
        let latest = latest.or(versions.last().filter(|_| include_deleted));
        let latest = latest.ok_or_else(|| unknown_subject(subject))?;
        if number == LATEST_VERSION {
            return Ok(*latest);
        }
        let version = self.version(subject, number).filter(|it| include_deleted || !it.is_deleted);
        version.ok_or_else(|| unknown_version(subject, number))
    }

    /// Returns a version that has a schema, in a visible subject if there is one.
    pub(super) fn version_with(
        &self,
        key: SchemaKey,
        is_visible: IsVisible<'_>,
    ) -> Result<v1::SchemaVersion, BrokerError> {
        let (id, _) = self.find(key).ok_or_else(|| unknown_schema(key))?;
        let visible = self.versions_with(id).find(|(subject, _)| is_visible(subject));
        let any = visible.or_else(|| self.versions_with(id).next());
        let (subject, version) = any.ok_or_else(|| unknown_schema(key))?;
        Ok(self.describe(subject, version, true))
    }

    pub(super) fn list_subjects(
        &self,
        request: &v1::SchemaServiceListSubjectsRequest,
        is_visible: IsVisible<'_>,
    ) -> v1::SchemaServiceListSubjectsResponse {
        let filter = request.deleted();
        let summarize = |(name, subject): &(&str, &Subject)| {
            let is_deleted = subject.versions.iter().all(|it| it.is_deleted);
            let is_included = filter != DeletedFilter::Only || is_deleted;
            let versions =
                || subject.versions.iter().filter(|it| is_included && passes(filter, it));
            let latest = versions().next_back().map(|it| self.describe(name, *it, false));
            let has_settings = subject.settings != SchemaSettings::default();
            let is_listed = latest.is_some() || (request.include_settings_only && has_settings);
            (is_listed && is_visible(name)).then(|| v1::Subject {
                name: (*name).to_owned(),
                versions: versions().count().try_into().unwrap_or(u32::MAX),
                latest,
                settings: Some(subject.settings),
            })
        };
        let subjects = self.subjects_from(&request.prefix, &request.page_token);
        let (subjects, next) = take_page(subjects, summarize);
        let next_page_token = next.map(|(name, _)| name.to_owned()).unwrap_or_default();
        v1::SchemaServiceListSubjectsResponse { subjects, next_page_token }
    }

    pub(super) fn list_versions(
        &self,
        request: &v1::SchemaServiceListVersionsRequest,
        is_visible: IsVisible<'_>,
    ) -> Result<v1::SchemaServiceListVersionsResponse, BrokerError> {
        let (start, filter) = (parse_page_token(&request.page_token)?, request.deleted());
        let is_latest = |subject: &str, version: &Version| {
            self.versions(subject).iter().rfind(|it| passes(filter, it)) == Some(version)
        };
        let describe = |(subject, version): &(&str, Version)| {
            let is_listed = passes(filter, version)
                && (!request.latest_only || is_latest(subject, version))
                && is_visible(subject);
            is_listed.then(|| self.describe(subject, *version, request.include_text))
        };
        let selected = self.select_versions(request, start.0)?;
        let remaining = selected.skip_while(|(subject, it)| (*subject, it.number) < start);
        let (versions, next) = take_page(remaining, describe);
        let next_page_token =
            next.map(|(subject, version)| format!("{}/{subject}", version.number));
        let next_page_token = next_page_token.unwrap_or_default();
        Ok(v1::SchemaServiceListVersionsResponse { versions, next_page_token })
    }

    /// Returns the versions that a request's `filter` selects, by subject and number. Subjects
    /// before `start` may be left out.
    fn select_versions<'a>(
        &'a self,
        request: &'a v1::SchemaServiceListVersionsRequest,
        start: &'a str,
    ) -> Result<Box<dyn Iterator<Item = (&'a str, Version)> + 'a>, BrokerError> {
        let with_prefix = |prefix: &'a str| {
            self.subjects_from(prefix, start).flat_map(|(name, subject)| {
                subject.versions.iter().map(move |version| (name, *version))
            })
        };
        Ok(match &request.filter {
            None => Box::new(with_prefix("")),
            Some(Filter::Prefix(prefix)) => Box::new(with_prefix(prefix)),
            Some(Filter::Subject(subject)) => {
                let include_deleted = request.deleted() != DeletedFilter::Unspecified;
                self.resolve(subject, LATEST_VERSION, include_deleted)?;
                Box::new(self.versions(subject).iter().map(move |it| (subject.as_str(), *it)))
            }
            Some(Filter::Id(id)) => {
                let key = SchemaKey::Id(*id);
                self.find(key).ok_or_else(|| unknown_schema(key))?;
                Box::new(self.versions_with(*id))
            }
            Some(Filter::ReferringTo(target)) => {
                let number = self.resolve(&target.subject, target.version, true)?.number;
                let mut referrers: Vec<_> = self.referrers(&target.subject, number).collect();
                referrers.sort_by_key(|(subject, version)| (*subject, version.number));
                Box::new(referrers.into_iter())
            }
        })
    }

    /// Returns the subjects that begin with `prefix`, from the name `start`.
    fn subjects_from<'a>(
        &'a self,
        prefix: &'a str,
        start: &'a str,
    ) -> impl Iterator<Item = (&'a str, &'a Subject)> {
        let range = (Bound::Included(prefix.max(start)), Bound::Unbounded);
        let subjects = self.subjects.range::<str, _>(range).map(|(name, it)| (&**name, it));
        subjects.take_while(move |(name, _)| name.starts_with(prefix))
    }
}

/// Returns one page of what `describe` accepts, and the first candidate of the next page.
fn take_page<C, T: Message>(
    candidates: impl Iterator<Item = C>,
    describe: impl Fn(&C) -> Option<T>,
) -> (Vec<T>, Option<C>) {
    let (mut page, mut bytes) = (Vec::new(), 0);
    for (examined, candidate) in candidates.enumerate() {
        if page.len() == PAGE_ITEMS_MAX || bytes >= PAGE_BYTES_MAX || examined == PAGE_EXAMINED_MAX
        {
            return (page, Some(candidate));
        }
        if let Some(item) = describe(&candidate) {
            bytes += item.encoded_len();
            page.push(item);
        }
    }
    (page, None)
}

fn parse_page_token(token: &str) -> Result<(&str, i32), BrokerError> {
    if token.is_empty() {
        return Ok(("", 0));
    }
    let parsed =
        token.split_once('/').and_then(|(number, name)| Some((name, number.parse().ok()?)));
    parsed.ok_or_else(|| BrokerError::InvalidArgument {
        field: "page_token".to_owned(),
        why: "is not the `next_page_token` of an earlier response".to_owned(),
    })
}
