//! The requests that this node answers from its own copy.

use std::collections::BTreeSet;
use std::future::ready;
use std::sync::Arc;

use highwater_schemas::Schema;
use highwater_wire::schema::SchemaKey;
use highwater_wire::v1;
use highwater_wire::v1::schema_service_get_schema_request::Key;

use super::digest::Digest;
use super::errors::{check_subject, invalid_schema, unknown_schema};
use super::local::parse_guid;
use super::parser::Imports;
use super::queries::IsVisible;
use super::registry::Registry;
use super::{Schemas, ids};
use crate::error::BrokerError;

impl Schemas {
    /// Whether, in this node's copy, a version of `subject` has the schema. It may be soft-deleted.
    pub fn is_in_subject(&self, key: SchemaKey, subject: &str) -> bool {
        let registry = self.local.registry.read();
        let id = registry.id_for(key);
        registry.versions(subject).iter().rev().any(|version| Some(version.id) == id)
    }

    /// Returns the subjects that have the schema in this node's copy.
    pub fn subjects_with(&self, key: SchemaKey) -> Vec<Arc<str>> {
        let registry = self.local.registry.read();
        let versions = registry.find(key).into_iter().flat_map(|(_, entry)| &entry.versions);
        let mut subjects: Vec<_> = versions.map(|(subject, _)| Arc::clone(subject)).collect();
        subjects.dedup();
        subjects
    }

    /// Returns the schema's ID, if this node's copy has the schema.
    pub fn id_of(&self, key: SchemaKey) -> Option<i32> {
        self.local.registry.read().find(key).map(|(id, _)| id)
    }

    pub(super) fn digest_of(&self, key: SchemaKey) -> Option<Digest> {
        self.local.registry.read().find(key).map(|(_, entry)| entry.digest)
    }

    /// Returns the highest ID that was ever assigned, imported or reserved.
    pub async fn highest_id(&self) -> Result<i32, BrokerError> {
        self.query(|registry| Ok(registry.highest_id.id)).await
    }

    /// Prints a registered definition with the types that it refers to, and returns their subjects.
    pub async fn resolve_references(
        &self,
        definition: v1::SchemaDefinition,
    ) -> Result<(String, BTreeSet<String>), BrokerError> {
        self.parse(move |local| {
            let imports = Imports::collect(&local.registry.read(), &definition)?;
            let text = imports.parse(&definition, Schema::parse_lenient)?.resolved_text()?;
            Ok((text, imports.subjects))
        })
        .await
    }

    /// Returns a registered Protobuf edition as proto2, and `None` for other schemas.
    pub async fn proto2_text(&self, id: i32) -> Result<Option<String>, BrokerError> {
        self.parse(move |local| {
            let schema = local.parsed.get(&local.registry, SchemaKey::Id(id))?;
            Ok(schema.and_then(|it| it.proto2_text()))
        })
        .await
    }

    pub async fn used_ids(
        &self,
        after: i32,
    ) -> Result<v1::SchemaIdServiceListResponse, BrokerError> {
        self.catch_up().await?;
        Ok(ids::list(&self.local.registry.read(), after))
    }

    /// Catches up unless this node knows the schema, which can never change.
    async fn catch_up_for(&self, key: SchemaKey) -> Result<(), BrokerError> {
        if self.id_of(key).is_some() { Ok(()) } else { self.catch_up().await }
    }

    /// Returns a parsed schema, or `None` if no version has it.
    pub async fn parsed(&self, key: SchemaKey) -> Result<Option<Arc<Schema>>, BrokerError> {
        self.catch_up_for(key).await?;
        match self.digest_of(key).map(|digest| self.local.parsed.cached(digest)) {
            None => Ok(None),
            Some(Some((cached, _))) => Ok(Some(cached)),
            Some(None) => self.parse(move |local| local.parsed.get(&local.registry, key)).await,
        }
    }

