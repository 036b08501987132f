//! Checks a history for lost, duplicated, reordered and altered events.
//!
//! It assumes one producer that publishes in sequence order. For every reader:
//! - Each acknowledged event is read exactly once, at the acknowledged partition and offset, with
//!   the published bytes.
//! - An unacknowledged event is read at most once.
//! - Within a partition, events are read in publication order. All events of a key are in one
//!   partition.
//! - Any two readers see the same event at the same partition and offset.

use std::collections::{BTreeMap, HashMap, HashSet};
use std::fmt::{self, Display, Write};

use crate::history::HistoryEntry;

/// The maximum number of problems to describe; further ones are only counted.
const DESCRIBED_MAX: usize = 20;

/// The result of checking a history.
#[derive(Debug, Default, PartialEq, Eq)]
pub struct Verdict {
    /// Events given to the producer.
    pub published: u64,
    /// Events acknowledged.
    pub acknowledged: u64,
    /// Acknowledgements reporting that an earlier attempt had written the event.
    pub deduplicated: u64,
    /// Events that failed or were never acknowledged.
    pub unacknowledged: u64,
    /// Longest gap between two acknowledgements of a partition, in milliseconds. This shows the
    /// impact of a leader failure.
    pub pause_ms_longest: u64,
    /// Longest time from publication to acknowledgement, in milliseconds.
    pub acknowledgement_ms_slowest: u64,
    /// Time from the first publication to the last acknowledgement, in milliseconds.
    pub duration_ms: u64,
    /// Results by reader name.
    pub readers: BTreeMap<String, ReaderCounts>,
    /// Descriptions of the first problems.
    pub problems: Vec<String>,
}

/// The event counts of one reader.
#[derive(Debug, Default, PartialEq, Eq)]
pub struct ReaderCounts {
    /// Events read.
    pub read: u64,
    /// Acknowledged events that the reader did not receive.
    pub lost: u64,
    /// Repeated deliveries of an event.
    pub duplicated: u64,
    /// Events read after a later event of their partition, or in a different partition from earlier
    /// events with their key.
    pub out_of_order: u64,
    /// Events that were never published, or that differ from what was published, acknowledged or
    /// seen by another reader.
    pub altered: u64,
}

impl Verdict {
    /// Returns whether every event was acknowledged, and read by every reader exactly once and in
    /// order.
    pub fn is_clean(&self) -> bool {
        let clean = |reading: &ReaderCounts| {
            [reading.lost, reading.duplicated, reading.out_of_order, reading.altered] == [0; 4]
        };
        self.published > 0
            && self.unacknowledged == 0
            && !self.readers.is_empty()
            && self.readers.values().all(clean)
    }

    /// Returns acknowledged events per second.
    pub fn throughput(&self) -> f64 {
        self.acknowledged as f64 * 1000.0 / self.duration_ms.max(1) as f64
    }
}

/// A published event.
#[derive(Debug)]
struct Publication {
    key: String,
    hash: u32,
    at_ms: u64,
    position: Option<(u32, i64)>,
}

/// The state of one reader while its reads are checked.
#[derive(Debug, Default)]
struct Reader {
    counts: ReaderCounts,
    seen: HashSet<u64>,
    /// Highest sequence number seen, by partition.
    latest: HashMap<u32, u64>,
    partition_of_key: HashMap<String, u32>,
}

/// Checks a history.
#[derive(Debug, Default)]
pub struct Checker {
    verdict: Verdict,
    events: HashMap<u64, Publication>,
    readers: BTreeMap<String, Reader>,
    /// The sequence number and hash first read at each partition and offset.
    first_reads: HashMap<(u32, i64), (u64, u32)>,
    /// Reads are checked at the end, because an event may be read before its acknowledgement is
    /// recorded.
    reads: Vec<HistoryEntry>,
    first_ms: Option<u64>,
    last_ack_ms: Option<u64>,
    last_ack_ms_of_partition: HashMap<u32, u64>,
}

impl Checker {
    /// Adds one history entry. Each reader's entries must be added in read order.
    pub fn add(&mut self, entry: HistoryEntry) {
        match entry {
            HistoryEntry::Published { sequence, key, hash, at_ms } => {
                self.verdict.published += 1;
                self.first_ms.get_or_insert(at_ms);
                let publication = Publication { key, hash, at_ms, position: None };
                if self.events.insert(sequence, publication).is_some() {
                    self.report_problem(format!("event {sequence} was published twice"));
                }
            }
            HistoryEntry::Acknowledged { sequence, partition, offset, duplicate, at_ms } => {
                self.verdict.acknowledged += 1;
                self.verdict.deduplicated += u64::from(duplicate);
                let last = self.last_ack_ms_of_partition.insert(partition, at_ms).unwrap_or(at_ms);
                let pause_ms = at_ms.saturating_sub(last);
                self.verdict.pause_ms_longest = self.verdict.pause_ms_longest.max(pause_ms);
                self.last_ack_ms = Some(at_ms);
                match self.events.get_mut(&sequence) {
                    Some(event) => {
                        event.position = Some((partition, offset));
                        let slowest = &mut self.verdict.acknowledgement_ms_slowest;
                        *slowest = at_ms.saturating_sub(event.at_ms).max(*slowest);
                    }
                    None => self.report_problem(format!(
                        "event {sequence} was acknowledged but never published"
                    )),
                }
            }
            HistoryEntry::Refused { sequence, may_have_been_written, .. } => {
                let maybe = if may_have_been_written { "may have been" } else { "was not" };
                self.report_problem(format!(
                    "event {sequence} was not acknowledged and {maybe} written"
                ));
            }
            HistoryEntry::Read { .. } => self.reads.push(entry),
        }
    }

