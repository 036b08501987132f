//! Sends a producer's atomic and conditional batches, and remembers its fence claims.
//!
//! These batches go through a second, idempotent producer, so that a failed condition never makes
//! ordinary events wait for a recovery or shows up in `flush`. A rejected batch leaves a gap in the
//! sequence, which `partition` closes with a new producer epoch.

use std::collections::HashMap;
use std::pin::pin;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};

use highwater_wire::conditions::check_name;
use highwater_wire::v1;
use parking_lot::Mutex;
use tonic::Code;

use super::completion::{Completion, Ticket};
use super::incarnations::Incarnations;
use super::settings::Settings;
use super::shared::Shared;
use super::terms::{BatchTerms, Conditions};
use crate::error::{AdminError, Refusal, SendError, reason};
use crate::record::{Ack, Acks, Record};
use crate::spans::PublishSpan;

/// Failed batches after which the producer is replaced. Each uses up one of its 32,767 epochs.
const FAILURES_PER_INCARNATION_MAX: u64 = 30_000;
/// The most claims that a producer holds. It cannot forget one, because it would then claim again,
/// and take the fence back from its successor.
const CLAIMS_MAX: usize = 100_000;

/// The producer of atomic and conditional batches.
#[derive(Debug)]
pub(super) struct ConditionalWriter {
    pub(super) incarnations: Incarnations,
    /// Held while a batch is admitted. The lock is fair, so batches are queued in call order.
    admission: tokio::sync::Mutex<Admission>,
    /// The epoch of each claim.
    claims: Mutex<HashMap<ClaimKey, u64>>,
    /// The number of calls that have started.
    calls: AtomicU64,
}

#[derive(Debug, Default)]
struct Admission {
    /// Each partition's last batch, if it had an expected offset.
    last_batches: HashMap<u32, LastBatch>,
    /// The failure count when the producer was last replaced.
    failures_at_restart: u64,
}

#[derive(Debug)]
struct LastBatch {
    end_offset: i64,
    is_keyed: bool,
    completion: Arc<Completion>,
    /// [`Call::overlaps_until`] of the call that sent it.
    overlaps_until: Arc<AtomicU64>,
}

/// One call to `write`, from its first poll until it returns or is dropped.
struct Call<'a> {
    number: u64,
    calls: &'a AtomicU64,
    /// Calls with a lower number started before this one's outcome was reported.
    overlaps_until: Arc<AtomicU64>,
}

impl<'a> Call<'a> {
    fn start(calls: &'a AtomicU64) -> Self {
        let number = calls.fetch_add(1, Ordering::AcqRel);
        Self { number, calls, overlaps_until: Arc::new(AtomicU64::new(u64::MAX)) }
    }
}

impl Drop for Call<'_> {
    fn drop(&mut self) {
        self.overlaps_until.store(self.calls.load(Ordering::Acquire), Ordering::Release);
    }
}

#[derive(Clone, Debug, PartialEq, Eq, Hash)]
struct ClaimKey {
    topic_id: String,
    partition: u32,
    name: String,
}

/// A batch in its partition's queue.
struct Admitted {
    completion: Arc<Completion>,
    claim: Option<(ClaimKey, u64)>,
}

impl ConditionalWriter {
    /// Creates a writer with the settings of `plain`, except those that conditions require.
    pub(super) fn new(plain: &Incarnations) -> Self {
        let settings = Settings {
            acks: Acks::QuorumFsync,
            idempotent: true,
            is_conditional: true,
            ..plain.settings().clone()
        };
        Self {
            incarnations: Incarnations::new(plain.client().clone(), settings),
            admission: tokio::sync::Mutex::default(),
            claims: Mutex::default(),
            calls: AtomicU64::new(0),
        }
    }

