//! What consumers say to one another within the classic protocol: which topics they want, and which partitions they get.
//!
//! Owns: reading that for people who ask about a group, and writing it for members of ours. Never: decides by it. Whoever writes it may be newer:
//! what cannot be read is nothing, and is passed on as it came.

use bytes::{Buf, BufMut, Bytes, BytesMut};
use litemap::LiteMap;

use super::super::engine::Place;

/// The protocol type of consumers.
pub(crate) const CONSUMER: &str = "consumer";

/// The topics that a subscription names.
pub(crate) fn topics_wanted(subscription: &Bytes) -> Vec<String> {
    topics_named(subscription).unwrap_or_default()
}

/// The same; `None` if it cannot be read.
pub(super) fn topics_named(subscription: &Bytes) -> Option<Vec<String>> {
    let mut rest = subscription.clone();
    read_version(&mut rest).and_then(|()| list(&mut rest, text))
}

/// The partitions that an assignment gives.
pub(crate) fn places_given(assignment: &Bytes) -> Vec<Place> {
    let mut rest = assignment.clone();
    let topic = |rest: &mut Bytes| {
        let name = text(rest)?;
        let partitions = list(rest, |rest| u32::try_from(rest.try_get_i32().ok()?).ok())?;
        Some(partitions.into_iter().map(move |partition| (name.clone(), partition)))
    };
    let topics = read_version(&mut rest).and_then(|()| list(&mut rest, topic));
    topics.into_iter().flatten().flatten().collect()
}

/// A subscription to these topics.
pub(crate) fn subscription<'a>(topics: impl ExactSizeIterator<Item = &'a String>) -> Bytes {
    let mut out = BytesMut::new();
    out.put_i16(0);
    put_count(&mut out, topics.len());
    topics.for_each(|topic| put_text(&mut out, topic));
    out.put_i32(-1);
    out.freeze()
}

/// An assignment of these partitions.
pub(crate) fn assignment<'a>(places: impl Iterator<Item = &'a Place>) -> Bytes {
    let mut by_topic: LiteMap<&str, Vec<u32>> = LiteMap::new();
    for (topic, partition) in places {
        by_topic.entry(topic).or_default().push(*partition);
    }
    let mut out = BytesMut::new();
    out.put_i16(0);
    put_count(&mut out, by_topic.len());
    for (topic, partitions) in by_topic {
        put_text(&mut out, topic);
        put_count(&mut out, partitions.len());
        partitions.into_iter().for_each(|partition| out.put_u32(partition));
    }
    out.put_i32(-1);
    out.freeze()
}

/// Later versions add to the end.
fn read_version(rest: &mut Bytes) -> Option<()> {
    (rest.try_get_i16().ok()? >= 0).then_some(())
}

fn text(rest: &mut Bytes) -> Option<String> {
    let length = usize::try_from(rest.try_get_i16().ok()?).ok()?;
    let bytes = (length <= rest.len()).then(|| rest.split_to(length))?;
    String::from_utf8(bytes.into()).ok()
}

/// Grows as items are found, not as counted.
fn list<T>(rest: &mut Bytes, item: impl Fn(&mut Bytes) -> Option<T>) -> Option<Vec<T>> {
    let count = rest.try_get_i32().ok()?;
    let mut items = Vec::new();
    for _ in 0..count {
        items.push(item(rest)?);
    }
    Some(items)
}

fn put_text(out: &mut BytesMut, text: &str) {
    // Names of topics are far shorter.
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
    fn what_is_written_is_read() {
        let topics = ["orders".to_owned(), "payments".to_owned()];
        assert_eq!(topics_wanted(&subscription(topics.iter())), topics);
        let places =
            [("orders".to_owned(), 0), ("orders".to_owned(), 2), ("payments".to_owned(), 1)];
        assert_eq!(places_given(&assignment(places.iter())), places);
        assert_eq!(places_given(&assignment([].iter())), []);
    }

    #[test]
    fn whatever_else_is_nothing() {
        for bytes in [&b""[..], b"\0", b"\0\0\x7f\xff\xff\xff", b"\0\0\0\0\0\x01\x7f\xffx"] {
            let bytes = Bytes::from_static(bytes);
            assert!(topics_wanted(&bytes).is_empty() && places_given(&bytes).is_empty());
        }
    }
}
