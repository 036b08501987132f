//! A transactional producer's session with its coordinator.
//!
//! The request that is due next is recorded in [`Stage`] before it is sent, and every request is
//! idempotent. A future may therefore be cancelled at any point: the next call of
//! [`Session::settle`] continues where it stopped.

use std::collections::HashMap;
use std::sync::atomic::{AtomicU32, Ordering};
use std::sync::{Arc, OnceLock};

use highwater_wire::v1;
use parking_lot::Mutex;
use tonic::Code;

use super::error::{AbortCause, TransactionError};
use crate::admin::Admin;
use crate::error::{AdminError, Refusal, reason};
use crate::group::ClaimedOffsets;
use crate::producer::{ProducerIdentity, TopicWriter};
use crate::unary::{CallOptions, RetryMode};

/// The most topics whose writers are kept for the next transaction.
const IDLE_WRITERS_MAX: usize = 256;

/// The outcome of a commit, once it is known.
pub(super) type CommitOutcome = Arc<OnceLock<Result<(), TransactionError>>>;

/// What the session must do before a transaction can begin.
#[derive(Debug)]
enum Stage {
    /// Send Begin, to take over the name or to continue after the coordinator's abort.
    Beginning,
    /// Nothing: the producer is valid for the next transaction.
    Ready(ProducerIdentity),
    /// Send Abort.
    Aborting,
    /// Send Commit until the outcome is known.
    Committing(PendingCommit),
    /// Nothing, permanently: another producer has the name.
    Fenced(Refusal),
}

#[derive(Debug)]
struct PendingCommit {
    offsets: ClaimedOffsets,
    /// The number of requests sent. Any but the last may have succeeded unnoticed.
    requests: AtomicU32,
    outcome: CommitOutcome,
}

/// The state that outlives a producer's transactions.
#[derive(Debug)]
pub(super) struct Session {
    admin: Admin,
    name: String,
    timeout_ms: u32,
    /// The producer that the coordinator assigned last.
    producer: Option<v1::TransactionProducer>,
    stage: Stage,
    /// By topic.
    pub(super) writers: Mutex<HashMap<String, Arc<TopicWriter>>>,
}

impl Session {
    pub(super) fn new(admin: Admin, name: String, timeout_ms: u32) -> Self {
        let (stage, writers) = (Stage::Beginning, Mutex::default());
        Self { admin, name, timeout_ms, producer: None, stage, writers }
    }

    /// Ends the previous transaction if necessary, and returns the identity for the next.
    pub(super) async fn begin(&mut self) -> Result<ProducerIdentity, TransactionError> {
        let identity = self.settle().await?;
        let writers = self.writers.get_mut();
        if writers.len() > IDLE_WRITERS_MAX {
            writers.clear();
        }
        writers.retain(|_, writer| writer.reuse(identity));
        Ok(identity)
    }

    /// Decides to abort the open transaction. Its unsent events fail.
    pub(super) fn decide_abort(&mut self) {
        if let Stage::Ready(identity) = self.stage {
            self.writers.get_mut().retain(|_, writer| writer.reuse(identity));
            self.stage = Stage::Aborting;
        }
    }

    /// Decides to commit the open transaction, all of whose events are acknowledged.
    pub(super) fn decide_commit(&mut self, offsets: ClaimedOffsets) -> CommitOutcome {
        let (requests, outcome) = (AtomicU32::new(0), CommitOutcome::default());
        let commit = PendingCommit { offsets, requests, outcome: Arc::clone(&outcome) };
        self.stage = Stage::Committing(commit);
        outcome
    }

    /// Returns whether the coordinator may still have a transaction of this producer open.
    pub(super) fn is_unsettled(&self) -> bool {
        self.producer.is_some() && !matches!(self.stage, Stage::Ready(_) | Stage::Fenced(_))
    }

    /// Sends the requests that are due, each with retries up to the request timeout.
    pub(super) async fn settle(&mut self) -> Result<ProducerIdentity, TransactionError> {
        loop {
            let sent = match &self.stage {
                Stage::Ready(identity) => return Ok(*identity),
                Stage::Fenced(refusal) => {
                    let refusal = refusal.clone();
                    return Err(TransactionError::Fenced { refusal, may_have_committed: false });
                }
                Stage::Beginning => self.send_begin().await,
                Stage::Aborting => self.send_abort().await,
                Stage::Committing(_) => self.send_commit().await,
            };
            sent.map_err(TransactionError::Refused)?;
        }
    }

