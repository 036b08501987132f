//! Quotas in Kafka's protocol: `throttle_time_ms` (KIP-219), and how long a request may be delayed.
//!
//! The service enforces the quotas, so the field is advisory and clients may ignore it.

use std::time::Duration;

use bytes::{Bytes, BytesMut};

use super::apis::{API_VERSIONS, APIS, Api, PRODUCE};
use super::wire::ProtocolError;
use crate::service::Throttle;

/// The cap on the reported time. The Java client pauses for that long, so a larger value would
/// delay the effect of a quota change.
const REPORTED_MAX: Duration = Duration::from_secs(1);
/// The longest delay of a request that keeps a group membership alive.
const MEMBERSHIP_WAIT_MAX: Duration = Duration::from_secs(2);
/// The default request timeout of most clients. A delayed Produce is abandoned `TIMEOUT_MARGIN`
/// before its timeout.
const REQUEST_TIMEOUT: Duration = Duration::from_secs(30);
const TIMEOUT_MARGIN: Duration = Duration::from_secs(5);

const FETCH: i16 = 1;
const LIST_OFFSETS: i16 = 2;
const METADATA: i16 = 3;
const OFFSET_COMMIT: i16 = 8;
const OFFSET_FETCH: i16 = 9;
const FIND_COORDINATOR: i16 = 10;
const JOIN_GROUP: i16 = 11;
const HEARTBEAT: i16 = 12;
const LEAVE_GROUP: i16 = 13;
const SYNC_GROUP: i16 = 14;
const DESCRIBE_GROUPS: i16 = 15;
const LIST_GROUPS: i16 = 16;
const CREATE_TOPICS: i16 = 19;
const DELETE_TOPICS: i16 = 20;
const WRITE_TXN_MARKERS: i16 = 27;
const OFFSET_DELETE: i16 = 47;
const DESCRIBE_QUORUM: i16 = 55;
const CONSUMER_GROUP_HEARTBEAT: i16 = 68;
const SHARE_GROUP_HEARTBEAT: i16 = 76;

/// The position of `throttle_time_ms` in a flexible ApiVersions response, where the features follow
/// it: after the frame length, the correlation ID, the error code, and the list of APIs.
const API_VERSIONS_POSITION: usize = {
    assert!(APIS.len() < 127, "the length of the list takes one byte");
    4 + 4 + 2 + 1 + 7 * APIS.len()
};

pub(super) const ACCESS_CHANGED: ProtocolError = ProtocolError(
    "the client's credentials or permissions changed while a quota delayed its request",
);
pub(super) const PRODUCE_EXPIRED: ProtocolError =
    ProtocolError("a Produce request waited for publish_bytes_per_s until its timeout");

/// The value of `throttle_time_ms`; positive if the request was throttled at all.
pub(super) fn throttle_time_ms(throttle: Throttle) -> i32 {
    let millis = i32::try_from(throttle.remaining.min(REPORTED_MAX).as_millis());
    millis.unwrap_or(i32::MAX).max(throttle.is_throttled().into())
}

/// Returns how long `requests_per_s` may delay a request; `None` means no limit.
pub(super) fn request_wait_max(api: &Api) -> Option<Duration> {
    let membership = [
        FIND_COORDINATOR,
        JOIN_GROUP,
        HEARTBEAT,
        LEAVE_GROUP,
        SYNC_GROUP,
        CONSUMER_GROUP_HEARTBEAT,
        SHARE_GROUP_HEARTBEAT,
    ];
    membership.contains(&api.key).then_some(MEMBERSHIP_WAIT_MAX)
}

/// Returns how long a Produce request may wait before its connection is closed. By then the client
/// is about to retry, so writing the batch could duplicate it. An error response is no alternative,
/// because later requests would overtake the failed one. With `acks=0` there is no limit, because
/// the client never retries.
pub(super) fn produce_wait_max(acks: i16, timeout_ms: i32) -> Option<Duration> {
    let timeout = Duration::from_millis(u64::try_from(timeout_ms).unwrap_or(0));
    (acks != 0).then(|| timeout.max(REQUEST_TIMEOUT) - TIMEOUT_MARGIN)
}

/// Raises `throttle_time_ms` in a finished response, if its version has the field.
pub(super) fn report(api: &Api, version: i16, frame: &mut [Bytes], throttle: Throttle) {
    let tags_bytes = usize::from(api.is_flexible(version));
    // The length, the correlation ID, and the header's tagged fields.
    let header_bytes = 8 + tags_bytes;
    let frame_bytes: usize = frame.iter().map(Bytes::len).sum();
    let position = match api.key {
        _ if !api.supports(version) || version < first_version_with_field(api.key) => return,
        WRITE_TXN_MARKERS | DESCRIBE_QUORUM => return,
        API_VERSIONS if api.is_flexible(version) => API_VERSIONS_POSITION,
        PRODUCE | API_VERSIONS => frame_bytes - tags_bytes - 4,
        OFFSET_DELETE => header_bytes + 2,
        _ => header_bytes,
    };
    let mut start = 0;
    for part in frame {
        if let Some(at) = position.checked_sub(start)
            && let Some(field) = part.get(at..).and_then(<[u8]>::first_chunk)
        {
            let millis = i32::from_be_bytes(*field).max(throttle_time_ms(throttle));
            let mut bytes = BytesMut::from(std::mem::take(part));
            bytes[at..at + 4].copy_from_slice(&millis.to_be_bytes());
            *part = bytes.freeze();
            return;
        }
        start += part.len();
    }
}

/// Returns the first version with `throttle_time_ms`. Unlisted APIs have it in all supported
/// versions.
fn first_version_with_field(key: i16) -> i16 {
    match key {
        PRODUCE | FETCH | FIND_COORDINATOR | HEARTBEAT | LEAVE_GROUP | SYNC_GROUP
        | DESCRIBE_GROUPS | LIST_GROUPS | API_VERSIONS | DELETE_TOPICS => 1,
        LIST_OFFSETS | JOIN_GROUP | CREATE_TOPICS => 2,
        METADATA | OFFSET_COMMIT | OFFSET_FETCH => 3,
        _ => 0,
    }
}
