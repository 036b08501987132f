//! Kafka's embedded consumer protocol: the subscriptions and assignments that classic members
//! exchange.
//!
//! The broker decodes these to describe groups, to hide topics that a caller may not see, and to
//! assign partitions in a [`managed`](super::managed) group. Undecodable bytes yield no topics.

use bytes::{Buf, BufMut, Bytes, BytesMut};
use litemap::LiteMap;

use super::super::engine::TopicPartition;
use super::super::options::NAME_BYTES_MAX;

/// The protocol type of consumers.
pub const CONSUMER: &str = "consumer";

/// Maximum number of partitions decoded for one member. Each holds a copy of its topic's name.
const PARTITIONS_MAX: usize = 1 << 16;

/// Returns a subscription's topics; empty if it cannot be decoded.
pub(crate) fn subscribed_topics(subscription: &Bytes) -> Vec<String> {
    decode_topics(subscription).unwrap_or_default()
}

/// Returns a subscription's topics; `None` if it cannot be decoded.
pub(super) fn decode_topics(subscription: &Bytes) -> Option<Vec<String>> {
    let mut rest = subscription.clone();
    read_version(&mut rest).and_then(|()| read_array(&mut rest, read_string))
}

/// Returns a subscription's topics, and those of the partitions that it reports as owned.
pub fn topics_mentioned(subscription: &Bytes) -> Vec<String> {
    let owned = decode_owned(subscription).into_iter().flatten().map(|(topic, _)| topic);
    subscribed_topics(subscription).into_iter().chain(owned).collect()
}

/// Returns the partitions that a subscription reports as owned.
pub(crate) fn owned_partitions(subscription: &Bytes) -> Vec<TopicPartition> {
    flatten(decode_owned(subscription))
}

fn decode_owned(subscription: &Bytes) -> Option<Vec<(String, Vec<u32>)>> {
    let mut rest = subscription.clone();
    read_version(&mut rest)?;
    read_array(&mut rest, read_string)?;
    // Version 0 ends after the user data.
    skip_user_data(&mut rest)?;
    read_array(&mut rest, read_topic_partitions)
}

/// Re-encodes a subscription with only the topics that `keep` accepts and no other fields.
pub fn filter_subscription(encoded: &Bytes, mut keep: impl FnMut(&str) -> bool) -> Bytes {
    let Some(mut topics) = decode_topics(encoded) else { return Bytes::new() };
    topics.retain(|topic| keep(topic));
    encode_subscription(topics.iter())
}

/// Re-encodes an assignment with only the topics that `keep` accepts and no user data.
pub fn filter_assignment(encoded: &Bytes, mut keep: impl FnMut(&str) -> bool) -> Bytes {
    if encoded.is_empty() {
        // A member has no assignment during a rebalance.
        return Bytes::new();
    }
    encode_assignment(assigned_partitions(encoded).iter().filter(|(topic, _)| keep(topic)))
}

/// Decodes the partitions of an assignment.
pub fn assigned_partitions(assignment: &Bytes) -> Vec<TopicPartition> {
    flatten(read_assigned(&mut assignment.clone()))
}

/// Whether an assignment carries data from the leader's assignor.
pub(super) fn has_user_data(assignment: &Bytes) -> bool {
    let mut rest = assignment.clone();
    read_assigned(&mut rest).is_some() && rest.try_get_i32().is_ok_and(|length| length > 0)
}

fn read_assigned(rest: &mut Bytes) -> Option<Vec<(String, Vec<u32>)>> {
    read_version(rest)?;
    read_array(rest, read_topic_partitions)
}

fn flatten(topics: Option<Vec<(String, Vec<u32>)>>) -> Vec<TopicPartition> {
    let expand = |(topic, partitions): (String, Vec<u32>)| {
        partitions.into_iter().map(move |partition| (topic.clone(), partition))
    };
    let valid = topics.into_iter().flatten().filter(|(topic, _)| topic.len() <= NAME_BYTES_MAX);
    valid.flat_map(expand).take(PARTITIONS_MAX).collect()
}

/// Encodes a subscription.
pub fn encode_subscription<'a>(topics: impl ExactSizeIterator<Item = &'a String>) -> Bytes {
    let mut out = BytesMut::new();
    out.put_i16(0);
    put_count(&mut out, topics.len());
    topics.for_each(|topic| put_string(&mut out, topic));
    out.put_i32(-1);
    out.freeze()
}

