//! Publishes dead letters to their original partition, and then records them as returned.
//!
//! A letter keeps its headers, which make the workers of other groups skip it. If a request is
//! interrupted between the two steps, its letters remain waiting: they may be returned twice, but
//! none is lost.

use std::collections::BTreeMap;
use std::time::Duration;

use highwater_proto::v1;
use tokio::sync::OwnedMutexGuard;

use crate::service::{
    Cursor, DecodedRecord, PageBounds, ReturnedLetters, ScanDirection, SchemaDecoder, offset_range,
    requeue_group_of,
};
use crate::web::caller::Caller;
use crate::web::console::dead_letters::Origin;
use crate::web::console::event;
use crate::web::http_error::HttpError;
use crate::web::{Web, positions};

/// Returning all letters stops after this many or this long, because the browser is waiting.
pub(super) const LETTERS_MAX: usize = 2_000;
const TIME_MAX: Duration = Duration::from_secs(20);
/// The letters that are published between two updates of their state.
const BATCH: PageBounds = PageBounds {
    records_max: 100,
    step: 100,
    scanned_max: 100_000,
    time_max: Duration::from_secs(3),
};

/// A record and its partition in the dead-letter topic.
type Letter = (u32, v1::FetchedRecord);

/// What has happened to the letters of one request.
#[derive(Default)]
pub(super) struct Outcome {
    pub(super) returned: usize,
    pub(super) rejected: usize,
    /// The topic, partition and offset of the last copy.
    pub(super) last_copy: Option<(String, u32, i64)>,
    pub(super) last_rejection: Option<HttpError>,
}

impl Outcome {
    pub(super) fn reject(&mut self, letters: usize, why: HttpError) {
        self.rejected += letters;
        self.last_rejection = Some(why);
    }
}

/// Returns the letters of one topic, for one request.
pub(super) struct Sender<'a> {
    web: &'a Web,
    caller: &'a Caller,
    topic: &'a str,
    pub(super) returned: ReturnedLetters,
    pub(super) outcome: Outcome,
    /// Of two concurrent requests to a node, the second finds the letters returned.
    _guard: OwnedMutexGuard<()>,
}

impl<'a> Sender<'a> {
    pub(super) async fn begin(
        web: &'a Web,
        caller: &'a Caller,
        topic: &'a str,
    ) -> Result<Self, HttpError> {
        web.check_writable()?;
        let guard = web.requeue_locks.lock(topic).await;
        let mut returned = web.service.returned_letters(&caller.principal, topic).await?;
        // Deleted letters must not hold back the committed offset.
        for it in web.service.get_topic(&caller.principal, topic).await?.partitions {
            returned.insert(it.partition, 0..offset_range(&it).map_or(0, |log| log.start));
        }
        // If the state cannot be stored, fail before anything is published.
        web.service.store_returned_letters(&caller.principal, &returned).await?;
        Ok(Self { web, caller, topic, returned, outcome: Outcome::default(), _guard: guard })
    }

    /// Returns the waiting letters before `end`, or before the topic's current end. The result is
    /// false if it stopped at a limit.
    pub(super) async fn send_all(&mut self, end: Option<Cursor>) -> Result<bool, HttpError> {
        let (web, caller, topic) = (self.web, self.caller, self.topic);
        let (service, principal) = (&web.service, &caller.principal);
        let group = requeue_group_of(topic);
        let mut cursor =
            service.cursor_of_group(principal, &group, topic, None, positions::start()).await?;
        // Without an end, letters that fail again at once would be returned over and over.
        let end = match end {
            Some(end) => end,
            None => service.cursor(principal, topic, None, positions::end()).await?,
        };
        let decoder = SchemaDecoder::disabled();
        let give_up_at = service.clock.monotonic() + TIME_MAX;
        loop {
            let returned = &self.returned;
            cursor.next.iter_mut().for_each(|(at, next)| *next = returned.next_waiting(*at, *next));
            let is_due = |partition: u32, DecodedRecord { stored: record, .. }: &DecodedRecord| {
                record.offset < end.position(partition).offset
                    && !returned.contains(partition, record.offset)
            };
            let page = service
                .page(principal, &cursor, ScanDirection::Forward, BATCH, &decoder, &is_due)
                .await?;
            let letters: Vec<Letter> =
                page.records.into_iter().map(|(partition, it)| (partition, it.stored)).collect();
            // Compaction leaves offsets without a letter, which must not count as waiting.
            for (partition, record) in &letters {
                let next = cursor.next.entry(*partition).or_default();
                self.returned.insert(*partition, *next..record.offset);
                *next = record.offset + 1;
            }
            self.send(letters).await?;
            cursor = page.cursor;
            let is_at_end = end.next.iter().all(|(at, end)| cursor.position(*at).offset >= *end);
            if page.is_exhausted || is_at_end {
                return Ok(true);
            }
            if self.outcome.returned >= LETTERS_MAX || service.clock.monotonic() >= give_up_at {
                return Ok(false);
            }
        }
    }

