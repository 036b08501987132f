//! Lists, redrives and dismisses the dead letters of queues and consumer groups (ADR 67).
//!
//! An action is a series of steps. The first reads where the dead-letter topic ends, and a cursor
//! carries that to the others, so a letter that fails again is not part of the same action.

mod group;
mod queue;
mod release;
mod returned;
mod search;
mod topic_locks;
mod writers;

use std::sync::Arc;
use std::time::Duration;

use base64::Engine as _;
use base64::engine::general_purpose::URL_SAFE_NO_PAD;
use highwater_wire::internal::{LetterCursor, ProcessLetters};
use highwater_wire::queue::RECEIPTS_MAX;
use highwater_wire::v1::{
    self, DeadLetterAction, DeadLetterServiceProcessRequest as Request,
    DeadLetterServiceProcessResponse as Outcome, position::At,
};
use prost::Message as _;

pub use self::returned::{LetterCounts, ReturnedLetters};
use super::authorizer::Authorizer;
use super::consume::ConsumeService;
use super::error::invalid;
use super::groups::GroupService;
use super::invalidation::Invalidation;
use super::offsets::OffsetService;
use super::partitions::PartitionService;
use super::produce::ProduceService;
use super::queues::redrive::bounded_ranges;
use super::queues::{QueueService, check_max, count_or};
use super::shared::Shared;
use super::{CallError, Isolation, count};
use crate::access::rights::Operation;
use crate::access::{Principal, Resource, Right};
use crate::cluster::{Node, QueueView};
use crate::env::Clock;
use crate::error::{BrokerError, Reason};
use crate::net::InFlight;
use crate::queues::letters_done;

/// The groups whose offsets are fetched concurrently.
const LOOKUP_CONCURRENCY: usize = 32;
/// The letters that are read at a time.
const PAGE_LETTERS: u32 = 500;
/// The most letters in one step of a list, and the most ranges in a request.
const LISTED_MAX: usize = 1_000;
/// After this time, a step leaves the remaining letters to the next.
const STEP_TIME_MAX: Duration = Duration::from_secs(2);

/// A node's memory of the redrives in progress.
#[derive(Default)]
struct Redrives {
    locks: topic_locks::TopicLocks,
    cursors: queue::KeptCursors,
}

/// Counts dead letters, and runs the steps of actions on them.
pub struct DeadLetterService {
    node: Node,
    clock: Arc<dyn Clock>,
    authorizer: Arc<Authorizer>,
    partitions: Arc<PartitionService>,
    consume: Arc<ConsumeService>,
    produce: Arc<ProduceService>,
    offsets: Arc<OffsetService>,
    group_service: Arc<GroupService>,
    queue_service: Arc<QueueService>,
    redrives: Redrives,
    scans: writers::Scans,
    statistics_cache: Invalidation,
}

impl DeadLetterService {
    pub(super) fn new(
        shared: &Shared,
        partitions: &Arc<PartitionService>,
        consume: &Arc<ConsumeService>,
        produce: &Arc<ProduceService>,
        offsets: &Arc<OffsetService>,
        group_service: &Arc<GroupService>,
        queue_service: &Arc<QueueService>,
    ) -> Arc<Self> {
        Arc::new(Self {
            node: shared.node.clone(),
            clock: Arc::clone(&shared.clock),
            authorizer: Arc::clone(&shared.authorizer),
            partitions: Arc::clone(partitions),
            consume: Arc::clone(consume),
            produce: Arc::clone(produce),
            offsets: Arc::clone(offsets),
            group_service: Arc::clone(group_service),
            queue_service: Arc::clone(queue_service),
            redrives: Redrives::default(),
            scans: writers::Scans::default(),
            statistics_cache: shared.statistics_cache.clone(),
        })
    }

    /// Performs one step of an action on dead letters.
    pub async fn process(
        &self,
        principal: &Principal,
        in_flight: &InFlight,
        mut request: Request,
    ) -> Result<Outcome, CallError> {
        validate(&mut request)?;
        match request.with_values || !request.filter.is_empty() {
            true => Box::pin(self.search_step(principal, in_flight, request)).await,
            false => self.step(principal, in_flight, request).await,
        }
    }

