//! [`Schemas`]: the calls of the schema registry.

use highwater_wire::schema::{LATEST_VERSION, SchemaKey};
use highwater_wire::v1;
use highwater_wire::v1::schema_service_get_schema_request::Key;
use highwater_wire::v1::schema_service_list_versions_request::Filter;
use tonic::Code;

use super::enums::{Compatibility, Mode};
use super::types::{
    CompatibilityCheck, Definition, Deleted, EffectiveSettings, Registered, SchemaVersion,
    Settings, Subject,
};
use crate::admin::Admin;
use crate::client::Client;
use crate::error::{AdminError, Refusal, reason};
use crate::types::required;
use crate::unary::RetryMode;

/// A handle for the schema registry, created by [`Client::schemas`]. Cheap to clone.
///
/// ```no_run
/// # async fn run(client: highwater_client::Client) -> Result<(), highwater_client::AdminError> {
/// use highwater_client::schema::{Definition, SchemaType};
///
/// let schema = Definition::new(SchemaType::Avro, r#"{"type":"string"}"#);
/// let registered = client.schemas().register("orders-key", &schema).await?;
/// println!("ID {}", registered.version.id);
/// # Ok(()) }
/// ```
#[derive(Clone, Debug)]
pub struct Schemas {
    pub(super) admin: Admin,
    normalize: bool,
    serialized: bool,
    deleted: Deleted,
}

impl Client {
    /// Returns a handle for the schema registry.
    pub fn schemas(&self) -> Schemas {
        let admin = self.admin();
        Schemas { admin, normalize: false, serialized: false, deleted: Deleted::Exclude }
    }
}

/// Selects the versions that [`Schemas::versions`] returns. The default selects all.
#[derive(Clone, Debug, Default)]
pub struct VersionFilter(v1::SchemaServiceListVersionsRequest);

impl VersionFilter {
    fn of(filter: Filter) -> Self {
        Self(v1::SchemaServiceListVersionsRequest { filter: Some(filter), ..Default::default() })
    }

    /// Selects the versions of one subject, which must have some.
    pub fn subject(subject: impl Into<String>) -> Self {
        Self::of(Filter::Subject(subject.into()))
    }

    /// Selects the versions of the subjects that begin with `prefix`.
    pub fn prefix(prefix: impl Into<String>) -> Self {
        Self::of(Filter::Prefix(prefix.into()))
    }

    /// Selects the versions that have this schema, which must exist.
    pub fn id(id: i32) -> Self {
        Self::of(Filter::Id(id))
    }

    /// Selects the versions whose schemas refer to this one.
    pub fn referring_to(subject: impl Into<String>, version: i32) -> Self {
        let (name, subject) = (String::new(), subject.into());
        Self::of(Filter::ReferringTo(v1::SchemaReference { name, subject, version }))
    }

    /// Keeps only each subject's highest version.
    #[must_use]
    pub fn latest_only(mut self) -> Self {
        self.0.latest_only = true;
        self
    }

    /// Returns the whole definitions, not only their types.
    #[must_use]
    pub fn with_text(mut self) -> Self {
        self.0.include_text = true;
        self
    }
}

/// A change for [`Schemas::update_settings`]. The default changes nothing.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct SettingsChange(v1::SchemaServiceUpdateSettingsRequest);

impl SettingsChange {
    /// Sets the compatibility level. `None` removes it, and the `normalize` setting too.
    #[must_use]
    pub fn compatibility(mut self, level: impl Into<Option<Compatibility>>) -> Self {
        self.0.compatibility = Some(level.into().map_or(0, Compatibility::to_wire));
        self
    }

    /// Sets the mode. `None` removes it.
    #[must_use]
    pub fn mode(mut self, mode: impl Into<Option<Mode>>) -> Self {
        self.0.mode = Some(mode.into().map_or(0, Mode::to_wire));
        self
    }

    /// Sets whether every registration and lookup normalizes its schema.
    #[must_use]
    pub fn normalize(mut self, normalize: bool) -> Self {
        self.0.normalize = Some(normalize);
        self
    }

    /// Sets whether [`Mode::Import`] is allowed although there are versions. Default: false.
    #[must_use]
    pub fn force(mut self, force: bool) -> Self {
        self.0.force = force;
        self
    }
}

impl Schemas {
    /// Sets whether registrations, lookups and checks sort the elements of a schema whose order has
    /// no meaning. Default: false.
    #[must_use]
    pub fn normalize(self, normalize: bool) -> Self {
        Self { normalize, ..self }
    }

