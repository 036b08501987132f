//! The text of receipts, and the validation of the settlements that return them.

use std::collections::{HashSet, VecDeque};
use std::time::Duration;

use base64::Engine;
use base64::engine::general_purpose::URL_SAFE_NO_PAD;
use bytes::{Buf, BufMut};
use highwater_wire::internal::SubscriberState;
use highwater_wire::pubsub::v1::{Outcome, Settlement};
use highwater_wire::queue::RECEIPTS_MAX;
use highwater_wire::v1::{QueueReceipt, SettleAction};

use crate::cluster::QueueId;
use crate::error::BrokerError;
use crate::service::error::invalid;
use crate::service::queues::{REASON_BYTES_MAX, check_max, check_settle_delay};

/// The queue's ID, and the partition, offset, delivery ID and generation. The ID keeps the receipt
/// of another subscription from depending on the 16-bit checksum in the delivery ID.
const RECEIPT_BYTES: usize = 8 + 4 + 8 + 8 + 8;
/// A longer reason is rejected. Up to this size, it is shortened as in every other protocol, so
/// that a stack trace does not end the stream.
const SENT_REASON_BYTES_MAX: usize = 64 << 10;

/// What to do with an event.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct Action {
    pub(super) kind: SettleAction,
    pub(super) reason: String,
    pub(super) delay_ms: Option<u64>,
    /// Set if the node acts in place of the client.
    pub(super) subscriber: SubscriberState,
}

impl Action {
    pub(super) fn new(kind: SettleAction, delay_ms: u32) -> Self {
        let delay_ms = (delay_ms > 0).then_some(delay_ms.into());
        Self { kind, reason: String::new(), delay_ms, subscriber: SubscriberState::Unspecified }
    }
}

/// A well-formed settlement from the client.
#[derive(Debug)]
pub(super) struct ValidSettlement {
    /// The receipt as the client sent it.
    pub(super) text: String,
    pub(super) queue_id: QueueId,
    pub(super) receipt: QueueReceipt,
    pub(super) action: Action,
}

/// A set that forgets its oldest receipt beyond [`RECEIPTS_MAX`].
#[derive(Debug, Default)]
pub(super) struct RecentReceipts {
    set: HashSet<QueueReceipt>,
    oldest_first: VecDeque<QueueReceipt>,
}

impl RecentReceipts {
    pub(super) fn contains(&self, receipt: &QueueReceipt) -> bool {
        self.set.contains(receipt)
    }

    pub(super) fn insert(&mut self, receipt: QueueReceipt) {
        if self.set.insert(receipt) {
            self.oldest_first.push_back(receipt);
        }
        if self.set.len() > RECEIPTS_MAX
            && let Some(oldest) = self.oldest_first.pop_front()
        {
            self.set.remove(&oldest);
        }
        debug_assert_eq!(self.set.len(), self.oldest_first.len());
    }
}

pub(super) fn encode(queue_id: QueueId, receipt: &QueueReceipt) -> String {
    let mut bytes = [0; RECEIPT_BYTES];
    let mut rest = &mut bytes[..];
    rest.put_u64(queue_id);
    rest.put_u32(receipt.partition);
    rest.put_i64(receipt.offset);
    rest.put_u64(receipt.delivery_id);
    rest.put_u64(receipt.generation);
    URL_SAFE_NO_PAD.encode(bytes)
}

pub(super) fn decode(text: &str) -> Option<(QueueId, QueueReceipt)> {
    let mut bytes = [0; RECEIPT_BYTES];
    if URL_SAFE_NO_PAD.decode_slice(text, &mut bytes).ok()? != RECEIPT_BYTES {
        return None;
    }
    let mut rest = &bytes[..];
    let queue_id = rest.get_u64();
    let receipt = QueueReceipt {
        partition: rest.get_u32(),
        offset: rest.get_i64(),
        delivery_id: rest.get_u64(),
        generation: rest.get_u64(),
    };
    (receipt.offset >= 0).then_some((queue_id, receipt))
}

/// Validates all settlements of a request, so that either all of them are applied or none.
pub(super) fn validate(settlements: Vec<Settlement>) -> Result<Vec<ValidSettlement>, BrokerError> {
    check_max("settlements", settlements.len(), RECEIPTS_MAX)?;
    settlements.into_iter().map(validate_one).collect()
}

