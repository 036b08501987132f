//! Divides a batch for a peer among its streams, and into parts that fit into gRPC messages.

use highwater_wire::internal;

use crate::rpc::INTERNAL_MESSAGE_BYTES_MAX;

/// The approximate size of the parts that a batch is split into. A Raft message is never split.
const MESSAGE_BYTES_TARGET: u64 = 4 << 20;

// A full part plus one maximum-size entry must fit into a gRPC message, with room for overhead.
const _: () = assert!(
    MESSAGE_BYTES_TARGET + highwater_wire::batch::LARGE_BATCH_BYTES_MAX as u64 + (1 << 20)
        <= INTERNAL_MESSAGE_BYTES_MAX as u64
);

/// Estimates the encoded size of a Raft message.
fn message_bytes(message: &internal::GroupMessage) -> u64 {
    let inner = message.message.as_ref();
    let entries: usize = inner.map_or(0, |message| {
        let snapshot = message.snapshot.as_ref().map_or(0, |snapshot| snapshot.data.len());
        let entries =
            message.entries.iter().map(|entry| entry.data.len() + entry.context.len() + 32);
        entries.sum::<usize>() + message.context.len() + snapshot
    });
    64 + entries as u64
}

pub(super) fn batch_bytes(batch: &internal::PeerBatch) -> u64 {
    let small =
        batch.appended.len() + batch.leaders.len() + batch.quiesces.len() + batch.fences.len();
    let small = small as u64 * 32;
    batch.messages.iter().map(message_bytes).sum::<u64>() + small
}

/// Splits a batch, in order, so that each part fits into one gRPC message.
pub(super) fn split(mut batch: internal::PeerBatch) -> Vec<internal::PeerBatch> {
    if batch_bytes(&batch) <= MESSAGE_BYTES_TARGET {
        return vec![batch];
    }
    let messages = std::mem::take(&mut batch.messages);
    let mut parts = vec![batch];
    let mut bytes = 0;
    for message in messages {
        let size = message_bytes(&message);
        if bytes > 0 && bytes + size > MESSAGE_BYTES_TARGET {
            parts.push(internal::PeerBatch::default());
            bytes = 0;
        }
        bytes += size;
        if let Some(part) = parts.last_mut() {
            part.messages.push(message);
        }
    }
    parts
}

/// Divides a batch by the streams of its Raft groups, and returns each part with the number of its
/// stream. Whatever describes the node uses the first stream.
pub(super) fn by_stream(
    mut batch: internal::PeerBatch,
    stream_of: impl Fn(u64) -> usize,
) -> impl Iterator<Item = (usize, internal::PeerBatch)> {
    let may_delay_sync = batch.may_delay_sync;
    let empty = move || internal::PeerBatch { may_delay_sync, ..Default::default() };
    let mut has_parts = false;
    std::iter::from_fn(move || {
        let is_first = !std::mem::replace(&mut has_parts, true);
        let groups = batch.messages.iter().map(|it| it.group_id);
        let groups = groups.chain(batch.appended.iter().map(|it| it.group_id));
        let groups = groups.chain(batch.quiesces.iter().map(|it| it.group_id));
        let Some(stream) = groups.map(&stream_of).find(|stream| *stream != 0) else {
            let has_rest = is_first || batch != empty();
            return has_rest.then(|| (0, std::mem::replace(&mut batch, empty())));
        };
        let part = internal::PeerBatch {
            messages: take_matching(&mut batch.messages, |it| stream_of(it.group_id) == stream),
            appended: take_matching(&mut batch.appended, |it| stream_of(it.group_id) == stream),
            quiesces: take_matching(&mut batch.quiesces, |it| stream_of(it.group_id) == stream),
            ..empty()
        };
        Some((stream, part))
    })
}

/// Takes the matching items, in order. In a worker's batch all of them match, so nothing is copied.
fn take_matching<T>(items: &mut Vec<T>, matches: impl Fn(&T) -> bool) -> Vec<T> {
    let others = items.extract_if(.., |item| !matches(item)).collect();
    std::mem::replace(items, others)
}

#[cfg(test)]
pub(super) mod tests {
    use super::*;

    pub(crate) fn message(group_id: u64, bytes: usize) -> internal::GroupMessage {
        let entry = internal::RaftEntry { data: vec![0; bytes].into(), ..Default::default() };
        let raft = internal::RaftMessage { entries: vec![entry], ..Default::default() };
        internal::GroupMessage { group_id, message: Some(raft), wants_appended: false }
    }

    pub(crate) fn batch(messages: Vec<internal::GroupMessage>) -> internal::PeerBatch {
        internal::PeerBatch { messages, ..Default::default() }
    }

    #[test]
    fn large_batch_is_split_between_messages_in_order() {
        let mut whole = batch((0..10).map(|group| message(group, 1 << 20)).collect());
        whole.leaders.push(internal::LeaderStatus { group_id: 1, term: 2 });
        let parts = split(whole.clone());
        assert!(parts.len() > 1);
        assert!(parts.iter().all(|part| batch_bytes(part) <= MESSAGE_BYTES_TARGET + 32));
        let messages: Vec<_> = parts.iter().flat_map(|part| part.messages.clone()).collect();
        assert_eq!(messages, whole.messages);
        assert_eq!(parts[0].leaders, whole.leaders);
    }

    #[test]
    fn single_large_message_is_not_split() {
        let whole = batch(vec![message(1, 5 << 20)]);
        assert_eq!(split(whole.clone()), vec![whole]);
    }

    fn one_of_four(group: u64) -> usize {
        usize::try_from(group % 4).unwrap()
    }

    #[test]
    fn each_group_keeps_its_order_on_one_stream() {
        let quiesces = vec![internal::Quiesce { group_id: 5, ..Default::default() }];
        let appended = vec![internal::AppendedAck { group_id: 2, ..Default::default() }];
        let whole = internal::PeerBatch {
            beat: 9,
            quiesces: quiesces.clone(),
            appended: appended.clone(),
            ..batch(vec![message(5, 1), message(4, 2), message(1, 3), message(5, 4)])
        };
        let first = batch(vec![message(5, 1), message(1, 3), message(5, 4)]);
        let expected = [
            (1, internal::PeerBatch { quiesces, ..first }),
            (2, internal::PeerBatch { appended, ..Default::default() }),
            (0, internal::PeerBatch { beat: 9, ..batch(vec![message(4, 2)]) }),
        ];
        assert_eq!(Vec::from_iter(by_stream(whole.clone(), one_of_four)), expected);
        assert_eq!(Vec::from_iter(by_stream(whole.clone(), |_| 0)), [(0, whole)]);
    }

    #[test]
    fn batch_of_one_worker_uses_only_its_stream() {
        let whole = internal::PeerBatch {
            may_delay_sync: true,
            ..batch(vec![message(3, 1), message(7, 1)])
        };
        assert_eq!(Vec::from_iter(by_stream(whole.clone(), one_of_four)), [(3, whole)]);
    }

    #[test]
    fn empty_batch_is_sent_as_a_sign_of_life() {
        assert_eq!(
            Vec::from_iter(by_stream(batch(Vec::new()), one_of_four)),
            [(0, batch(Vec::new()))]
        );
    }
}
