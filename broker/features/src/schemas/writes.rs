//! The requests that change the registry. This node checks them, and the leader decides.

use std::sync::Arc;

use highwater_wire::internal::call_schema_registry_request::Request;
use highwater_wire::partitioner::partition_for_key;
use highwater_wire::v1;

use super::deletion::versions_to_delete;
use super::errors::check_subject;
use super::leader::LEADER;
use super::local::Prepared;
use super::{CONTENDED_STRIPES, ImportSource, Schemas, ids, settings};
use crate::cluster::forwarding::{Deadline, RetryMode};
use crate::error::{BrokerError, SchemaErrorKind};

impl Schemas {
    /// `source` applies if the request is an import.
    pub async fn register(
        &self,
        request: v1::SchemaServiceRegisterRequest,
        source: ImportSource,
    ) -> Result<v1::SchemaServiceRegisterResponse, BrokerError> {
        check_subject(&request.subject)?;
        let request = Arc::new(request);
        let deadline = self.node.deadline(None);
        if let Some(registered) = self.try_register(&request, source, deadline).await? {
            return Ok(registered);
        }
        let stripe = partition_for_key(request.subject.as_bytes(), CONTENDED_STRIPES);
        let _turn = self.contended[stripe as usize].lock().await;
        let mut retries = self.node.retries(RetryMode::IdempotentWrite(LEADER), Some(deadline));
        loop {
            if let Some(registered) = self.try_register(&request, source, deadline).await? {
                return Ok(registered);
            }
            let why = "the subject keeps changing while the schema is checked; try again";
            retries.back_off(BrokerError::NotReady { why: why.to_owned() }).await?;
        }
    }

    /// Returns `None` if the subject changed between the check and the write.
    async fn try_register(
        &self,
        request: &Arc<v1::SchemaServiceRegisterRequest>,
        source: ImportSource,
        deadline: Deadline,
    ) -> Result<Option<v1::SchemaServiceRegisterResponse>, BrokerError> {
        let prepared = self.read(|| {
            let request = Arc::clone(request);
            self.parse(move |local| local.prepare(&request, source))
        });
        let registration = match prepared.await? {
            Prepared::New(registration) => registration,
            Prepared::Existing(version) => {
                let version = Some(version);
                return Ok(Some(v1::SchemaServiceRegisterResponse { version, is_new: false }));
            }
        };
        let mut retries = self.node.retries(RetryMode::IdempotentWrite(LEADER), Some(deadline));
        let response = self.write(Request::Register(registration), &mut retries).await?;
        if response.is_stale {
            return Ok(None);
        }
        let mut registered = response.registered.ok_or_else(incomplete_response)?;
        // The interrupted attempt has probably added the version.
        registered.is_new |= retries.may_have_written();
        Ok(Some(registered))
    }

    /// Returns the numbers of the deleted versions.
    pub async fn delete(
        &self,
        mut request: v1::SchemaServiceDeleteRequest,
    ) -> Result<Vec<i32>, BrokerError> {
        check_subject(&request.subject)?;
        self.catch_up().await?;
        let versions = versions_to_delete(&self.local.registry.read(), &request)?;
        let numbers: Vec<i32> = versions.iter().map(|it| it.number).collect();
        // A retry for "latest" would delete a second version.
        request.version = request.version.and(numbers.first().copied());
        let mut retries = self.retries();
        let deleted = match self.write(Request::Delete(request), &mut retries).await {
            Err(BrokerError::Schema {
                kind:
                    SchemaErrorKind::SubjectDeleted
                    | SchemaErrorKind::VersionDeleted
                    | SchemaErrorKind::UnknownSubject
                    | SchemaErrorKind::UnknownVersion,
                ..
            }) if retries.may_have_written() => numbers,
            result => result?.deleted,
        };
        // Lookups by ID do not catch up while they find the schema.
        self.refresh().await;
        Ok(deleted)
    }

    pub async fn reserve_ids(&self, used: v1::UsedSchemaIds) -> Result<(), BrokerError> {
        ids::parse_reservation(&used)?;
        self.write(Request::Reserve(used), &mut self.retries()).await.map(drop)
    }

    pub async fn update_settings(
        &self,
        request: v1::SchemaServiceUpdateSettingsRequest,
    ) -> Result<v1::SchemaServiceUpdateSettingsResponse, BrokerError> {
        settings::check_request(&request)?;
        let response = self.write(Request::UpdateSettings(request), &mut self.retries()).await?;
        response.updated.ok_or_else(incomplete_response)
    }
}

fn incomplete_response() -> BrokerError {
    BrokerError::Internal(
        "the schema registry's leader sent a response without a result".to_owned(),
    )
}
