//! Transactions for native clients, the CLI and the console. Any node accepts these requests.
//!
//! A `timeout` parameter is how long the caller waits for the response, if that is known.

use std::sync::Arc;
use std::time::Duration;

use highwater_wire::v1;

use super::TransactionService;
use crate::access::rights::Operation;
use crate::access::{AuthMethod, Principal, Resource, Right};
use crate::error::{BrokerError, Reason, TransactionErrorKind};
use crate::replica::{Outcome, ProducerEpoch};
use crate::service::authorizer::audit_queue::AuditEvent;
use crate::service::produce::append::TransactionPermit;
use crate::service::{AFTER_TRANSACTION_COMMIT, CallError, FaultPoint};
use crate::transactions::{Enlist, PAGE_MAX, TransactionalWrite, required_producer};

impl TransactionService {
    /// Fails unless `principal` may use the transactional ID, and the cluster supports it.
    pub(crate) fn authorize_transaction(
        &self,
        principal: &Principal,
        name: &str,
    ) -> Result<(), BrokerError> {
        self.authorizer.authorize(principal, Right::Publish, Resource::Transaction(name))?;
        self.transactions.check_usable(name)
    }

    /// Authorizes one request or batch that publishes in the transaction `name`.
    pub fn permit_transactional_write(
        &self,
        principal: &Principal,
        name: Arc<str>,
        enlist: Enlist,
    ) -> Result<TransactionPermit, BrokerError> {
        self.authorize_transaction(principal, &name)?;
        Ok(TransactionPermit(TransactionalWrite { name, enlist }))
    }

    pub async fn begin(
        &self,
        principal: &Principal,
        request: v1::TransactionServiceBeginRequest,
        timeout: Option<Duration>,
    ) -> Result<v1::TransactionServiceBeginResponse, BrokerError> {
        self.authorize_transaction(principal, &request.name)?;
        let (name, is_takeover) = (request.name.clone(), request.current.is_none());
        request.current.map(ProducerEpoch::try_from).transpose()?;
        let producer = self.transactions.within(timeout).begin(request).await?;
        if is_takeover {
            self.audit_takeover(principal, &name, producer.try_into()?);
        }
        Ok(v1::TransactionServiceBeginResponse { producer: Some(producer) })
    }

    /// Commits a transaction with its offsets, and waits for the markers.
    pub async fn commit(
        &self,
        principal: &Principal,
        request: v1::TransactionServiceCommitRequest,
        timeout: Option<Duration>,
    ) -> Result<v1::TransactionServiceCommitResponse, CallError> {
        let name = &request.name;
        self.authorize_transaction(principal, name)?;
        let producer = required_producer(request.producer)?;
        if let Some(error) = self.faults.injected_abort()? {
            self.abort_unless_committed(name, producer, error.into()).await?;
        }
        for offsets in request.offsets {
            match self.commit_offsets_in_transaction(principal, name, producer, offsets).await {
                Ok(()) => {}
                Err(error) if error.is_transient() => return Err(error),
                Err(rejection) => {
                    self.abort_unless_committed(name, producer, rejection).await?;
                    break;
                }
            }
        }
        let next = self.transactions.within(timeout).end(name, producer, Outcome::Commit).await?;
        self.faults.check(FaultPoint::Commit, AFTER_TRANSACTION_COMMIT)?;
        Ok(v1::TransactionServiceCommitResponse { producer: Some(next) })
    }

    /// Aborts a transaction whose offsets were rejected, and fails with the cause. Succeeds if an
    /// earlier attempt has committed it, which is also a reason for a rejection.
    async fn abort_unless_committed(
        &self,
        name: &str,
        producer: ProducerEpoch,
        rejection: CallError,
    ) -> Result<(), CallError> {
        match self.transactions.end(name, producer, Outcome::Abort).await {
            Err(BrokerError::Transaction { kind: TransactionErrorKind::InvalidState, .. }) => {
                Ok(())
            }
            Err(error) => Err(error.into()),
            // The next transaction can succeed after these, but not after a missing permission.
            Ok(_)
                if [Reason::MemberFenced, Reason::ProducerFenced].contains(&rejection.reason()) =>
            {
                let why = format!("transaction '{name}' was aborted: {rejection}");
                Err(TransactionErrorKind::Aborted.error(why).into())
            }
            Ok(_) => Err(rejection),
        }
    }

