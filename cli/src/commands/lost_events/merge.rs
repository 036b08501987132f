//! Reads several copies of a partition as one.
//!
//! No copy is known to be the best: any may be damaged, and the longest may end with entries that
//! another has replaced with acknowledged ones.

use std::collections::VecDeque;
use std::ops::Range;

use highwater_client::{Admin, Event, SetAsideCopy};

use super::{describe_range, location, name};
use crate::failure::Failure;
use crate::output::list;

/// Yields each distinct event of the copies once, in the order of their offsets.
pub(super) struct MergedCopies<'a> {
    admin: &'a Admin,
    wanted: &'a [Range<i64>],
    readers: Vec<Reader<'a>>,
    /// The offset of the last event.
    last_offset: Option<i64>,
    /// Whether two copies have different events at one offset. One then cannot repair another.
    has_diverged: bool,
    /// The first failed read. The other copies are still read.
    failure: Option<Failure>,
}

struct Reader<'a> {
    copy: &'a SetAsideCopy,
    next_offset: Option<i64>,
    events: VecDeque<Event>,
    damaged: Vec<Range<i64>>,
    /// The part of `damaged` at which no other copy has had an event so far.
    missing: Vec<Range<i64>>,
}

impl<'a> MergedCopies<'a> {
    /// `wanted` are the offsets to read, in order.
    pub(super) fn new(
        admin: &'a Admin,
        copies: &[&'a SetAsideCopy],
        wanted: &'a [Range<i64>],
    ) -> Self {
        let reader = |&copy| Reader {
            copy,
            next_offset: Some(0),
            events: VecDeque::new(),
            damaged: Vec::new(),
            missing: Vec::new(),
        };
        let readers = copies.iter().map(reader).collect();
        Self { admin, wanted, readers, last_offset: None, has_diverged: false, failure: None }
    }

    pub(super) async fn next(&mut self) -> Option<Event> {
        for reader in &mut self.readers {
            if let Err(failure) = reader.fill(self.admin, self.wanted).await {
                let context = format!("reading {}", location(reader.copy));
                self.failure.get_or_insert(failure.context(&context));
                reader.next_offset = None;
            }
        }
        let heads = self.readers.iter().filter_map(|reader| reader.events.front());
        let event = heads.min_by_key(|event| event.offset)?.clone();
        self.has_diverged |= self.last_offset.replace(event.offset) == Some(event.offset);
        for reader in &mut self.readers {
            reader.events.pop_front_if(|own| *own == event);
            remove_offset(&mut reader.missing, event.offset);
        }
        Some(event)
    }

    /// Fails if an event of any copy may have been left out.
    pub(super) fn finish(self) -> Result<(), Failure> {
        self.failure.map_or(Ok(()), Err)?;
        let describe = |Reader { copy, damaged, missing, .. }: &Reader<'_>| {
            let ranges = if self.has_diverged { damaged } else { missing };
            let ranges = Vec::from_iter(ranges.iter().map(|it| describe_range(copy, it)));
            (!ranges.is_empty())
                .then(|| format!("offsets {} are damaged in {}", list(&ranges), location(copy)))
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
    async fn fill(&mut self, admin: &Admin, wanted: &[Range<i64>]) -> Result<(), Failure> {
        let first_wanted =
            |from: i64| Some(wanted.iter().find(|it| it.end > from)?.start.max(from));
        while self.events.is_empty()
            && let Some(offset) = self.next_offset.and_then(first_wanted)
        {
            let page = admin.read_set_aside(self.copy, offset).await?;
            self.next_offset = page.next_offset;
            for damaged in &page.damaged {
                let common = |it: &Range<i64>| it.start.max(damaged.start)..it.end.min(damaged.end);
                let ranges = wanted.iter().map(common).filter(|it| !it.is_empty());
                self.damaged.extend(ranges.clone());
                self.missing.extend(ranges);
            }
            let topic = name(self.copy).into();
            for batch in page.batches {
                let events = batch.events(&topic, self.copy.partition).map_err(Failure::error)?;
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
