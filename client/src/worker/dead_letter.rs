//! Creates the dead-letter topic and publishes failed events to it, with headers that describe the
//! failure.

use highwater_wire::batch::{LARGE_RECORD_BYTES_MAX, RECORD_BYTES_MAX};
use highwater_wire::dead_letter;

use crate::client::Client;
use crate::error::{AdminError, Refusal, SendError, reason};
use crate::producer::Producer;
use crate::record::{Event, Header, Record};
use crate::types::NewTopic;

/// The header with the reason why an event was dead-lettered.
pub const DEAD_LETTER_REASON: &str = dead_letter::REASON;
/// The header with the number of attempts.
pub const DEAD_LETTER_ATTEMPTS: &str = dead_letter::ATTEMPTS;
/// The header with the consumer group that gave up on the event.
pub const DEAD_LETTER_GROUP: &str = dead_letter::GROUP;
/// The header with the event's original topic.
pub const DEAD_LETTER_TOPIC: &str = dead_letter::TOPIC;
/// The header with the event's original partition.
pub const DEAD_LETTER_PARTITION: &str = dead_letter::PARTITION;
/// The header with the event's original offset.
pub const DEAD_LETTER_OFFSET: &str = dead_letter::OFFSET;
/// The header with the event's original timestamp, in milliseconds since the Unix epoch. If a letter
/// has it, its own timestamp is the time of the failure.
pub const DEAD_LETTER_TIMESTAMP: &str = dead_letter::TIMESTAMP;

/// The length at which the reason header is truncated.
const REASON_BYTES_MAX: usize = 4 << 10;

/// The topic setting that limits the size of a record.
const SIZE_LIMIT: &str = "max.message.bytes";
/// The setting that declares a dead-letter topic.
const RECEIVES_LETTERS: &str = "errors.deadletterqueue.group.enable";

/// The header sets to try, in order, until the record fits. The last is empty, which leaves the
/// record no larger than in its original topic.
const HEADERS: [&[&str]; 5] = [
    &[
        DEAD_LETTER_REASON,
        DEAD_LETTER_ATTEMPTS,
        DEAD_LETTER_GROUP,
        dead_letter::WRITER,
        DEAD_LETTER_TOPIC,
        DEAD_LETTER_PARTITION,
        DEAD_LETTER_OFFSET,
        DEAD_LETTER_TIMESTAMP,
    ],
    &[
        DEAD_LETTER_REASON,
        DEAD_LETTER_ATTEMPTS,
        DEAD_LETTER_GROUP,
        dead_letter::WRITER,
        DEAD_LETTER_TOPIC,
        DEAD_LETTER_PARTITION,
        DEAD_LETTER_OFFSET,
    ],
    &[
        DEAD_LETTER_ATTEMPTS,
        DEAD_LETTER_GROUP,
        dead_letter::WRITER,
        DEAD_LETTER_TOPIC,
        DEAD_LETTER_PARTITION,
        DEAD_LETTER_OFFSET,
    ],
    &[DEAD_LETTER_TOPIC, DEAD_LETTER_PARTITION, DEAD_LETTER_OFFSET],
    &[],
];

/// Creates the topic if it does not exist, and makes the brokers keep its waiting letters.
pub(super) async fn ensure_topic(client: &Client, topic: &str) -> Result<(), AdminError> {
    let admin = client.admin();
    // The brokers recognise only the default name by themselves.
    let declaration = (!dead_letter::is_dead_letter_topic(topic))
        .then(|| (RECEIVES_LETTERS.to_owned(), "true".to_owned()));
    match admin.get_topic(topic).await {
        Ok(_) if declaration.is_none() => return Ok(()),
        Ok(_) => {
            if let Err(error) = admin.update_topic(topic, declaration, []).await {
                tracing::warn!(topic, %error, "waiting dead letters expire unless the topic has {RECEIVES_LETTERS}=true");
            }
            return Ok(());
        }
        Err(error) if error.reason() == reason::UNKNOWN_TOPIC => {}
        Err(error) => return Err(error),
    }
    let new = NewTopic {
        config: declaration.into_iter().collect(),
        ..NewTopic::new(topic).partitions(1)
    };
    match admin.create_topic(new).await {
        // Another worker of the group may have just created it.
        Err(error) if error.reason() != reason::TOPIC_EXISTS => Err(error),
        _ => Ok(()),
    }
}