    /// Aborts a transaction for its producer, or for an operator if the request names no producer.
    pub async fn abort(
        &self,
        principal: &Principal,
        request: v1::TransactionServiceAbortRequest,
        timeout: Option<Duration>,
    ) -> Result<v1::TransactionServiceAbortResponse, BrokerError> {
        let (name, resource) = (&request.name, Resource::Transaction(&request.name));
        let transactions = self.transactions.within(timeout);
        if let Some(producer) = request.producer {
            self.authorize_transaction(principal, name)?;
            let next = transactions.end(name, producer.try_into()?, Outcome::Abort).await?;
            return Ok(v1::TransactionServiceAbortResponse {
                producer: Some(next),
                was_open: false,
            });
        }
        // WRITE suffices, because its holder could abort the transaction by taking over the name.
        let operation = match self.authorizer.has_permission(principal, Operation::WRITE, resource)
        {
            true => Operation::WRITE,
            false => Operation::ALTER,
        };
        self.authorizer.authorize_admin(principal, operation, resource).await?;
        // Unlike an abort, this does not create the coordinators' topic for a mistyped name.
        transactions.describe(name).await?;
        let was_open = transactions.abort(name, None, request.started_at_ms).await?;
        if was_open {
            tracing::info!(transaction = name, user = principal.name(), "aborted a transaction");
            self.audit_transaction(
                principal,
                operation,
                name,
                "aborted the open transaction".into(),
            );
        }
        Ok(v1::TransactionServiceAbortResponse { producer: None, was_open })
    }

    pub async fn describe(
        &self,
        principal: &Principal,
        name: &str,
        timeout: Option<Duration>,
    ) -> Result<v1::TransactionDescription, BrokerError> {
        self.authorizer.authorize(principal, Right::See, Resource::Transaction(name))?;
        let description = self.transactions.within(timeout).describe(name).await?;
        Ok(self.with_visible_partitions(principal, description))
    }

    pub(super) fn with_visible_partitions(
        &self,
        principal: &Principal,
        mut description: v1::TransactionDescription,
    ) -> v1::TransactionDescription {
        description
            .partitions
            .retain(|it| self.authorizer.may_see(principal, Resource::Topic(&it.topic)));
        description
    }

    pub async fn list(
        &self,
        principal: &Principal,
        request: v1::TransactionServiceListRequest,
        timeout: Option<Duration>,
    ) -> Result<v1::TransactionServiceListResponse, BrokerError> {
        self.authorizer.check_authenticated(principal)?;
        if request.producer_ids.len() > PAGE_MAX as usize {
            let why = format!("at most {PAGE_MAX} are allowed");
            return Err(BrokerError::InvalidArgument { field: "producer_ids".into(), why });
        }
        let sees_everything = self.authorizer.auth_state() != v1::AuthState::On
            || *principal.auth_method() == AuthMethod::AdminSocket;
        let viewer = (!sees_everything).then(|| principal.requester());
        let mut page = self.transactions.within(timeout).list(request, viewer).await?;
        page.transactions
            .retain(|it| self.authorizer.may_see(principal, Resource::Transaction(&it.name)));
        Ok(page)
    }

    /// Audits an initialization that fenced another producer. The first use of a name is not
    /// recorded, because Flink uses a new one for every checkpoint.
    pub(super) fn audit_takeover(&self, principal: &Principal, name: &str, new: ProducerEpoch) {
        if new.epoch > 0 {
            let change = "took over the name, and fenced its previous producer".to_owned();
            self.audit_transaction(principal, Operation::WRITE, name, change);
        }
    }

    fn audit_transaction(
        &self,
        principal: &Principal,
        operation: Operation,
        name: &str,
        change: String,
    ) {
        if self.authorizer.auth_state() != v1::AuthState::Open {
            let resource = Resource::Transaction(name);
            let event = AuditEvent::new(principal, operation, resource, None);
            self.authorizer.record_event(event.with_change(resource.to_string(), change));
        }
    }
}
