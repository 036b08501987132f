//! `consume --filter`: selects events as the console's search does.

use std::borrow::Cow;

use highwater_client::{Client, Event};
use highwater_filter::{DeliveryFilter, Filter, Searchable, decoded_text};
use highwater_schemas::SchemaType;

use super::decode::{DecodedRecord, Decoder};
use crate::args::Consume;
use crate::output::{count, notice};
use crate::views::Decoded;

/// Returns the filter that the brokers can apply for the search, so that they do not send the other
/// events. It is empty if they cannot.
pub(super) fn broker_filter(consume: &Consume) -> String {
    let filter = consume.filter.as_ref().and_then(DeliveryFilter::equivalent_to);
    filter.map(|it| it.as_str().to_owned()).unwrap_or_default()
}

/// Decodes and filters events.
pub(super) struct Search {
    filter: Filter,
    decoder: Decoder,
    /// The filter always sees the decoded form, but only `--decode` prints it.
    prints_decoded: bool,
    skipped: u64,
    has_matched: bool,
}

impl Search {
    pub(super) fn new(client: &Client, consume: &Consume) -> Self {
        let filter = consume.filter.clone().unwrap_or_default();
        // A search that waits for events never reports an empty result.
        if consume.follow || consume.group.is_some() {
            filter.wildcard_hints().for_each(|hint| notice(&format!("hint: {hint}")));
        }
        Self {
            filter,
            decoder: Decoder::new(client, consume),
            prints_decoded: consume.decode,
            skipped: 0,
            has_matched: false,
        }
    }

    /// Returns the decoded parts to print, or `None` if the event does not match.
    pub(super) async fn select(&mut self, event: &Event) -> Option<DecodedRecord> {
        let decoded = self.decoder.decode(event).await;
        if !self.filter.matches(&Candidate { event, decoded: &decoded }) {
            self.skipped += 1;
            return None;
        }
        self.has_matched = true;
        Some(if self.prints_decoded { decoded } else { DecodedRecord::default() })
    }

    pub(super) fn explain_empty_result(&self) {
        if self.skipped > 0 && !self.has_matched {
            notice(&format!("no match in {}", count(self.skipped, "event")));
            self.filter.hints().for_each(|hint| notice(&format!("hint: {hint}")));
        }
    }
}

struct Candidate<'a> {
    event: &'a Event,
    decoded: &'a DecodedRecord,
}

impl Searchable for Candidate<'_> {
    fn key(&self) -> Option<Cow<'_, [u8]>> {
        readable(self.decoded.key.as_ref(), self.event.key.as_deref())
    }

    fn value(&self) -> Option<Cow<'_, [u8]>> {
        readable(self.decoded.value.as_ref(), self.event.value.as_deref())
    }

    fn headers(&self) -> impl Iterator<Item = (&str, Option<&[u8]>)> {
        self.event.headers.iter().map(|header| (&*header.key, header.value.as_deref()))
    }

    fn quotes_numbers(&self) -> bool {
        self.decoded.value.as_ref().is_some_and(|value| value.schema_type != SchemaType::Json)
    }
}

fn readable<'a>(decoded: Option<&'a Decoded>, stored: Option<&'a [u8]>) -> Option<Cow<'a, [u8]>> {
    decoded.map(|decoded| decoded_text(&decoded.json)).or(stored.map(Cow::Borrowed))
}