fn validate_one(settlement: Settlement) -> Result<ValidSettlement, BrokerError> {
    let Settlement { receipt: text, outcome, reason, delay_ms, .. } = settlement;
    let (queue_id, receipt) = decode(&text)
        .ok_or_else(|| invalid("receipt", "is not valid: send a delivery's receipt unchanged"))?;
    let kind = match Outcome::try_from(outcome) {
        Ok(Outcome::Acknowledge) => SettleAction::Acknowledge,
        Ok(Outcome::Retry) => SettleAction::Retry,
        Ok(Outcome::Reject) => SettleAction::Reject,
        Ok(Outcome::Postpone) => SettleAction::Release,
        Ok(Outcome::Extend) => SettleAction::Extend,
        _ => {
            let why = format!("{outcome} is not ACKNOWLEDGE, RETRY, REJECT, POSTPONE or EXTEND");
            return Err(invalid("outcome", why));
        }
    };
    if delay_ms > 0 && matches!(kind, SettleAction::Acknowledge | SettleAction::Reject) {
        return Err(invalid("delay_ms", "applies only to RETRY, POSTPONE and EXTEND"));
    }
    check_settle_delay("delay_ms", SettleAction::Retry, Duration::from_millis(delay_ms.into()))?;
    check_max("reason", reason.len(), SENT_REASON_BYTES_MAX)?;
    let is_failure = matches!(kind, SettleAction::Retry | SettleAction::Reject);
    let stored_bytes = if is_failure { reason.floor_char_boundary(REASON_BYTES_MAX) } else { 0 };
    let reason = reason[..stored_bytes].to_owned();
    let action = Action { reason, ..Action::new(kind, delay_ms) };
    Ok(ValidSettlement { text, queue_id, receipt, action })
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    fn settlement(outcome: Outcome, change: impl FnOnce(&mut Settlement)) -> Settlement {
        let mut settlement = Settlement::default();
        settlement.set_outcome(outcome);
        settlement.receipt = encode(7, &QueueReceipt::default());
        change(&mut settlement);
        settlement
    }

    proptest! {
        #[test]
        fn receipts_survive_encoding(
            queue_id: u64,
            partition: u32,
            offset in 0..i64::MAX,
            delivery_id: u64,
            generation: u64,
        ) {
            let receipt = QueueReceipt { partition, offset, delivery_id, generation };
            prop_assert_eq!(decode(&encode(queue_id, &receipt)), Some((queue_id, receipt)));
        }
    }

    #[test]
    fn invalid_settlements_are_rejected_by_field() {
        let negative = encode(7, &QueueReceipt { offset: -1, ..Default::default() });
        let cases = [
            (settlement(Outcome::Acknowledge, |it| it.receipt.clear()), "receipt"),
            (settlement(Outcome::Acknowledge, |it| it.receipt.truncate(44)), "receipt"),
            (settlement(Outcome::Acknowledge, |it| it.receipt.push_str("AAAA")), "receipt"),
            (settlement(Outcome::Acknowledge, |it| it.receipt = negative), "receipt"),
            (settlement(Outcome::Unspecified, |_| {}), "outcome"),
            (settlement(Outcome::Retry, |it| it.outcome = 99), "outcome"),
            (settlement(Outcome::Reject, |it| it.delay_ms = 1), "delay_ms"),
            (settlement(Outcome::Postpone, |it| it.delay_ms = u32::MAX), "delay_ms"),
            (settlement(Outcome::Extend, |it| it.delay_ms = u32::MAX), "delay_ms"),
            (settlement(Outcome::Retry, |it| it.reason = "x".repeat(65 << 10)), "reason"),
        ];
        for (settlement, field) in cases {
            let error = validate(vec![settlement]).unwrap_err().to_string();
            assert!(error.starts_with(field), "{error}");
        }
        let many = vec![settlement(Outcome::Acknowledge, |_| {}); RECEIPTS_MAX + 1];
        assert!(validate(many).unwrap_err().to_string().starts_with("settlements"));
    }
}
