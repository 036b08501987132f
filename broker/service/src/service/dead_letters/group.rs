//! The steps of consumer groups: publishes letters to their original partition, and then records
//! them as returned.
//!
//! A copy keeps its headers, which make the workers of other groups skip it, and gets one that
//! makes queues skip it. Its idempotency key
//! covers an interruption before it is recorded, and a concurrent request to another node.

use std::collections::BTreeMap;
use std::time::Duration;

use base64::Engine as _;
use base64::engine::general_purpose::URL_SAFE_NO_PAD;
use highwater_wire::dead_letter::{COPY, copy_checksum};
use highwater_wire::dead_letter::{LOST, OMITTED};
use highwater_wire::internal::{ProcessLetters, ProcessedLetters};
use highwater_wire::v1::{self, DeadLetterAction, position::At};
use prost::Message as _;
use ring::digest::{Context, SHA256};

use super::returned::COUNT_TIMEOUT;
use super::writers::Writers;
use super::{DeadLetterService, Outcome, PAGE_LETTERS, Request, ReturnedLetters, STEP_TIME_MAX};
use crate::access::{Principal, Resource, Right};
use crate::cluster::topic_config::TopicConfig;
use crate::error::{BrokerError, Reason};
use crate::groups::dead_letter_topic_of;
use crate::groups::requeue_group_of;
use crate::net::InFlight;
use crate::queues::{
    describe_letter, letters_done, original_timestamp_ms, record_view, selected_letters,
};
use crate::service::error::invalid;
use crate::service::{CallError, Isolation, offset_range, wire_offset};

/// The errors that concern one letter, and do not end a redrive.
const REJECTIONS: [Reason; 5] = [
    Reason::UnknownTopic,
    Reason::UnknownPartition,
    Reason::InvalidBatch,
    Reason::InvalidArgument,
    Reason::TooLarge,
];

impl DeadLetterService {
    pub(super) fn authorize_group_letters(
        &self,
        principal: &Principal,
        request: &Request,
    ) -> Result<(), BrokerError> {
        let is_single = |it: &v1::DeadLetterRange| it.end_offset - it.start_offset == 1;
        let are_single = !request.ranges.is_empty() && request.ranges.iter().all(is_single);
        let group = requeue_group_of(&request.topic);
        match request.action() {
            DeadLetterAction::List => Ok(()),
            DeadLetterAction::Redrive if are_single => Ok(()),
            _ => self.authorizer.authorize(principal, Right::Consume, Resource::Group(&group)),
        }
    }

    /// Counts the waiting and the expired letters.
    pub(super) async fn count_group_letters(
        &self,
        principal: &Principal,
        request: &Request,
    ) -> Result<Outcome, CallError> {
        let mut returned = self.returned_letters(principal, &request.topic).await?;
        let topic = self.node.topic(&request.topic, returned.topic_id())?;
        let partitions = self.partitions.get_topic(principal, &request.topic).await?.partitions;
        let count = self.count_waiting(principal, &topic, &partitions);
        let waiting = match request.group.is_empty() {
            true => tokio::time::timeout(COUNT_TIMEOUT, count).await.ok().flatten(),
            false => None,
        };
        let expire =
            |it: &v1::Partition| Some(returned.expire(it.partition, offset_range(it)?.start));
        // The deleted letters of a queue cannot be told from those of a group.
        let expired = match self.node.shared_view().letter_queues(&topic.name).is_empty() {
            true => partitions.iter().filter_map(expire).sum(),
            false => 0,
        };
        Ok(Outcome { waiting, expired, ..Default::default() })
    }

    /// Performs a step in one partition of the dead-letter topic.
    pub(super) async fn group_step(
        &self,
        principal: &Principal,
        in_flight: &InFlight,
        partition: u32,
        step: ProcessLetters,
    ) -> Result<ProcessedLetters, CallError> {
        let request = step.request.unwrap_or_default();
        if selected_letters(&request.ranges, partition).is_empty() {
            return Ok(ProcessedLetters::default());
        }
        let is_list = request.action() == DeadLetterAction::List;
        // Below feature level 6, no idempotency key separates concurrent requests.
        let _guard = match is_list {
            true => None,
            false => Some(self.redrives.locks.lock(&request.topic).await),
        };
        let topic = self.node.topic(&request.topic, &step.topic_id)?;
        let mut returned = self.fetch_returned(&topic).await?;
        if !is_list && returned.epoch(partition) == 0 {
            returned.propose_epoch(partition, self.clock.wall_ms().unsigned_abs());
            self.store_returned_letters(principal, &returned).await?;
            returned = self.fetch_returned(&topic).await?;
        }
        let mut pass = Pass {
            writers: self.writers(&topic.name).await?,
            readers: BTreeMap::new(),
            service: self,
            principal,
            in_flight,
            request: &request,
            partition,
            returned,
            ends_at: self.clock.monotonic() + STEP_TIME_MAX,
            position: wire_offset(step.from_offset),
            outcome: Outcome::default(),
        };
        let has_more = match pass.run().await {
            // The next step reports the error, if it persists.
            Err(_) if letters_done(&pass.outcome) > 0 => true,
            stopped => stopped?,
        };
        if !is_list {
            self.store_returned_letters(principal, &pass.returned).await?;
        }
        let next_offset = has_more.then_some(pass.position.cast_unsigned());
        Ok(ProcessedLetters { outcome: Some(pass.outcome), next_offset })
    }
}