/// Raises the topic's size limit to the ceiling if it is the default; any other value is an
/// operator's choice. Returns whether the topic now accepts a record of `bytes`.
async fn make_room(client: &Client, topic: &str, bytes: usize) -> Result<bool, AdminError> {
    let admin = client.admin();
    let config = admin.get_topic(topic).await?.config;
    let bytes_max = config.get(SIZE_LIMIT).and_then(|value| value.parse().ok());
    let bytes_max = bytes_max.unwrap_or(RECORD_BYTES_MAX);
    if bytes <= bytes_max || bytes_max != RECORD_BYTES_MAX {
        return Ok(bytes <= bytes_max);
    }
    let raised = (SIZE_LIMIT.to_owned(), LARGE_RECORD_BYTES_MAX.to_string());
    admin.update_topic(topic, [raised], []).await?;
    Ok(bytes <= LARGE_RECORD_BYTES_MAX)
}

/// Returns whether an event is a dead letter of another group that was republished to its original
/// topic. This group has already handled the original.
pub(super) fn is_for_another_group(event: &Event, group: &str) -> bool {
    event.header_str(DEAD_LETTER_TOPIC) == Some(&*event.topic)
        && event.header_str(DEAD_LETTER_GROUP).is_some_and(|other| other != group)
}

/// The error of publishing a dead letter.
pub(super) enum DeadLetterError {
    /// A retry may succeed.
    Retriable(String),
    /// A retry would fail again.
    Permanent(SendError),
}

/// Publishes an event with the dead-letter headers and the current time, and waits until it is
/// durable.
pub(super) async fn send_to_dead_letter(
    client: &Client,
    producer: &Producer,
    group: &str,
    event: &Event,
    why: &str,
    attempts: u32,
) -> Result<(), DeadLetterError> {
    let mut end = why.len().min(REASON_BYTES_MAX);
    while !why.is_char_boundary(end) {
        end -= 1;
    }
    let details = [
        (DEAD_LETTER_REASON, why[..end].to_owned()),
        (DEAD_LETTER_ATTEMPTS, attempts.to_string()),
        (DEAD_LETTER_GROUP, group.to_owned()),
        (dead_letter::WRITER, dead_letter::BY_GROUP.to_owned()),
        (DEAD_LETTER_TOPIC, event.topic.to_string()),
        (DEAD_LETTER_PARTITION, event.partition.to_string()),
        (DEAD_LETTER_OFFSET, event.offset.to_string()),
        (DEAD_LETTER_TIMESTAMP, event.timestamp_ms.to_string()),
    ];
    let mut outcome = Ok(());
    for names in HEADERS {
        let has_failure_time = names.contains(&DEAD_LETTER_TIMESTAMP);
        let mut headers = event.headers.clone();
        // Replace the headers of an earlier dead-lettering.
        headers.retain(|header| !header.key.starts_with(dead_letter::PREFIX));
        let details = details.iter().filter(|(name, _)| names.contains(name));
        headers.extend(details.map(|(name, value)| Header::new(*name, value.clone())));
        let record = Record {
            key: event.key.clone(),
            value: event.value.clone(),
            headers,
            timestamp_ms: (!has_failure_time).then_some(event.timestamp_ms),
            partition: None,
        };
        outcome =
            async { producer.send_without_trace_headers(record).await?.await.map(drop) }.await;
        match &outcome {
            Err(error) if is_too_large(error) => {}
            _ => break,
        }
    }
    let Err(error) = outcome else { return Ok(()) };
    if error.refusal().is_some_and(Refusal::is_topic_gone) {
        // The topic was deleted, probably to empty it. Make sure that it exists for the next
        // attempt.
        let created = ensure_topic(client, producer.topic()).await;

        let why = created.err().map_or_else(|| error.to_string(), |error| error.to_string());
        return Err(DeadLetterError::Retriable(why));
    }
    let is_retriable = match error {
        SendError::TooLarge { bytes, .. } => {
            make_room(client, producer.topic(), bytes).await.unwrap_or_else(|error| {
                let topic = producer.topic();
                tracing::warn!(topic, %error, "cannot raise the dead-letter topic's {SIZE_LIMIT}");
                error.is_retriable()
            })
        }
        _ => error.is_retriable(),
    };
    match is_retriable {
        true => Err(DeadLetterError::Retriable(error.to_string())),
        false => Err(DeadLetterError::Permanent(error)),
    }
}

fn is_too_large(error: &SendError) -> bool {
    matches!(error, SendError::InvalidRecord { .. }) || error.reason() == reason::TOO_LARGE
}