    /// Writes one batch after the events that `plain` has accepted, and waits for its outcome.
    pub(super) async fn write(
        &self,
        plain: &Incarnations,
        mut records: Vec<Record>,
        conditions: Conditions,
    ) -> Result<Vec<Ack>, SendError> {
        let call = Call::start(&self.calls);
        let topic = &self.incarnations.settings().topic;
        let spans: Vec<_> = records.iter_mut().map(|it| PublishSpan::begin(topic, it)).collect();
        let Admitted { completion, claim } =
            match self.admit(&call, plain, records, conditions).await {
                Ok(admitted) => admitted,
                Err(error) => {
                    spans.into_iter().for_each(|span| span.end(Err(&error)));
                    return Err(error);
                }
            };
        let mut tickets = Vec::with_capacity(spans.len());
        for (span, index) in spans.into_iter().zip(0..) {
            let ticket = Ticket::new(Arc::clone(&completion), index);
            ticket.attach_span(span);
            tickets.push(ticket);
        }
        if let Err(error) = completion.wait().await {
            if let Some((key, epoch)) = claim.filter(|_| error.reason() == reason::UNKNOWN_FENCE) {
                self.forget_claim(&key, epoch);
            }
            return Err(error);
        }
        tickets.iter().filter_map(Ticket::try_result).collect()
    }

    async fn admit(
        &self,
        call: &Call<'_>,
        plain: &Incarnations,
        records: Vec<Record>,
        conditions: Conditions,
    ) -> Result<Admitted, SendError> {
        validate(&conditions)?;
        let failures = &self.incarnations.failures;
        let mut admission = self.lock_admission().await?;
        // Only the order matters here. Their tickets and `flush` report these events' failures.
        _ = plain.flush().await;
        if failures.count() - admission.failures_at_restart >= FAILURES_PER_INCARNATION_MAX {
            _ = self.incarnations.flush().await;
            self.incarnations.current().retire();
            admission.failures_at_restart = failures.count();
        }
        let shared = self.incarnations.current();
        let batch = shared.prepare_batch(&records, &conditions).await?;
        let (partition, record_count) = (batch.partition, batch.builder.record_count());
        let Conditions { expected_offset, fence, idempotency_key, fingerprint, .. } = conditions;
        let claim = match fence {
            Some(name) => {
                let key = ClaimKey { topic_id: shared.topic_id(), partition, name };
                let known = self.claims.lock().get(&key).copied();
                let epoch = match known {
                    Some(epoch) => epoch,
                    None => self.claim(&shared, key.clone()).await?.epoch,
                };
                Some((key, epoch))
            }
            None => None,
        };
        // A call that began after the previous one had returned is a retry, not a continuation.
        let is_pipelined = |last: &&LastBatch| {
            Some(last.end_offset) == expected_offset
                && call.number < last.overlaps_until.load(Ordering::Acquire)
        };
        let predecessor = admission.last_batches.get(&partition).filter(is_pipelined);
        let is_keyed = idempotency_key.is_some();
        if let Some(last) = predecessor.filter(|last| last.is_keyed || is_keyed) {
            // Without sequence numbers, the leader would not reject a batch after a rejected one.
            _ = last.completion.wait().await;
        }
        let fence = claim.clone().map(|(key, epoch)| v1::FenceClaim { name: key.name, epoch });
        let terms = BatchTerms {
            conditions: v1::PublishConditions {
                expected_offset,
                fence,
                idempotency_key,
                fingerprint,
            },
            predecessor: predecessor.map(|last| Arc::clone(&last.completion)),
        };
        let completion = shared.admit_batch(batch, terms).await?;
        match expected_offset {
            Some(offset) => {
                let end_offset = offset.saturating_add(record_count.into());
                let (completion, overlaps_until) =
                    (Arc::clone(&completion), Arc::clone(&call.overlaps_until));
                let last = LastBatch { end_offset, is_keyed, completion, overlaps_until };
                admission.last_batches.insert(partition, last)
            }
            None => admission.last_batches.remove(&partition),
        };
        Ok(Admitted { completion, claim })
    }