/// One step's pass over a partition's letters.
struct Pass<'a> {
    service: &'a DeadLetterService,
    principal: &'a Principal,
    in_flight: &'a InFlight,
    request: &'a Request,
    partition: u32,
    returned: ReturnedLetters,
    writers: Writers,
    /// The groups that read each original topic, unless the request allows a copy for all of them.
    readers: BTreeMap<String, Vec<String>>,
    ends_at: Duration,
    /// The first offset that has not been examined.
    position: i64,
    outcome: Outcome,
}

impl Pass<'_> {
    /// Returns whether a limit ended the pass before its last letter.
    async fn run(&mut self) -> Result<bool, CallError> {
        let selected = selected_letters(&self.request.ranges, self.partition);
        for range in Vec::from_iter(selected.ranges()) {
            let end = wire_offset(range.end);
            self.position = self.next_due(self.position.max(wire_offset(range.start)));
            while self.position < end {
                if self.is_late() || self.process_page(end).await? {
                    return Ok(true);
                }
                self.position = self.next_due(self.position);
            }
        }
        Ok(false)
    }

    fn next_due(&self, from: i64) -> i64 {
        if self.request.again { from } else { self.returned.next_waiting(self.partition, from) }
    }

    fn is_late(&self) -> bool {
        self.service.clock.monotonic() >= self.ends_at
    }

    /// Processes some letters before `end`, and returns whether it has reached a limit.
    async fn process_page(&mut self, end: i64) -> Result<bool, CallError> {
        let Self { service, principal, request, partition, position, .. } = *self;
        let fetch = v1::FetchRequest {
            topic: request.topic.clone(),
            topic_id: self.returned.topic_id().to_owned(),
            partition,
            position: Some(v1::Position { at: Some(At::Offset(position)) }),
            // One more shows how far the gap after the last letter reaches.
            records_max: u32::try_from(end - position).unwrap_or(u32::MAX).min(PAGE_LETTERS) + 1,
            ..Default::default()
        };
        let (page, _memory) =
            match service.consume.fetch(principal, fetch, Isolation::Committed).await {
                Ok(fetched) => fetched,
                Err(error) => {
                    self.position = error.log_start_above(position).ok_or(error)?;
                    self.outcome.expired += self.returned.expire(partition, self.position);
                    return Ok(false);
                }
            };
        self.outcome.expired += self.returned.expire(partition, page.log_start_offset);
        // A letter is closed together with the markers and gaps around it.
        let (mut due, mut start) = (Vec::new(), position);
        let mut records = page.records.into_iter().peekable();
        while let Some(record) = records.next_if(|it| it.offset < end) {
            let next = records.peek().map_or(page.next_offset, |it| it.offset);
            let offsets = std::mem::replace(&mut start, next)..next;
            let letter = describe_letter(partition, &record_view(record.clone()));
            let is_own = request.group.is_empty() || ["", &request.group].contains(&&*letter.group);
            if is_own && self.next_due(record.offset) == record.offset {
                due.push((letter, record, offsets));
            }
        }
        if request.action() == DeadLetterAction::Redrive {
            for (letter, ..) in due.iter().filter(|_| !request.republish) {
                self.find_readers(&letter.original_topic).await?;
            }
            let valid = due.iter().filter(|it| self.destination(&it.0).is_ok());
            service.offsets.check_may_publish(principal, valid.map(|it| &it.0.original_topic))?;
        }
        for (letter, record, offsets) in due {
            let is_late = self.position > position && self.is_late();
            if is_late || letters_done(&self.outcome) >= request.count_max.into() {
                return Ok(true);
            }
            if request.action() == DeadLetterAction::List {
                if self.check_not_of_queue(&letter).is_ok() {
                    self.outcome.letters.push(letter);
                }
            } else {
                self.returned.check_room(partition, offsets.clone())?;
                match self.close(&letter, record).await {
                    Ok(()) => self.returned.insert(partition, offsets.clone()),
                    Err(error) if REJECTIONS.contains(&error.reason()) => {
                        self.outcome.rejected += 1;
                        self.outcome.rejection = error.to_string();
                    }
                    Err(error) => return Err(error),
                }
            }
            self.position = offsets.end;
        }
        // Without progress, the rest is behind an open transaction.
        self.position = if page.next_offset > position { page.next_offset.min(end) } else { end };
        Ok(false)
    }

    async fn find_readers(&mut self, topic: &str) -> Result<(), CallError> {
        let Self { service, principal, .. } = *self;
        if self.readers.contains_key(topic)
            || service.node.topic(topic, "").is_err()
            || !service.authorizer.may_see(principal, Resource::Topic(topic))
        {
            return Ok(());
        }
        let reports = Box::pin(service.group_service.reports_of_topic(principal, topic)).await?;
        if !reports.failures.is_empty() {
            let why = format!("cannot find out which other groups read topic '{topic}'");
            return Err(BrokerError::NotReady { why }.into());
        }
        let groups = reports.items.into_iter().map(|report| report.group);
        self.readers.insert(
            topic.to_owned(),
            groups.filter(|it| dead_letter_topic_of(it).is_none()).collect(),
        );
        Ok(())
    }

    /// Fails for a queue's letter, whose state only that queue has.
    fn check_not_of_queue(&self, letter: &v1::DeadLetter) -> Result<(), BrokerError> {
        if !self.writers.wrote(letter) {
            return Ok(());
        }
        let group = &letter.group;
        let why = format!("belongs to queue '{group}'; redrive that queue, or dismiss it there");
        Err(invalid("letter", why))
    }

    /// Returns the position of a letter's original, if a copy may be published there.
    fn destination(&self, letter: &v1::DeadLetter) -> Result<v1::QueueOffset, BrokerError> {
        self.check_not_of_queue(letter)?;
        let (topic, origin) = (&self.request.topic, &letter.original_topic);
        let found = self.service.node.topic(origin, "");
        if !self.request.republish
            && self.service.authorizer.may_see(self.principal, Resource::Topic(origin))
            && found.is_ok_and(|it| TopicConfig::read(&it.config).compact)
        {
            let why = format!(
                "is required: in the compacted topic '{origin}', a copy replaces any newer value of its key"
            );
            return Err(invalid("republish", why));
        }
        let mut readers = self.readers.get(origin).into_iter().flatten();
        if let Some(other) =
            readers.find(|group| !letter.group.is_empty() && **group != letter.group)
        {
            let why = format!(
                "is required: group '{other}' reads topic '{origin}' too, and may get the copy"
            );
            return Err(invalid("republish", why));
        }
        let original = letter.original.filter(|_| !origin.is_empty() && origin != topic);
        original.ok_or_else(|| {
            invalid("letter", "has no headers that name another topic as its origin")
        })
    }

    /// Dismisses a letter, or publishes its copy.
    async fn close(
        &mut self,
        letter: &v1::DeadLetter,
        record: v1::FetchedRecord,
    ) -> Result<(), CallError> {
        if self.request.action() == DeadLetterAction::Dismiss {
            self.check_not_of_queue(letter)?;
            self.outcome.dismissed += 1;
            return Ok(());
        }
        let original = self.destination(letter)?;
        if record.headers.iter().any(|header| header.key == LOST || header.key == OMITTED) {
            return Err(invalid("letter", "does not contain its event; dismiss it").into());
        }
        let timestamp_ms = original_timestamp_ms(&record_view(record.clone()));
        let v1::FetchedRecord { key, value, mut headers, .. } = record;
        headers.retain(|header| header.key != COPY);
        let checksum = copy_checksum(key.as_deref(), value.as_deref());
        headers.push(v1::Header { key: COPY.to_owned(), value: Some(checksum.into()) });
        let event =
            v1::Record { key, value, headers: Vec::new(), timestamp_ms: Some(timestamp_ms) };
        let idempotency_key = Some(self.idempotency_key(letter, original.offset, &event));
        let copy = v1::Record { headers, ..event };
        let bytes = Some(copy.encoded_len() as u64);
        let permit = self
            .service
            .produce
            .begin_publish(self.principal, &letter.original_topic, bytes)
            .await?;
        let conditions = (!self.request.again)
            .then(|| v1::PublishConditions { idempotency_key, ..Default::default() });
        let records = vec![(Some(original.partition), copy)];
        match permit.publish_if(self.in_flight, records, conditions).await {
            Ok(published) if !published.is_duplicate => {
                let position = |&(partition, offset)| v1::QueueOffset { partition, offset };
                self.outcome.last_copy = published.positions.first().map(position);
                self.outcome.republished += 1;
            }
            // Another letter of the same event may give another reason in its headers.
            Err(failed) if failed.error.reason() != Reason::IdReused => return Err(failed.error),
            _ => self.outcome.dismissed += 1,
        }
        Ok(())
    }

    /// Returns a key that all letters of one group and event share. A worker that crashes before it
    /// commits writes a second one.
    fn idempotency_key(
        &self,
        letter: &v1::DeadLetter,
        original: i64,
        event: &v1::Record,
    ) -> String {
        let (id, epoch) = (self.returned.topic_id(), self.returned.epoch(self.partition));
        let offset = if letter.group.is_empty() { letter.offset } else { original };
        let mut hash = Context::new(&SHA256);
        hash.update(format!("{id} {epoch} {offset} {}\n", letter.group).as_bytes());
        hash.update(&event.encode_to_vec());
        format!("redrive-{}", URL_SAFE_NO_PAD.encode(hash.finish()))
    }
}
