//! The rules of conditional publishing that clients and brokers share.

use crate::partitioner::partition_for_key;

/// The maximum size of a fence's name or an idempotency key, in bytes.
pub const NAME_BYTES_MAX: usize = 255;

/// Checks the size of a fence's name or an idempotency key.
///
/// # Errors
/// A description of the problem, to follow the name of the field.
pub fn check_name(name: &str) -> Result<(), String> {
    match name.len() {
        1..=NAME_BYTES_MAX => Ok(()),
        bytes => Err(format!("must have 1 to {NAME_BYTES_MAX} bytes, not {bytes}")),
    }
}

/// Two of the partitions that the records of one batch belong to.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct SeveralPartitions(pub u32, pub u32);

/// Returns the one partition for records that must stay together, given each record's requested
/// partition and key. If no record has either, the idempotency key selects it. `None` means that
/// nothing selects one of the topic's several partitions.
///
/// # Errors
/// If the records belong to different partitions.
pub fn common_partition<'a>(
    records: impl IntoIterator<Item = (Option<u32>, Option<&'a [u8]>)>,
    idempotency_key: Option<&str>,
    partitions: u32,
) -> Result<Option<u32>, SeveralPartitions> {
    let by_key = |key: &[u8]| partition_for_key(key, partitions.max(1));
    let mut selected =
        records.into_iter().filter_map(|(requested, key)| requested.or_else(|| key.map(by_key)));
    let Some(first) = selected.next() else {
        let only = (partitions == 1).then_some(0);
        return Ok(idempotency_key.map(|key| by_key(key.as_bytes())).or(only));
    };
    match selected.find(|other| *other != first) {
        Some(other) => Err(SeveralPartitions(first, other)),
        None => Ok(Some(first)),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn records_without_a_key_follow_the_others_and_then_the_idempotency_key() {
        let (keyless, keyed) = ((None, None), (None, Some(&b"abc"[..])));
        let by_key = partition_for_key(b"abc", 1000);
        assert_eq!(common_partition([keyless, keyed], Some("other"), 1000), Ok(Some(by_key)));
        assert_eq!(common_partition([keyless], Some("abc"), 1000), Ok(Some(by_key)));
        assert_eq!(common_partition([keyless], None, 1000), Ok(None));
        assert_eq!(common_partition([keyless], None, 1), Ok(Some(0)));
        let requested = (Some(by_key + 1), keyed.1);
        let several = Err(SeveralPartitions(by_key, by_key + 1));
        assert_eq!(common_partition([keyed, keyless, requested], None, 1000), several);
    }
}