    /// Returns the verdict on all entries added.
    pub fn finish(mut self) -> Verdict {
        for entry in std::mem::take(&mut self.reads) {
            if let HistoryEntry::Read { reader, partition, offset, sequence, key, hash, .. } = entry
            {
                self.check_read(&reader, (partition, offset), sequence, key, hash);
            }
        }
        self.count_lost();
        self.verdict.unacknowledged =
            self.events.values().filter(|event| event.position.is_none()).count() as u64;
        self.verdict.duration_ms =
            self.last_ack_ms.unwrap_or(0).saturating_sub(self.first_ms.unwrap_or(0));
        self.verdict.readers =
            self.readers.into_iter().map(|(name, reader)| (name, reader.counts)).collect();
        self.verdict
    }

    fn check_read(
        &mut self,
        name: &str,
        position: (u32, i64),
        sequence: u64,
        key: String,
        hash: u32,
    ) {
        let mut problems = Vec::new();
        let reader = self.readers.entry(name.to_owned()).or_default();
        reader.counts.read += 1;
        if !reader.seen.insert(sequence) {
            reader.counts.duplicated += 1;
            problems.push("was read twice".to_owned());
        } else {
            let latest = reader.latest.entry(position.0).or_insert(sequence);
            if sequence < *latest {
                reader.counts.out_of_order += 1;
                problems.push(format!("was read after event {latest}"));
            }
            *latest = sequence.max(*latest);
        }
        let key_partition = *reader.partition_of_key.entry(key.clone()).or_insert(position.0);
        if key_partition != position.0 {
            reader.counts.out_of_order += 1;
            problems.push(format!(
                "has key {key}, whose earlier events are in partition {key_partition}"
            ));
        }
        let before = problems.len();
        match self.events.get(&sequence) {
            None => problems.push("was never published".to_owned()),
            Some(event) if event.hash != hash || event.key != key => {
                problems.push("differs from the published key or value".to_owned());
            }
            Some(Publication { position: Some(acknowledged), .. }) if *acknowledged != position => {
                problems.push(format!("was acknowledged at {}", format_position(*acknowledged)));
            }
            Some(_) => {}
        }
        let (first, first_hash) = *self.first_reads.entry(position).or_insert((sequence, hash));
        if (first, first_hash) != (sequence, hash) {
            problems.push(format!("is at an offset that first returned event {first}"));
        }
        reader.counts.altered += u64::from(problems.len() > before);
        for why in problems {
            self.report_problem(format!(
                "{name}: event {sequence} at {} {why}",
                format_position(position)
            ));
        }
    }

    fn count_lost(&mut self) {
        let mut lost = Vec::new();
        for (name, reader) in &mut self.readers {
            for (sequence, event) in &self.events {
                if let Some(position) = event.position
                    && !reader.seen.contains(sequence)
                {
                    reader.counts.lost += 1;
                    lost.push((
                        *sequence,
                        format!(
                            "{name}: event {sequence} at {} is lost",
                            format_position(position)
                        ),
                    ));
                }
            }
        }
        lost.sort_unstable();
        for (_, problem) in lost {
            self.report_problem(problem);
        }
    }

    fn report_problem(&mut self, problem: String) {
        if self.verdict.problems.len() < DESCRIBED_MAX {
            self.verdict.problems.push(problem);
        }
    }
}

fn format_position((partition, offset): (u32, i64)) -> String {
    format!("{partition}:{offset}")
}

impl Display for Verdict {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let mut text = String::new();
        let seconds = |ms: u64| format!("{}.{:03} s", ms / 1000, ms % 1000);
        for (what, value) in [
            ("published", self.published.to_string()),
            ("acknowledged", self.acknowledged.to_string()),
            ("  deduplicated retries", self.deduplicated.to_string()),
            ("not acknowledged", self.unacknowledged.to_string()),
            ("longest pause", seconds(self.pause_ms_longest)),
            ("slowest acknowledgement", seconds(self.acknowledgement_ms_slowest)),
            ("duration", seconds(self.duration_ms)),
            ("throughput", format!("{:.0} events/s", self.throughput())),
        ] {
            writeln!(text, "{what:<28}{value:>16}")?;
        }
        for (name, reading) in &self.readers {
            writeln!(text, "reader '{name}'")?;
            for (what, value) in [
                ("  read", reading.read),
                ("  lost", reading.lost),
                ("  duplicated", reading.duplicated),
                ("  out of order", reading.out_of_order),
                ("  altered", reading.altered),
            ] {
                writeln!(text, "{what:<28}{value:>16}")?;
            }
        }
        for problem in &self.problems {
            writeln!(text, "problem: {problem}")?;
        }
        f.write_str(&text)
    }
}

#[cfg(test)]
mod tests;