    /// Authorizes a request, and returns its queue if it names one.
    async fn authorize_letters(
        &self,
        principal: &Principal,
        request: &Request,
    ) -> Result<Option<Arc<QueueView>>, CallError> {
        Ok(match request.queue.is_empty() {
            true => self.authorize_group_letters(principal, request).map(|()| None)?,
            false => Some(self.authorize_queue_letters(principal, request).await?),
        })
    }

    /// Performs a validated step, without regard to the letters' contents.
    async fn step(
        &self,
        principal: &Principal,
        in_flight: &InFlight,
        request: Request,
    ) -> Result<Outcome, CallError> {
        let queue = self.authorize_letters(principal, &request).await?;
        let topic = queue.as_ref().map_or(&request.topic, |it| &it.settings.dead_letter_topic);
        self.authorizer.authorize(principal, Right::Consume, Resource::Topic(topic))?;
        let mut cursor = match self.letter_cursor(principal, topic, &request).await {
            // The queue still reports the letters that were deleted with their topic.
            Err(error) if queue.is_some() && error.reason() == Reason::UnknownTopic => {
                Default::default()
            }
            cursor => cursor?,
        };
        let partitions = match &queue {
            Some(queue) => count(self.queue_service.queue_topic(queue)?.partitions.len()),
            None => count(cursor.end_offsets.len()),
        };
        let ranges = bounded_ranges(topic, &request.ranges, &cursor.end_offsets)?;
        let is_list = request.action() == DeadLetterAction::List;
        if !is_list {
            self.node.check_writable(topic)?;
        }
        let mut total = match &queue {
            _ if !is_list || !request.cursor.is_empty() => Outcome::default(),
            Some(queue) => {
                self.count_queue_letters(queue, &cursor.topic_id, &request.ranges).await?
            }
            None => self.count_group_letters(principal, &request).await?,
        };
        let ends_at = self.clock.monotonic() + STEP_TIME_MAX;
        while cursor.partition < partitions && self.clock.monotonic() < ends_at {
            let done = u32::try_from(letters_done(&total)).unwrap_or(u32::MAX);
            let count_max = request.count_max.saturating_sub(done);
            let step = ProcessLetters {
                request: Some(Request { count_max, ranges: ranges.clone(), ..request.clone() }),
                topic_id: cursor.topic_id.clone(),
                from_offset: cursor.offset,
            };
            let part = match &queue {
                Some(queue) => self.queue_step(queue, cursor.partition, step).await,
                None => self.group_step(principal, in_flight, cursor.partition, step).await,
            };
            let may_postpone =
                queue.is_some() && !is_list && !request.again && cursor.partition + 1 < partitions;
            let part = match part {
                Ok(part) => part,
                // A full partition must not hold back the others.
                Err(error)
                    if may_postpone
                        && !cursor.is_second_round
                        && error.reason() == Reason::Overloaded =>
                {
                    cursor.full_partition.get_or_insert(cursor.partition);
                    Default::default()
                }
                // The next step reports the error, if it persists.
                Err(_) if !is_list && total != Outcome::default() => break,
                Err(error) => {
                    self.audit_letters(principal, &request, &format!("failed: {error}"));
                    return Err(error);
                }
            };
            let outcome = part.outcome.unwrap_or_default();
            match is_list {
                true => total.letters.extend(outcome.letters),
                false => add_letter_outcome(&mut total, outcome),
            }
            cursor.offset = part.next_offset.unwrap_or(0);
            if part.next_offset.is_some() {
                break;
            }
            cursor.partition += 1;
            if cursor.partition == partitions
                && let Some(full) = cursor.full_partition.take()
            {
                (cursor.partition, cursor.is_second_round) = (full, true);
            }
        }
        if cursor.partition < partitions {
            total.cursor = URL_SAFE_NO_PAD.encode(cursor.encode_to_vec());
        }
        let Outcome { reopened, republished, dismissed, .. } = total;
        let result = match request.action() {
            DeadLetterAction::Dismiss => format!("closed {dismissed} dead letters"),
            _ => format!("reopened {reopened} events and republished {republished}"),
        };
        if !is_list {
            self.statistics_cache.invalidate(&*self.clock);
        }
        self.audit_letters(principal, &request, &result);
        Ok(total)
    }

