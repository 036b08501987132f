//! Reads several copies of a partition as one.
//!
//! No copy is known to be the best: any may be damaged, and the longest may end with entries that
//! another has replaced with acknowledged ones.

use std::collections::VecDeque;
use std::ops::Range;

use highwater_client::recovery::SetAsideCopy;
use highwater_client::{Admin, Event};

use super::{describe_range, location, name};
use crate::failure::Failure;
use crate::output::list;

/// A copy, and the offsets to read from it, in order.
pub(super) struct Source<'a> {
    pub(super) copy: &'a SetAsideCopy,
    pub(super) wanted: Vec<Range<i64>>,
}

/// Yields each event of the copies once, in the order of their offsets. Where copies diverge, it
/// finishes the older history before it continues with the other.
pub(super) struct MergedCopies<'a> {
    admin: &'a Admin,
    readers: Vec<Reader<'a>>,
    /// The first failed read. The other copies are still read.
    failure: Option<Failure>,
}

struct Reader<'a> {
    source: &'a Source<'a>,
    next_offset: Option<i64>,
    events: VecDeque<Event>,
    /// The damaged offsets at which no other copy has had an event so far.
    missing: Vec<Range<i64>>,
    /// Whether it has diverged from the history that is being read.
    is_deferred: bool,
}

impl<'a> MergedCopies<'a> {
    pub(super) fn new(admin: &'a Admin, sources: &'a [Source<'a>]) -> Self {
        let reader = |source| Reader {
            source,
            next_offset: Some(0),
            events: VecDeque::new(),
            missing: Vec::new(),
            is_deferred: false,
        };
        Self { admin, readers: sources.iter().map(reader).collect(), failure: None }
    }

    pub(super) async fn next(&mut self) -> Option<Event> {
        for reader in &mut self.readers {
            if let Err(failure) = reader.fill(self.admin).await {
                let context = format!("reading {}", location(reader.source.copy));
                self.failure.get_or_insert(failure.context(&context));
                reader.next_offset = None;
            }
        }
        if self.readers.iter().all(|reader| reader.is_deferred || reader.events.is_empty()) {
            self.readers.iter_mut().for_each(|reader| reader.is_deferred = false);
        }
        let active = self.readers.iter().filter(|reader| !reader.is_deferred);
        let heads = active.filter_map(|reader| reader.events.front());
        let event = heads.min_by_key(|event| (event.offset, event.timestamp_ms))?.clone();
        for reader in self.readers.iter_mut().filter(|reader| !reader.is_deferred) {
            let has_event = reader.events.pop_front_if(|own| *own == event).is_some();
            reader.is_deferred =
                !has_event && reader.events.front().is_some_and(|own| own.offset == event.offset);
            remove_offset(&mut reader.missing, event.offset);
        }
        Some(event)
    }

    /// Fails if an event of any copy is known to have been left out.
    pub(super) fn finish(self) -> Result<(), Failure> {
        self.failure.map_or(Ok(()), Err)?;
        let describe = |Reader { source: Source { copy, .. }, missing, .. }: &Reader<'_>| {
            let ranges = Vec::from_iter(missing.iter().map(|it| describe_range(copy, it)));
            let more = if copy.end_offset.is_none() { ", and its end may be missing" } else { "" };
            (!ranges.is_empty()).then(|| {
                format!("offsets {} are damaged in {}{more}", list(&ranges), location(copy))
            })
        };
        let damage = Vec::from_iter(self.readers.iter().filter_map(describe));
        if damage.is_empty() {
            return Ok(());
        }
        Err(Failure::error(format!("some events were not printed: {}", damage.join("; "))))
    }
}

impl Reader<'_> {
    /// Reads pages until it has an event, or the copy ends.
    async fn fill(&mut self, admin: &Admin) -> Result<(), Failure> {
        let Source { copy, wanted } = self.source;
        let first_wanted =
            |from: i64| Some(wanted.iter().find(|it| it.end > from)?.start.max(from));
        while self.events.is_empty()
            && let Some(offset) = self.next_offset.and_then(first_wanted)
        {
            let page = admin.read_set_aside(copy, offset).await?;
            self.next_offset = page.next_offset;
            for damaged in &page.damaged {
                let common = |it: &Range<i64>| it.start.max(damaged.start)..it.end.min(damaged.end);
                self.missing.extend(wanted.iter().map(common).filter(|it| !it.is_empty()));
            }
            let topic = name(copy).into();
            for batch in page.batches {
                let events = batch.events(&topic, copy.partition).map_err(Failure::error)?;
                let is_wanted = |event: &Event| first_wanted(event.offset) == Some(event.offset);
                self.events.extend(events.into_iter().filter(is_wanted));
            }
        }
        Ok(())
    }
}

/// Removes an offset from `ranges`, which are in order.
fn remove_offset(ranges: &mut Vec<Range<i64>>, offset: i64) {
    let at = ranges.partition_point(|range| range.end <= offset);
    if let Some(Range { start, end }) = ranges.get(at).filter(|it| it.contains(&offset)).cloned() {
        let rest = [start..offset, offset + 1..end].into_iter().filter(|it| !it.is_empty());
        ranges.splice(at..=at, rest);
    }
}
