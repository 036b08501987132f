//! The schema registry's requests: authorization and audit records. Any node accepts them.

use highwater_wire::v1;
use highwater_wire::v1::schema_service_list_versions_request::Filter;

use super::SchemaService;
use crate::access::Principal;
use crate::access::rights::ANY;
use crate::error::BrokerError;
use crate::schemas::ImportSource;
use crate::service::CallError;
use crate::service::authorizer::subjects::SubjectAction;

impl SchemaService {
    pub async fn register(
        &self,
        principal: &Principal,
        request: v1::SchemaServiceRegisterRequest,
    ) -> Result<v1::SchemaServiceRegisterResponse, CallError> {
        self.register_from(principal, request, ImportSource::Highwater).await
    }

    /// Registers a schema, or imports one that a registry of the kind `source` has stored.
    pub async fn register_from(
        &self,
        principal: &Principal,
        request: v1::SchemaServiceRegisterRequest,
        source: ImportSource,
    ) -> Result<v1::SchemaServiceRegisterResponse, CallError> {
        // An import takes an ID and a GUID from the range that all subjects share.
        let is_import = request.id.is_some() || !request.guid.is_empty();
        let action = if is_import { SubjectAction::Manage } else { SubjectAction::Register };
        self.admit_schema(principal, action, &request.subject, request.definition.as_ref())?;
        let response = self.schemas.register(request, source).await?;
        if let Some(added) = response.version.as_ref().filter(|_| response.is_new) {
            let change = format!("registered schema {} as version {}", added.id, added.version);
            self.authorizer.audit_schema_change(principal, Some(&added.subject), change);
        }
        Ok(response)
    }

    pub async fn lookup(
        &self,
        principal: &Principal,
        request: v1::SchemaServiceLookupRequest,
    ) -> Result<v1::SchemaServiceLookupResponse, CallError> {
        let definition = request.definition.as_ref();
        self.admit_schema(principal, SubjectAction::Read, &request.subject, definition)?;
        Ok(v1::SchemaServiceLookupResponse { version: Some(self.schemas.lookup(request).await?) })
    }

    pub async fn check(
        &self,
        principal: &Principal,
        request: v1::SchemaServiceCheckRequest,
    ) -> Result<v1::SchemaServiceCheckResponse, CallError> {
        let definition = request.definition.as_ref();
        self.admit_schema(principal, SubjectAction::Read, &request.subject, definition)?;
        Ok(self.schemas.check(request).await?)
    }

    /// Needs the permission to read any one subject that has the schema.
    pub async fn get(
        &self,
        principal: &Principal,
        request: v1::SchemaServiceGetSchemaRequest,
    ) -> Result<v1::SchemaServiceGetSchemaResponse, CallError> {
        self.admit_to_registry(principal)?;
        let is_visible = |subject: &str| self.authorizer.may_read_subject(principal, subject);
        let version = self.schemas.get_schema(request, &is_visible).await?;
        match self.authorizer.authorize_subject(principal, SubjectAction::Read, &version.subject) {
            Ok(()) => Ok(v1::SchemaServiceGetSchemaResponse { version: Some(version) }),
            // The denial would reveal the subject's name.
            Err(BrokerError::NotAllowed { .. }) => {
                let why = format!(
                    "reading schema {} needs a permission on one of its subjects",
                    version.id
                );
                Err(BrokerError::NotAllowed { why }.into())
            }
            Err(error) => Err(error.into()),
        }
    }

    pub async fn get_version(
        &self,
        principal: &Principal,
        request: v1::SchemaServiceGetVersionRequest,
    ) -> Result<v1::SchemaServiceGetVersionResponse, CallError> {
        self.admit_schema(principal, SubjectAction::Read, &request.subject, None)?;
        let version = self.schemas.get_version(request).await?;
        Ok(v1::SchemaServiceGetVersionResponse { version: Some(version) })
    }