    /// Sets whether a single Protobuf schema is returned as a base64 `FileDescriptorProto` instead
    /// of source text. Default: false.
    #[must_use]
    pub fn serialized(self, serialized: bool) -> Self {
        Self { serialized, ..self }
    }

    /// Sets whether lists, lookups and [`version`](Self::version) see soft-deleted versions. For
    /// the last two, [`Deleted::Only`] acts as [`Deleted::Include`].
    #[must_use]
    pub fn deleted(self, deleted: Deleted) -> Self {
        Self { deleted, ..self }
    }

    /// Adds a schema to a subject as its next version, or returns the version that already has it.
    ///
    /// Fails with [`INCOMPATIBLE_SCHEMA`](crate::reason::INCOMPATIBLE_SCHEMA) if the schema breaks
    /// the subject's compatibility level.
    pub async fn register(
        &self,
        subject: &str,
        definition: &Definition,
    ) -> Result<Registered, AdminError> {
        self.send_registration(self.registration(subject, definition)).await
    }

    /// Adds a version with its ID, GUID and number to a subject in [`Mode::Import`]. The version is
    /// added as not deleted.
    pub async fn import(&self, version: &SchemaVersion) -> Result<Registered, AdminError> {
        let request = v1::SchemaServiceRegisterRequest {
            id: Some(version.id),
            version: Some(version.version),
            guid: version.guid.map(|guid| guid.to_string()).unwrap_or_default(),
            ..self.registration(&version.subject, &version.definition)
        };
        self.send_registration(request).await
    }

    fn registration(
        &self,
        subject: &str,
        definition: &Definition,
    ) -> v1::SchemaServiceRegisterRequest {
        v1::SchemaServiceRegisterRequest {
            subject: subject.to_owned(),
            definition: Some(definition.to_wire()),
            normalize: self.normalize,
            ..Default::default()
        }
    }

    async fn send_registration(
        &self,
        request: v1::SchemaServiceRegisterRequest,
    ) -> Result<Registered, AdminError> {
        let response = self.admin.call(RetryMode::Always, request).await?;
        let version = SchemaVersion::from_wire(response.version)?;
        Ok(Registered { version, is_new: response.is_new })
    }

    /// Returns the version of a subject that has this schema.
    ///
    /// Fails with [`UNKNOWN_SUBJECT`](crate::reason::UNKNOWN_SUBJECT) or
    /// [`UNKNOWN_SCHEMA`](crate::reason::UNKNOWN_SCHEMA) if there is none.
    pub async fn lookup(
        &self,
        subject: &str,
        definition: &Definition,
    ) -> Result<SchemaVersion, AdminError> {
        let request = v1::SchemaServiceLookupRequest {
            subject: subject.to_owned(),
            definition: Some(definition.to_wire()),
            normalize: self.normalize,
            include_deleted: self.deleted != Deleted::Exclude,
            serialized: self.serialized,
        };
        SchemaVersion::from_wire(self.admin.call(RetryMode::Always, request).await?.version)
    }

    /// Checks a schema at the subject's compatibility level, without registering it.
    ///
    /// With `against`, only that version is compared. Without it, the check is that of a
    /// registration, so every valid schema is compatible with a subject that does not exist.
    pub async fn check(
        &self,
        subject: &str,
        definition: &Definition,
        against: Option<i32>,
    ) -> Result<CompatibilityCheck, AdminError> {
        let request = v1::SchemaServiceCheckRequest {
            subject: subject.to_owned(),
            definition: Some(definition.to_wire()),
            version: against,
            normalize: self.normalize,
        };
        let response = self.admin.call(RetryMode::Always, request).await?;
        let level = Compatibility::from_wire(response.compatibility);
        Ok(CompatibilityCheck {
            is_compatible: response.is_compatible,
            messages: response.messages,
            compatibility: required(level, "compatibility level")?,
        })
    }

    /// Returns the schema that an event names, as one of the versions that have it. Soft-deleted
    /// versions always count.
    pub async fn get(&self, key: SchemaKey) -> Result<SchemaVersion, AdminError> {
        let key = Some(match key {
            SchemaKey::Id(id) => Key::Id(id),
            SchemaKey::Guid(guid) => Key::Guid(guid.to_string()),
        });
        let request = v1::SchemaServiceGetSchemaRequest { key, serialized: self.serialized };
        SchemaVersion::from_wire(self.admin.call(RetryMode::Always, request).await?.version)
    }

    /// Returns one version of a subject.
    pub async fn version(&self, subject: &str, version: i32) -> Result<SchemaVersion, AdminError> {
        let request = v1::SchemaServiceGetVersionRequest {
            subject: subject.to_owned(),
            version,
            include_deleted: self.deleted != Deleted::Exclude,
            serialized: self.serialized,
        };
        SchemaVersion::from_wire(self.admin.call(RetryMode::Always, request).await?.version)
    }

