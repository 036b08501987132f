//! The filters of the simulated queues, and the stand-in for the task that surveys their backlogs.

use highwater_filter::DeliveryFilter;
use highwater_wire::batch::RecordView;

use super::{Bug, Context};
use crate::cluster::KeptRanges;
use crate::queues::machine::testing::survey;
use crate::queues::machine::{Exclusion, Queue, SurveyRequest};

/// The header that filters compare, and its values.
pub(super) const KIND: &str = "kind";
pub(super) const KINDS: [&[u8]; 3] = [b"a", b"b", b"c"];
/// The filters between which an operator switches. All of them accept the first kind.
pub(super) const FILTERS: [&str; 3] = ["header.kind=a", "header.kind!=c", ""];

/// Returns whether an event is a message of a queue with these filters.
pub(super) fn accepts(
    filter: Option<&DeliveryFilter>,
    kept: &KeptRanges,
    record: &RecordView,
) -> bool {
    kept.is_message(filter, record.offset.cast_unsigned(), |filter| {
        let headers = record.headers.iter().map(|(name, value)| (&name[..], value.as_deref()));
        filter.matches(record.key.as_deref(), headers)
    })
}

/// Serves a request that the queue made earlier, possibly under another filter.
pub(super) fn serve(
    context: &Context,
    queue: &mut Queue,
    request: &SurveyRequest,
    takeover_offset: u64,
    read: impl Fn(u64) -> Option<RecordView>,
) {
    let kept = match context.bug {
        Some(Bug::KeptFiltersIgnored) => KeptRanges::default(),
        _ => request.kept.clone(),
    };
    // The machine's own assertion would detect a bug at these offsets before the oracle does.
    let is_asserted = |offset: u64| request.kept.unfiltered().any(|it| it.contains(&offset));
    survey(queue, request, |offset| match context.bug {
        _ if is_asserted(offset) => context.is_compacted(offset).then_some(Exclusion::Compacted),
        Some(Bug::BacklogNotFiltered) if offset < takeover_offset => None,
        Some(Bug::BacklogPassedOver) if offset < takeover_offset => Some(Exclusion::Filtered),
        _ if context.is_compacted(offset) => Some(Exclusion::Compacted),
        _ => (!accepts(request.filter.as_ref(), &kept, &read(offset)?))
            .then_some(Exclusion::Filtered),
    });
}
