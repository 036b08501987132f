//! Steps that need the contents of dead letters: lists with values, and any action with a filter.

use std::collections::{BTreeMap, BTreeSet};

use highwater_wire::v1::{self, DeadLetterAction};

use super::{DeadLetterService, LISTED_MAX, Outcome, Request, add_letter_outcome};
use crate::access::Principal;
use crate::error::BrokerError;
use crate::net::InFlight;
use crate::service::queues::previews::{PreviewReader, parse_filter};
use crate::service::{CallError, Isolation, count};

impl DeadLetterService {
    /// Lists one step's letters, and applies the validated request to those that match its filter.
    pub(super) async fn search_step(
        &self,
        principal: &Principal,
        in_flight: &InFlight,
        request: Request,
    ) -> Result<Outcome, CallError> {
        let queue = self.authorize_letters(principal, &request).await?;
        let topic = queue.as_ref().map_or(&request.topic, |it| &it.settings.dead_letter_topic);
        parse_filter(&request.filter)?;
        let list = Request {
            action: DeadLetterAction::List.into(),
            count_max: request.count_max.min(count(LISTED_MAX)),
            republish: false,
            ..request.clone()
        };
        let mut listed = self.step(principal, in_flight, list).await?;
        listed.letters = self.matching(principal, topic, &request.filter, listed.letters).await?;
        if request.action() == DeadLetterAction::List {
            return Ok(listed);
        }
        let mut total = Outcome { cursor: listed.cursor, ..Default::default() };
        let ranges = listed.letters.iter().map(|it| v1::DeadLetterRange {
            partition: it.partition,
            start_offset: it.offset,
            end_offset: it.offset + 1,
        });
        let mut change = Request { ranges: ranges.collect(), cursor: String::new(), ..request };
        // No ranges would select every letter.
        let mut has_more = !change.ranges.is_empty();
        while has_more {
            let part = self.step(principal, in_flight, change.clone()).await?;
            has_more = !part.cursor.is_empty();
            change.cursor.clone_from(&part.cursor);
            add_letter_outcome(&mut total, part);
        }
        Ok(total)
    }

    /// Returns those of `letters` that match `filter`, with their values.
    async fn matching(
        &self,
        principal: &Principal,
        topic: &str,
        filter: &str,
        letters: Vec<v1::DeadLetter>,
    ) -> Result<Vec<v1::DeadLetter>, CallError> {
        if letters.is_empty() {
            return Ok(letters);
        }
        let (service, topic) = (&self.queue_service, self.node.topic(topic, "")?);
        let reader =
            PreviewReader::new(service, principal, &topic, Isolation::Uncommitted, filter)?;
        let mut unread: BTreeSet<_> = letters.iter().map(|it| (it.partition, it.offset)).collect();
        let mut previews = BTreeMap::new();
        while let Some(&(partition, from)) = unread.first() {
            let is_wanted = |it: &v1::FetchedRecord| unread.contains(&(partition, it.offset));
            let (found, next) = reader.read(partition, from, LISTED_MAX, is_wanted).await?;
            if next <= from {
                let why = "the leader of the dead-letter topic is behind".to_owned();
                return Err(BrokerError::NotReady { why }.into());
            }
            previews.extend(found.into_iter().map(|it| ((partition, it.offset), it)));
            unread = unread.split_off(&(partition, next));
        }
        let matches = letters.into_iter().filter_map(|letter| {
            let preview = previews.remove(&(letter.partition, letter.offset))?;
            Some(v1::DeadLetter { key: preview.key, value: preview.value, ..letter })
        });
        Ok(matches.collect())
    }
}