    /// Waits for earlier calls to be admitted, up to the delivery timeout.
    async fn lock_admission(&self) -> Result<tokio::sync::MutexGuard<'_, Admission>, SendError> {
        let after = self.incarnations.settings().delivery_timeout;
        let mut locking = pin!(self.admission.lock());
        loop {
            match tokio::time::timeout(after, &mut locking).await {
                Ok(admission) => return Ok(admission),
                Err(_elapsed) if self.incarnations.current().is_throttled() => {}
                Err(_elapsed) => {
                    return Err(SendError::TimedOut {
                        after,
                        may_have_been_written: false,
                        last: None,
                    });
                }
            }
        }
    }

    /// Claims a fence, also if this producer has claimed it before.
    pub(super) async fn claim_fence(
        &self,
        name: &str,
        partition: u32,
    ) -> Result<v1::ClaimFenceResponse, SendError> {
        check_name(name).map_err(|why| invalid("the fence's name", &why))?;
        let _admission = self.lock_admission().await?;
        // The new claim would fence this producer's own batches that are still in flight.
        _ = self.incarnations.flush().await;
        let shared = self.incarnations.current();
        shared.ensure_open().await?;
        let key = ClaimKey { topic_id: shared.topic_id(), partition, name: name.to_owned() };
        self.claim(&shared, key).await
    }

    /// Requests a claim and remembers it. The caller must hold the admission lock.
    async fn claim(
        &self,
        shared: &Shared,
        key: ClaimKey,
    ) -> Result<v1::ClaimFenceResponse, SendError> {
        {
            let claims = self.claims.lock();
            if claims.len() >= CLAIMS_MAX && !claims.contains_key(&key) {
                let why = format!("is new, and this producer already holds {CLAIMS_MAX} claims");
                return Err(invalid("the fence's name", &why));
            }
        }
        let ClaimKey { topic_id, partition, name } = key.clone();
        let Settings { topic, delivery_timeout, .. } = &shared.settings;
        let request = v1::ClaimFenceRequest { topic: topic.clone(), topic_id, partition, name };
        // A repeated claim only supersedes the first, whose epoch was never used.
        let admin = shared.client.admin();
        let refusal = match admin.call_with_timeout(*delivery_timeout, request).await {
            Ok(claimed) => {
                self.claims.lock().insert(key, claimed.epoch);
                return Ok(claimed);
            }
            Err(AdminError::Refused(refusal)) => refusal,
            Err(other) => Refusal::connection(other.to_string()),
        };
        if refusal.reason() == reason::TOPIC_ID_MISMATCH {
            // The next call looks the topic up again.
            shared.retire();
        }
        Err(SendError::Refused {
            refusal: refusal.into_not_written(),
            may_have_been_written: false,
        })
    }

    /// Makes the next batch claim the fence again, unless that has already happened.
    fn forget_claim(&self, key: &ClaimKey, epoch: u64) {
        let mut claims = self.claims.lock();
        if claims.get(key) == Some(&epoch) {
            claims.remove(key);
        }
    }
}

fn validate(conditions: &Conditions) -> Result<(), SendError> {
    if let Some(offset) = conditions.expected_offset.filter(|offset| *offset < 0) {
        return Err(invalid(
            "the expected offset",
            &format!("must not be negative, but is {offset}"),
        ));
    }
    if let Some(name) = &conditions.fence {
        check_name(name).map_err(|why| invalid("the fence's name", &why))?;
    }
    if let Some(key) = &conditions.idempotency_key {
        check_name(key).map_err(|why| invalid("the idempotency key", &why))?;
    }
    Ok(())
}

fn invalid(what: &str, why: &str) -> SendError {
    let text = format!("{what} {why}");
    SendError::InvalidBatch(Refusal::local(reason::INVALID_ARGUMENT, Code::InvalidArgument, text))
}