    /// Writes out the types that a registered Avro definition refers to. Needs the permission to
    /// read their subjects.
    pub async fn resolve_references(
        &self,
        principal: &Principal,
        definition: &mut v1::SchemaDefinition,
    ) -> Result<(), CallError> {
        self.admit_to_registry(principal)?;
        if definition.r#type() == v1::SchemaType::Avro && !definition.references.is_empty() {
            let (text, subjects) = self.schemas.resolve_references(definition.clone()).await?;
            for subject in &subjects {
                self.authorizer.authorize_subject(principal, SubjectAction::Read, subject)?;
            }
            definition.text = text;
        }
        Ok(())
    }

    /// Replaces the source of a Protobuf edition with its proto2 form.
    pub async fn convert_edition(
        &self,
        principal: &Principal,
        version: &mut v1::SchemaVersion,
    ) -> Result<(), CallError> {
        let edition = version.definition.as_mut().filter(|it| it.text.starts_with("edition "));
        let Some(definition) = edition else { return Ok(()) };
        self.admit_schema(principal, SubjectAction::Read, &version.subject, None)?;
        if let Some(text) = self.schemas.proto2_text(version.id).await? {
            definition.text = text;
        }
        Ok(())
    }

    /// Returns the highest ID if the caller may read every subject, as [`Self::list_ids`] requires.
    pub async fn highest_id(&self, principal: &Principal) -> Result<Option<i32>, CallError> {
        self.admit_to_registry(principal)?;
        if !self.authorizer.may_read_subject(principal, ANY) {
            return Ok(None);
        }
        Ok(Some(self.schemas.highest_id().await?))
    }

    pub async fn list_subjects(
        &self,
        principal: &Principal,
        request: v1::SchemaServiceListSubjectsRequest,
    ) -> Result<v1::SchemaServiceListSubjectsResponse, CallError> {
        self.admit_to_registry(principal)?;
        let is_visible = |subject: &str| self.authorizer.may_read_subject(principal, subject);
        Ok(self.schemas.list_subjects(&request, &is_visible).await?)
    }

    pub async fn list_versions(
        &self,
        principal: &Principal,
        request: v1::SchemaServiceListVersionsRequest,
    ) -> Result<v1::SchemaServiceListVersionsResponse, CallError> {
        match &request.filter {
            Some(
                Filter::Subject(subject) | Filter::ReferringTo(v1::SchemaReference { subject, .. }),
            ) => self.admit_schema(principal, SubjectAction::Read, subject, None)?,
            _ => self.admit_to_registry(principal)?,
        }
        let is_visible = |subject: &str| self.authorizer.may_read_subject(principal, subject);
        Ok(self.schemas.list_versions(&request, &is_visible).await?)
    }

    pub async fn delete(
        &self,
        principal: &Principal,
        request: v1::SchemaServiceDeleteRequest,
    ) -> Result<v1::SchemaServiceDeleteResponse, CallError> {
        self.admit_schema(principal, SubjectAction::Manage, &request.subject, None)?;
        let versions = self.schemas.delete(request.clone()).await?;
        let how = if request.permanent { "permanently deleted" } else { "soft-deleted" };
        let change = match (request.version, versions.first()) {
            (Some(_), Some(version)) => format!("{how} version {version}"),
            _ => format!("{how} the subject"),
        };
        self.authorizer.audit_schema_change(principal, Some(&request.subject), change);
        Ok(v1::SchemaServiceDeleteResponse { versions })
    }

    /// Every authenticated caller may read the settings of the whole registry.
    pub async fn get_settings(
        &self,
        principal: &Principal,
        request: v1::SchemaServiceGetSettingsRequest,
    ) -> Result<v1::SchemaServiceGetSettingsResponse, CallError> {
        match &*request.subject {
            "" => self.admit_to_registry(principal)?,
            subject => self.admit_schema(principal, SubjectAction::Read, subject, None)?,
        }
        Ok(self.schemas.settings(&request.subject).await?)
    }

    pub async fn update_settings(
        &self,
        principal: &Principal,
        request: v1::SchemaServiceUpdateSettingsRequest,
    ) -> Result<v1::SchemaServiceUpdateSettingsResponse, CallError> {
        let subject = Some(&*request.subject).filter(|it| !it.is_empty());
        match subject {
            None => self.authorizer.authorize_registry_settings(principal)?,
            Some(subject) => {
                self.authorizer.authorize_subject(principal, SubjectAction::Manage, subject)?
            }
        }
        self.schemas.check_ready()?;
        let response = self.schemas.update_settings(request.clone()).await?;
        self.authorizer.audit_schema_change(principal, subject, describe_update(&request));
        Ok(response)
    }

    /// Needs the permission to read every subject, because a deleted schema belongs to none.
    pub async fn list_ids(
        &self,
        principal: &Principal,
        request: v1::SchemaIdServiceListRequest,
    ) -> Result<v1::SchemaIdServiceListResponse, CallError> {
        self.admit_schema(principal, SubjectAction::Read, ANY, None)?;
        Ok(self.schemas.used_ids(request.after).await?)
    }

    pub async fn reserve_ids(
        &self,
        principal: &Principal,
        request: v1::SchemaIdServiceReserveRequest,
    ) -> Result<v1::SchemaIdServiceReserveResponse, CallError> {
        self.authorizer.authorize_registry_settings(principal)?;
        self.schemas.check_ready()?;
        let ids = request.ids.ok_or_else(|| BrokerError::InvalidArgument {
            field: "ids".to_owned(),
            why: "is missing".to_owned(),
        })?;
        let (highest, removed) = (ids.highest_id, ids.removed.len());
        self.schemas.reserve_ids(ids).await?;
        let change =
            format!("reserved the IDs up to {highest}, and those of {removed} deleted schemas");
        self.authorizer.audit_schema_change(principal, None, change);
        Ok(v1::SchemaIdServiceReserveResponse {})
    }

    /// Admits a request that names no subject. Its results must be filtered.
    fn admit_to_registry(&self, principal: &Principal) -> Result<(), BrokerError> {
        self.authorizer.check_authenticated(principal)?;
        self.schemas.check_ready()
    }

    /// Admits a request for `subject`. The caller must also be allowed to read the subjects that
    /// `definition` refers to, because errors and decoded events reveal their contents.
    fn admit_schema(
        &self,
        principal: &Principal,
        action: SubjectAction,
        subject: &str,
        definition: Option<&v1::SchemaDefinition>,
    ) -> Result<(), BrokerError> {
        self.authorizer.authorize_subject(principal, action, subject)?;
        for reference in definition.iter().flat_map(|it| &it.references) {
            self.authorizer.authorize_subject(
                principal,
                SubjectAction::Read,
                &reference.subject,
            )?;
        }
        self.schemas.check_ready()
    }
}

/// Describes a change of settings for an audit record.
fn describe_update(request: &v1::SchemaServiceUpdateSettingsRequest) -> String {
    let level = match request.compatibility() {
        v1::CompatibilityLevel::Unspecified => "default",
        level => level.name(),
    };
    let mode = match request.mode() {
        v1::SchemaMode::Unspecified => "default",
        mode => mode.name(),
    };
    let changes = [
        request.compatibility.map(|_| format!("compatibility={level}")),
        request.mode.map(|_| format!("mode={mode}")),
        request.normalize.map(|normalize| format!("normalize={normalize}")),
    ];
    format!("set {}", changes.into_iter().flatten().collect::<Vec<_>>().join(", "))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn removed_setting_is_audited_as_the_default() {
        let request = v1::SchemaServiceUpdateSettingsRequest {
            compatibility: Some(v1::CompatibilityLevel::Unspecified.into()),
            mode: Some(v1::SchemaMode::Readonly.into()),
            ..Default::default()
        };
        assert_eq!(describe_update(&request), "set compatibility=default, mode=READONLY");
    }
}