    /// Returns a version that has a schema: one in a visible subject, if there is any.
    pub async fn get_schema(
        &self,
        request: v1::SchemaServiceGetSchemaRequest,
        is_visible: IsVisible<'_>,
    ) -> Result<v1::SchemaVersion, BrokerError> {
        let key = match request.key {
            Some(Key::Id(id)) => SchemaKey::Id(id),
            Some(Key::Guid(guid)) => SchemaKey::Guid(parse_guid(&guid)?),
            None => {
                let why = "is missing: give the schema's ID or GUID".to_owned();
                return Err(BrokerError::InvalidArgument { field: "key".to_owned(), why });
            }
        };
        let query = || self.local.registry.read().version_with(key, is_visible);
        let version = match query() {
            Ok(version) if is_visible(&version.subject) => version,
            // Another node may just have added the schema, or added it to the caller's subject.
            _ => self.catch_up().await.and_then(|()| query())?,
        };
        self.format(version, request.serialized).await
    }

    pub async fn get_version(
        &self,
        request: v1::SchemaServiceGetVersionRequest,
    ) -> Result<v1::SchemaVersion, BrokerError> {
        let subject = &request.subject;
        check_subject(subject)?;
        let version = self.query(|registry| {
            let version = registry.resolve(subject, request.version, request.include_deleted)?;
            Ok(registry.describe(subject, version, true))
        });
        self.format(version.await?, request.serialized).await
    }

    pub async fn lookup(
        &self,
        request: v1::SchemaServiceLookupRequest,
    ) -> Result<v1::SchemaVersion, BrokerError> {
        check_subject(&request.subject)?;
        let request = Arc::new(request);
        let version = self.read(|| {
            let request = Arc::clone(&request);
            self.parse(move |local| local.lookup(&request))
        });
        self.format(version.await?, request.serialized).await
    }

    pub async fn check(
        &self,
        request: v1::SchemaServiceCheckRequest,
    ) -> Result<v1::SchemaServiceCheckResponse, BrokerError> {
        check_subject(&request.subject)?;
        // A deployment may depend on the verdict, so the last known state is not good enough.
        self.catch_up().await?;
        self.parse(move |local| local.check(&request)).await
    }

    pub async fn list_subjects(
        &self,
        request: &v1::SchemaServiceListSubjectsRequest,
        is_visible: IsVisible<'_>,
    ) -> Result<v1::SchemaServiceListSubjectsResponse, BrokerError> {
        self.query(|registry| Ok(registry.list_subjects(request, is_visible))).await
    }

    pub async fn list_versions(
        &self,
        request: &v1::SchemaServiceListVersionsRequest,
        is_visible: IsVisible<'_>,
    ) -> Result<v1::SchemaServiceListVersionsResponse, BrokerError> {
        self.query(|registry| registry.list_versions(request, is_visible)).await
    }

    /// An empty subject means the whole registry.
    pub async fn settings(
        &self,
        subject: &str,
    ) -> Result<v1::SchemaServiceGetSettingsResponse, BrokerError> {
        if !subject.is_empty() {
            check_subject(subject)?;
        }
        self.query(|registry| {
            let (own, effective) =
                (registry.own_settings(subject), registry.effective_settings(subject));
            Ok(v1::SchemaServiceGetSettingsResponse { own: Some(own), effective: Some(effective) })
        })
        .await
    }

    pub(super) async fn query<T>(
        &self,
        query: impl Fn(&Registry) -> Result<T, BrokerError>,
    ) -> Result<T, BrokerError> {
        self.read(|| ready(query(&self.local.registry.read()))).await
    }

    /// Replaces a Protobuf schema's text with its descriptor, if the request asked for that.
    async fn format(
        &self,
        mut version: v1::SchemaVersion,
        serialized: bool,
    ) -> Result<v1::SchemaVersion, BrokerError> {
        if let Some(definition) = &mut version.definition
            && serialized
            && definition.r#type() == v1::SchemaType::Protobuf
        {
            let key = SchemaKey::Id(version.id);
            let descriptor = self.parse(move |local| {
                let schema = local.parsed.get(&local.registry, key)?;
                let why = "it does not compile to a descriptor; request it as text";
                schema
                    .ok_or_else(|| unknown_schema(key))?
                    .serialized()
                    .ok_or_else(|| invalid_schema(why))
            });
            definition.text = descriptor.await?;
        }
        Ok(version)
    }
}
