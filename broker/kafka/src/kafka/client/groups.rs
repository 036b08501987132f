//! Reads a source's groups and their offsets.

use std::collections::{BTreeMap, BTreeSet, HashMap};
use std::sync::atomic::{AtomicUsize, Ordering};

use futures::future::try_join_all;

use super::brokers::Brokers;
use super::responses::{self, Offsets};
use super::topics::{self, item};
use super::{failures, requests};
use crate::kafka::errors;
use crate::kafka::group_admin::QUEUE_STATE;
use crate::mirrors::source::{GroupOffset, SourceGroup, SourceResult};

/// The groups in one request.
const REQUEST_GROUPS_MAX: usize = 100;
/// The memory for all groups, or for all their offsets: about 700,000.
const RESULT_BYTES_MAX: usize = 64 << 20;

const READ_OFFSETS: &str = "read the group's offsets";

type GroupResult = SourceResult<Vec<GroupOffset>>;

#[derive(Clone, Copy)]
pub(super) enum OffsetKind<'a> {
    Committed {
        require_stable: bool,
    },
    /// Committed offsets. Pending ones are an error in these topics, and omitted in others.
    StableIn(&'a BTreeSet<String>),
    Share,
}

/// Limits a result that is collected from many responses.
#[derive(Default)]
struct ResultSize(AtomicUsize);

impl ResultSize {
    fn add(&self, bytes: usize) -> SourceResult<()> {
        if self.0.fetch_add(bytes, Ordering::Relaxed) + bytes <= RESULT_BYTES_MAX {
            return Ok(());
        }
        let why = format!("its groups and offsets exceed {} MiB", RESULT_BYTES_MAX >> 20);
        Err(failures::invalid("the source", why))
    }
}

pub(super) async fn list(brokers: &Brokers) -> SourceResult<BTreeMap<SourceGroup, bool>> {
    topics::metadata(brokers, Some(&[])).await?;
    let (addresses, size) = (brokers.addresses(), ResultSize::default());
    let calls: Vec<_> = addresses.iter().map(|it| list_at(brokers, it, &size)).collect();
    Ok(try_join_all(calls).await?.into_iter().flatten().collect())
}

/// Other brokers return nothing for this filter, or ignore it.
pub(super) async fn queues(brokers: &Brokers) -> SourceResult<Vec<String>> {
    let request = requests::list_groups(Some(QUEUE_STATE));
    let found = brokers.call_any(&request, responses::list_groups).await?;
    let listed = item("list queues", Some(found))?.into_iter();
    Ok(listed.filter_map(|[name, _, state]| (state == QUEUE_STATE).then_some(name)).collect())
}

async fn list_at(
    brokers: &Brokers,
    address: &str,
    size: &ResultSize,
) -> SourceResult<Vec<(SourceGroup, bool)>> {
    let found = brokers.call(address, &requests::list_groups(None), responses::list_groups).await?;
    let mut groups = Vec::new();
    for [name, protocol_type, state] in item("list groups", Some(found))? {
        size.add(size_of::<SourceGroup>() + name.len())?;
        let has_members = !matches!(state.as_str(), "" | "Empty" | "Dead");
        groups.push((SourceGroup { name, is_share_group: protocol_type == "share" }, has_members));
    }
    Ok(groups)
}

pub(super) async fn offsets(
    brokers: &Brokers,
    groups: &[String],
    kind: OffsetKind<'_>,
) -> SourceResult<Vec<GroupResult>> {
    let mut results: HashMap<String, GroupResult> = HashMap::new();
    let mut by_address: BTreeMap<String, Vec<String>> = BTreeMap::new();
    for chunk in groups.chunks(REQUEST_GROUPS_MAX) {
        let request = requests::find_coordinators(chunk);
        let found = brokers.call_any(&request, responses::coordinators).await?;
        let mut found: HashMap<_, _> = found.into_iter().collect();
        for group in chunk {
            match item(READ_OFFSETS, found.remove(group)) {
                Ok(address) => by_address.entry(address).or_default().push(group.clone()),
                Err(error) => _ = results.insert(group.clone(), Err(error)),
            }
        }
    }
    let size = ResultSize::default();
    let calls: Vec<_> = by_address
        .iter()
        .map(|(address, groups)| offsets_at(brokers, address, groups, kind, &size))
        .collect();
    results.extend(try_join_all(calls).await?.into_iter().flatten());
    let omitted = || Err(failures::omitted(READ_OFFSETS));
    Ok(groups.iter().map(|group| results.remove(group).unwrap_or_else(omitted)).collect())
}

async fn offsets_at(
    brokers: &Brokers,
    address: &str,
    groups: &[String],
    kind: OffsetKind<'_>,
    size: &ResultSize,
) -> SourceResult<Vec<(String, GroupResult)>> {
    let mut results = Vec::with_capacity(groups.len());
    for chunk in groups.chunks(REQUEST_GROUPS_MAX) {
        let found = match kind {
            OffsetKind::Committed { require_stable } => {
                let request = requests::offset_fetch(chunk, require_stable);
                brokers.call(address, &request, responses::offset_fetch).await?
            }
            OffsetKind::StableIn(_) => {
                let request = requests::offset_fetch(chunk, true);
                brokers.call(address, &request, responses::offset_fetch).await?
            }
            OffsetKind::Share => {
                let request = requests::share_offsets(chunk);
                brokers.call(address, &request, responses::share_offsets).await?
            }
        };
        let mut found: HashMap<_, _> = found.into_iter().collect();
        for group in chunk {
            let offsets = match found.remove(group) {
                // The group was deleted after it was listed.
                Some(Err(errors::GROUP_ID_NOT_FOUND)) => Ok(Vec::new()),
                found => item(READ_OFFSETS, found).and_then(|topics| flatten(topics, kind, size)),
            };
            results.push((group.clone(), offsets));
        }
    }
    Ok(results)
}

fn flatten(topics: Offsets, kind: OffsetKind<'_>, size: &ResultSize) -> GroupResult {
    let mut offsets = Vec::new();
    for (topic, partitions) in topics {
        let may_be_unstable =
            matches!(kind, OffsetKind::StableIn(stable) if !stable.contains(&topic));
        for (partition, result) in partitions {
            match result {
                Ok((Some(offset), metadata)) => {
                    size.add(size_of::<GroupOffset>() + topic.len() + metadata.len())?;
                    offsets.push(GroupOffset { topic: topic.clone(), partition, offset, metadata });
                }
                // A group may also have offsets in topics that cannot be mirrored.
                Ok((None, _))
                | Err(errors::UNKNOWN_TOPIC_OR_PARTITION | errors::TOPIC_AUTHORIZATION_FAILED) => {}
                Err(errors::UNSTABLE_OFFSET_COMMIT) if may_be_unstable => {}
                Err(code) => return Err(failures::from_code(READ_OFFSETS, code)),
            }
        }
    }
    Ok(offsets)
}
