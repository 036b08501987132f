//! The wire form of receipts, in which every number is below 2^53.
//!
//! JavaScript's numbers are exact only up to there, and ts-proto's default code throws on larger
//! ones. A delivery ID has 64 bits, so its highest 11 travel in the unused bits of `generation`.

use highwater_wire::v1;

use crate::error::BrokerError;
use crate::queues::Receipt;
use crate::service::queues::parse_offset;
use crate::service::wire_offset;

const EXACT_BITS: u32 = f64::MANTISSA_DIGITS;
const GENERATION_BITS: u32 = EXACT_BITS - (u64::BITS - EXACT_BITS);

pub(super) fn to_wire(partition: u32, receipt: Receipt) -> v1::QueueReceipt {
    let Receipt { offset, delivery_id, generation } = receipt;
    let generation = generation | (delivery_id >> EXACT_BITS) << GENERATION_BITS;
    let delivery_id = delivery_id & ((1 << EXACT_BITS) - 1);
    v1::QueueReceipt { partition, offset: wire_offset(offset), delivery_id, generation }
}

/// Parses a receipt that [`to_wire`] has made.
pub(in crate::service::queues) fn parse(
    receipt: &v1::QueueReceipt,
) -> Result<Receipt, BrokerError> {
    let moved = receipt.generation & ((1 << EXACT_BITS) - (1 << GENERATION_BITS));
    Ok(Receipt {
        offset: parse_offset("receipts", receipt.offset)?,
        delivery_id: receipt.delivery_id | (moved >> GENERATION_BITS) << EXACT_BITS,
        generation: receipt.generation ^ moved,
    })
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    proptest! {
        #[test]
        fn receipts_fit_javascript_numbers(
            delivery_id: u64,
            generation in 0..1_u64 << GENERATION_BITS,
        ) {
            let receipt = Receipt { offset: 5, delivery_id, generation };
            let split = to_wire(0, receipt);
            prop_assert!(split.delivery_id.max(split.generation) < 1 << 53);
            prop_assert_eq!(parse(&split).unwrap(), receipt);
        }
    }
}