/// Encodes an assignment.
pub fn encode_assignment<'a>(assigned: impl Iterator<Item = &'a TopicPartition>) -> Bytes {
    let mut by_topic: LiteMap<&str, Vec<u32>> = LiteMap::new();
    for (topic, partition) in assigned {
        by_topic.entry(topic).or_default().push(*partition);
    }
    let mut out = BytesMut::new();
    out.put_i16(0);
    put_count(&mut out, by_topic.len());
    for (topic, partitions) in by_topic {
        put_string(&mut out, topic);
        put_count(&mut out, partitions.len());
        partitions.into_iter().for_each(|partition| out.put_u32(partition));
    }
    out.put_i32(-1);
    out.freeze()
}

/// Reads the version field. Any version is accepted, because later ones only append fields.
fn read_version(rest: &mut Bytes) -> Option<()> {
    (rest.try_get_i16().ok()? >= 0).then_some(())
}

fn read_topic_partitions(rest: &mut Bytes) -> Option<(String, Vec<u32>)> {
    Some((
        read_string(rest)?,
        read_array(rest, |rest| u32::try_from(rest.try_get_i32().ok()?).ok())?,
    ))
}

fn skip_user_data(rest: &mut Bytes) -> Option<()> {
    // A negative length means null.
    let length = usize::try_from(rest.try_get_i32().ok()?).unwrap_or(0);
    (length <= rest.len()).then(|| rest.advance(length))
}

fn read_string(rest: &mut Bytes) -> Option<String> {
    let length = usize::try_from(rest.try_get_i16().ok()?).ok()?;
    let bytes = (length <= rest.len()).then(|| rest.split_to(length))?;
    String::from_utf8(bytes.into()).ok()
}

/// Decodes an array without preallocating, because its length is untrusted.
fn read_array<T>(rest: &mut Bytes, item: impl Fn(&mut Bytes) -> Option<T>) -> Option<Vec<T>> {
    let count = rest.try_get_i32().ok()?;
    let mut items = Vec::new();
    for _ in 0..count {
        items.push(item(rest)?);
    }
    Some(items)
}

fn put_string(out: &mut BytesMut, text: &str) {
    // Topic names are far shorter than `i16::MAX`.
    out.put_i16(i16::try_from(text.len()).unwrap_or(i16::MAX));
    out.put_slice(text.as_bytes());
}

fn put_count(out: &mut BytesMut, count: usize) {
    out.put_i32(i32::try_from(count).unwrap_or(i32::MAX));
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn subscriptions_and_assignments_round_trip() {
        let topics = ["orders".to_owned(), "payments".to_owned()];
        assert_eq!(subscribed_topics(&encode_subscription(topics.iter())), topics);
        let assigned =
            [("orders".to_owned(), 0), ("orders".to_owned(), 2), ("payments".to_owned(), 1)];
        assert_eq!(assigned_partitions(&encode_assignment(assigned.iter())), assigned);
        assert_eq!(assigned_partitions(&encode_assignment([].iter())), []);
    }

    #[test]
    fn filtering_drops_other_topics_user_data_and_owned_partitions() {
        // Version 1: topics a and b, user data "c", and partition 7 of the topic d as owned.
        let encoded = Bytes::from_static(
            b"\0\x01\0\0\0\x02\0\x01a\0\x01b\0\0\0\x01c\0\0\0\x01\0\x01d\0\0\0\x01\0\0\0\x07",
        );
        assert_eq!(topics_mentioned(&encoded), ["a", "b", "d"]);
        let filtered = filter_subscription(&encoded, |topic| topic == "b");
        assert_eq!(filtered, encode_subscription(["b".to_owned()].iter()));
        assert_eq!(topics_mentioned(&filtered), ["b"]);

        let assigned = [("a".to_owned(), 0), ("b".to_owned(), 1)];
        let filtered = filter_assignment(&encode_assignment(assigned.iter()), |topic| topic == "b");
        assert_eq!(assigned_partitions(&filtered), assigned[1..]);
    }

    #[test]
    fn decoded_size_of_an_assignment_is_bounded() {
        let mut partitions: Vec<TopicPartition> = (0..100_000).map(|n| ("b".into(), n)).collect();
        partitions.push(("a".repeat(NAME_BYTES_MAX + 1), 0));
        let decoded = assigned_partitions(&encode_assignment(partitions.iter()));
        assert_eq!(decoded, partitions[..PARTITIONS_MAX]);
    }

    #[test]
    fn undecodable_bytes_yield_no_topics() {
        for bytes in [&b""[..], b"\0", b"\0\0\x7f\xff\xff\xff", b"\0\0\0\0\0\x01\x7f\xffx"] {
            let bytes = Bytes::from_static(bytes);
            assert!(subscribed_topics(&bytes).is_empty() && assigned_partitions(&bytes).is_empty());
        }
    }
}