    /// Decodes the request's cursor, or starts one.
    async fn letter_cursor(
        &self,
        principal: &Principal,
        topic: &str,
        request: &Request,
    ) -> Result<LetterCursor, CallError> {
        if request.cursor.is_empty() {
            let topic = self.partitions.topic(topic, "", false).await?;
            // A queue's letters do not wait for the transactions of others in their topic.
            let isolation = if request.queue.is_empty() {
                Isolation::Committed
            } else {
                Isolation::Uncommitted
            };
            let mut cursor = LetterCursor { topic_id: topic.id.clone(), ..Default::default() };
            for partition in 0..count(topic.partitions.len()) {
                let end = v1::FetchRequest {
                    topic: topic.name.clone(),
                    topic_id: topic.id.clone(),
                    partition,
                    position: Some(v1::Position { at: Some(At::End(Default::default())) }),
                    ..Default::default()
                };
                cursor
                    .end_offsets
                    .push(self.consume.fetch(principal, end, isolation).await?.0.next_offset);
            }
            return Ok(cursor);
        }
        let bytes = URL_SAFE_NO_PAD.decode(&request.cursor).ok();
        let cursor = bytes.and_then(|it| LetterCursor::decode(&it[..]).ok());
        let cursor = cursor.ok_or_else(|| invalid("cursor", "is not from an earlier step"))?;
        let partitions = match cursor.topic_id.as_str() {
            "" => 0,
            id => self.node.topic(topic, id)?.partitions.len(),
        };
        check_max("cursor", cursor.end_offsets.len(), partitions)?;
        Ok(cursor)
    }

    fn audit_letters(&self, principal: &Principal, request: &Request, result: &str) {
        let action = match request.action() {
            DeadLetterAction::Redrive if request.again => "repeated redrive",
            DeadLetterAction::Redrive => "redrive",
            DeadLetterAction::Dismiss => "dismissal",
            DeadLetterAction::List | DeadLetterAction::Unspecified => return,
        };
        let selection = match &request.ranges[..] {
            [] => String::new(),
            [it] => format!(" of {}:{}-{}", it.partition, it.start_offset, it.end_offset - 1),
            ranges => format!(" of {} ranges", ranges.len()),
        };
        let change = format!("{action}{selection} {result}");
        match request.queue.as_str() {
            "" => self.authorizer.audit_change(
                principal,
                Resource::Topic(&request.topic).to_string(),
                change,
            ),
            queue => self.queue_service.audit_queue(principal, Operation::ALTER, queue, change),
        }
    }
}

/// Checks a request, and fills in its default count.
fn validate(request: &mut Request) -> Result<(), BrokerError> {
    let count_max = match request.action() {
        DeadLetterAction::Unspecified => return Err(invalid("action", "is missing")),
        DeadLetterAction::List => LISTED_MAX,
        DeadLetterAction::Redrive | DeadLetterAction::Dismiss => RECEIPTS_MAX,
    };
    request.count_max = count(count_or(request.count_max, count_max, count_max)?);
    check_max("ranges", request.ranges.len(), LISTED_MAX)?;
    let is_redrive = request.action() == DeadLetterAction::Redrive;
    let is_queue = !request.queue.is_empty();
    if is_queue != request.topic.is_empty() {
        Err(invalid("queue", "specify either a queue or a dead-letter topic"))
    } else if is_queue && !request.group.is_empty() {
        Err(invalid("group", "does not apply to a queue"))
    } else if request.republish && !is_redrive {
        Err(invalid("republish", "applies only to a redrive"))
    } else if request.again && (!is_redrive || request.ranges.is_empty()) {
        Err(invalid("again", "applies only to the redrive of selected letters"))
    } else if request.again && !request.filter.is_empty() {
        Err(invalid("again", "cannot be used with a filter"))
    } else if request.with_values && request.action() != DeadLetterAction::List {
        Err(invalid("with_values", "applies only to a list"))
    } else if request.ranges.iter().any(|it| !(0..it.end_offset).contains(&it.start_offset)) {
        Err(invalid("ranges", "each must have at least one offset, and no negative one"))
    } else {
        Ok(())
    }
}

/// Adds the outcome of a redrive or a dismissal to `total`.
pub fn add_letter_outcome(total: &mut Outcome, part: Outcome) {
    total.reopened += part.reopened;
    total.republished += part.republished;
    total.dismissed += part.dismissed;
    total.missing += part.missing;
    total.lost += part.lost;
    total.expired += part.expired;
    total.rejected += part.rejected;
    total.last_copy = part.last_copy.or(total.last_copy);
    if part.rejected > 0 {
        total.rejection = part.rejection;
    }
}