    async fn send_begin(&mut self) -> Result<(), Refusal> {
        let request = v1::TransactionServiceBeginRequest {
            name: self.name.clone(),
            timeout_ms: self.timeout_ms,
            current: self.producer,
        };
        let refusal = match self.admin.call(RetryMode::Always, request).await {
            Ok(response) => {
                self.stage = self.accept(response.producer);
                return match self.stage {
                    Stage::Ready(_) => Ok(()),
                    _ => Err(malformed("it has no valid producer")),
                };
            }
            Err(error) => refusal_of(error),
        };
        match refusal.reason() {
            reason::PRODUCER_FENCED => self.stage = Stage::Fenced(refusal),
            _ => return Err(refusal),
        }
        Ok(())
    }

    async fn send_abort(&mut self) -> Result<(), Refusal> {
        self.stage = match self.request_abort().await {
            Ok(producer) => self.accept(producer),
            Err(refusal) => match refusal.reason() {
                reason::PRODUCER_FENCED => Stage::Fenced(refusal),
                reason::TRANSACTION_ABORTED
                | reason::UNKNOWN_TRANSACTION
                | reason::INVALID_TRANSACTION_STATE => Stage::Beginning,
                _ => return Err(refusal),
            },
        };
        Ok(())
    }

    async fn request_abort(&self) -> Result<Option<v1::TransactionProducer>, Refusal> {
        let request = v1::TransactionServiceAbortRequest {
            name: self.name.clone(),
            producer: self.producer,
            started_at_ms: None,
        };
        self.admin
            .call(RetryMode::Always, request)
            .await
            .map(|response| response.producer)
            .map_err(refusal_of)
    }

    /// Sends the pending commit. Returns an error if its outcome stays unknown.
    async fn send_commit(&mut self) -> Result<(), Refusal> {
        let Stage::Committing(commit) = &mut self.stage else { return Ok(()) };
        let request = v1::TransactionServiceCommitRequest {
            name: self.name.clone(),
            producer: self.producer,
            offsets: commit.offsets.to_request(),
        };
        let options = CallOptions { attempts: Some(&commit.requests), ..CallOptions::default() };
        let result = self.admin.call_with(options, request).await;
        let refusal = match result {
            Ok(response) => {
                let next = self.accept(response.into_inner().producer);
                self.end_commit(Ok(()), next);
                return Ok(());
            }
            Err(error) => refusal_of(error),
        };
        let is_in_doubt =
            commit.requests.load(Ordering::Relaxed) > 1 || refusal.may_have_been_written();
        let is_fenced = refusal.reason() == reason::PRODUCER_FENCED
            || (refusal.reason() == reason::UNKNOWN_TRANSACTION && is_in_doubt);
        if is_fenced {
            if is_in_doubt {
                // The coordinator no longer knows the outcome, but the groups' offsets show it.
                commit.offsets.end_as_stored(&self.admin).await.map_err(refusal_of)?;
            }
            let next = Stage::Fenced(refusal.clone());
            let error = TransactionError::Fenced { refusal, may_have_committed: is_in_doubt };
            self.end_commit(Err(error), next);
            return Ok(());
        }
        let next = match refusal.reason() {
            reason::TRANSACTION_ABORTED => Stage::Beginning,
            // Even NOT_READY may come after the outcome was stored.
            _ if refusal.is_retriable() => return Err(refusal),
            // An abort succeeds only if no earlier request has committed.
            _ if is_in_doubt => match self.request_abort().await {
                Ok(producer) => self.accept(producer),
                Err(_) => return Err(refusal),
            },
            _ => Stage::Aborting,
        };
        self.end_commit(Err(AbortCause::Refused(refusal).into()), next);
        Ok(())
    }

    fn end_commit(&mut self, outcome: Result<(), TransactionError>, next: Stage) {
        if let Stage::Committing(mut commit) = std::mem::replace(&mut self.stage, next) {
            commit.offsets.end(outcome.is_ok());
            _ = commit.outcome.set(outcome);
        }
    }

    /// Stores the producer from a response, and returns the stage that follows.
    fn accept(&mut self, producer: Option<v1::TransactionProducer>) -> Stage {
        let Some(producer) = producer else { return Stage::Beginning };
        let Ok(epoch) = i16::try_from(producer.epoch) else { return Stage::Beginning };
        self.producer = Some(producer);
        Stage::Ready(ProducerIdentity { producer_id: producer.id, epoch })
    }
}

fn refusal_of(error: AdminError) -> Refusal {
    match error {
        AdminError::Refused(refusal) => refusal,
        AdminError::Malformed { what } => malformed(&what),
    }
}

fn malformed(what: &str) -> Refusal {
    Refusal::local(reason::INTERNAL, Code::Internal, format!("malformed response: {what}"))
}