    /// Returns `letters`, whatever their state. Those that are rejected remain as they are.
    pub(super) async fn send(&mut self, letters: Vec<Letter>) -> Result<(), HttpError> {
        let (web, caller) = (self.web, self.caller);
        let mut by_origin: BTreeMap<(String, u32), Vec<Letter>> = BTreeMap::new();
        for letter in letters {
            match Origin::from_headers(&letter.1).filter(|origin| origin.topic != self.topic) {
                Some(it) if it.is_queue(web, caller, self.topic) => {
                    let why =
                        format!("is a dead letter of queue '{}'; redrive that queue", it.group);
                    self.outcome.reject(1, HttpError::invalid("event", why));
                }
                Some(it) => by_origin.entry((it.topic, it.partition)).or_default().push(letter),
                None => {
                    let why = "has no headers that identify another topic as its origin";
                    self.outcome.reject(1, HttpError::invalid("event", why));
                }
            }
        }
        let topics = by_origin.keys().map(|(topic, _)| topic);
        web.service.check_may_publish(&caller.principal, topics)?;
        self.returned.check_room(by_origin.values().flatten().map(|(at, it)| (*at, it.offset)))?;
        let returned_before = self.outcome.returned;
        let published = self.publish_each(by_origin).await;
        if self.outcome.returned > returned_before {
            let stored =
                web.service.store_returned_letters(&caller.principal, &self.returned).await;
            web.waiting_counts.forget(self.returned.topic_id());
            let effect = "letters were returned, but may still be shown as waiting";
            stored.map_err(|error| HttpError::from(error).after(effect))?;
        }
        published
    }

    async fn publish_each(
        &mut self,
        by_origin: BTreeMap<(String, u32), Vec<Letter>>,
    ) -> Result<(), HttpError> {
        for ((topic, partition), letters) in by_origin {
            match self.publish(&topic, partition, &letters).await {
                Err(error) if matches!(&*error.reason, "UNKNOWN_TOPIC" | "UNKNOWN_PARTITION") => {
                    self.outcome.reject(letters.len(), error);
                }
                // Find the invalid ones.
                Err(error) if error.is_invalid_record() => {
                    for letter in letters {
                        match self.publish(&topic, partition, &[letter]).await {
                            Err(error) if error.is_invalid_record() => {
                                self.outcome.reject(1, error)
                            }
                            other => other?,
                        }
                    }
                }
                other => other?,
            }
        }
        Ok(())
    }

    async fn publish(
        &mut self,
        topic: &str,
        partition: u32,
        letters: &[Letter],
    ) -> Result<(), HttpError> {
        let records = letters.iter().map(|(_, record)| record.clone()).collect();
        let offset = event::copy(self.web, self.caller, topic, partition, records).await?;
        for (at, record) in letters {
            self.returned.insert(*at, record.offset..record.offset + 1);
        }
        self.outcome.returned += letters.len();
        self.outcome.last_copy = Some((topic.to_owned(), partition, offset));
        Ok(())
    }
}