    /// Returns the latest version of a subject.
    pub async fn latest(&self, subject: &str) -> Result<SchemaVersion, AdminError> {
        self.version(subject, LATEST_VERSION).await
    }

    /// Returns the subjects that begin with `prefix` and that the caller may read, by name. That
    /// includes subjects that only have settings.
    pub async fn subjects(&self, prefix: &str) -> Result<Vec<Subject>, AdminError> {
        let mut request = v1::SchemaServiceListSubjectsRequest {
            prefix: prefix.to_owned(),
            deleted: self.deleted.to_wire(),
            include_settings_only: true,
            page_token: String::new(),
        };
        let mut subjects = Vec::new();
        loop {
            let page = self.admin.call(RetryMode::Always, request.clone()).await?;
            for subject in page.subjects {
                subjects.push(Subject::from_wire(subject)?);
            }
            if page.next_page_token.is_empty() {
                return Ok(subjects);
            }
            request.page_token = page.next_page_token;
        }
    }

    /// Returns versions of the subjects that the caller may read, by subject and version.
    pub async fn versions(
        &self,
        VersionFilter(mut request): VersionFilter,
    ) -> Result<Vec<SchemaVersion>, AdminError> {
        request.deleted = self.deleted.to_wire();
        let mut versions = Vec::new();
        loop {
            let page = self.admin.call(RetryMode::Always, request.clone()).await?;
            for version in page.versions {
                versions.push(SchemaVersion::from_wire(Some(version))?);
            }
            if page.next_page_token.is_empty() {
                return Ok(versions);
            }
            request.page_token = page.next_page_token;
        }
    }

    /// Soft-deletes one version, or else all versions of a subject, and returns their numbers.
    /// They no longer appear in lists and checks, but their IDs still resolve.
    pub async fn delete(
        &self,
        subject: &str,
        version: Option<i32>,
    ) -> Result<Vec<i32>, AdminError> {
        self.send_deletion(subject, version, false).await
    }

    /// Removes versions that are already [soft-deleted](Self::delete), and returns their numbers.
    /// Events that were written with them become unreadable. A subject's settings are removed with
    /// its last version.
    pub async fn delete_permanently(
        &self,
        subject: &str,
        version: Option<i32>,
    ) -> Result<Vec<i32>, AdminError> {
        self.send_deletion(subject, version, true).await
    }

    async fn send_deletion(
        &self,
        subject: &str,
        version: Option<i32>,
        permanent: bool,
    ) -> Result<Vec<i32>, AdminError> {
        let subject = subject.to_owned();
        let request = v1::SchemaServiceDeleteRequest { subject, version, permanent };
        // A repeated deletion of the latest version would delete its predecessor too.
        Ok(self.admin.call(RetryMode::IfNotApplied, request).await?.versions)
    }

    /// Returns the settings of a subject or, with `None`, of the whole registry.
    pub async fn settings(&self, subject: Option<&str>) -> Result<EffectiveSettings, AdminError> {
        let request = v1::SchemaServiceGetSettingsRequest { subject: scope(subject)? };
        let response = self.admin.call(RetryMode::Always, request).await?;
        EffectiveSettings::from_wire(Settings::from_wire(response.own), response.effective)
    }

    /// Changes the settings of a subject, which need not exist yet, or, with `None`, of the whole
    /// registry. Returns the new settings.
    pub async fn update_settings(
        &self,
        subject: Option<&str>,
        SettingsChange(mut request): SettingsChange,
    ) -> Result<EffectiveSettings, AdminError> {
        request.subject = scope(subject)?;
        let response = self.admin.call(RetryMode::Always, request.clone()).await?;
        let mut own = Settings::from_wire(response.previous);
        if let Some(level) = request.compatibility {
            own.compatibility = Compatibility::from_wire(level);
            own.normalize = own.compatibility.and(own.normalize);
        }
        own.mode = request.mode.map_or(own.mode, Mode::from_wire);
        own.normalize = request.normalize.or(own.normalize);
        EffectiveSettings::from_wire(own, response.effective)
    }
}

/// Returns the `subject` of a request for settings, in which an empty name means the registry.
fn scope(subject: Option<&str>) -> Result<String, AdminError> {
    if subject == Some("") {
        let message = "a subject's name must not be empty";
        let refusal = Refusal::local(reason::INVALID_SUBJECT, Code::InvalidArgument, message);
        return Err(AdminError::Refused(refusal));
    }
    Ok(subject.unwrap_or_default().to_owned())
}
