//! Reports the state of a cluster's queues and schedules to the mirrors that copy it (ADR 105).
//!
//! A mirror has only a Kafka connection. It sends ListGroups with a state that Kafka does not have,
//! and receives one entry whose tagged field holds a `SourceInventory`.

use prost::Message as _;

use super::wire::{THROTTLE_TIME_MS, Writer};
use super::{Kafka, errors};
use crate::mirrors::source::InventoryPart;

/// Far above the tags that Kafka assigns.
pub(super) const INVENTORY_TAG: u32 = 10_000;

/// Returns the state with which a mirror requests `part`.
pub(super) fn state_of(part: InventoryPart) -> &'static str {
    match part {
        InventoryPart::Queues => "HighwaterQueueState",
        InventoryPart::Schedules => "HighwaterSchedules",
    }
}

pub(super) fn requested_part(states: &[String]) -> Option<InventoryPart> {
    let parts = [InventoryPart::Queues, InventoryPart::Schedules];
    parts.into_iter().find(|part| states == [state_of(*part)])
}

impl Kafka {
    /// Writes a ListGroups response of version 4 or later.
    pub(super) async fn list_inventory(&self, version: i16, part: InventoryPart, out: &mut Writer) {
        let (code, inventory) = match self.service.mirrors().inventory(&self.caller, part).await {
            Ok(inventory) => (errors::NONE, inventory),
            Err(error) => (errors::code_for_group(&error), None),
        };
        out.i32(THROTTLE_TIME_MS);
        out.i16(code);
        out.list(Vec::from_iter(inventory), |out, inventory| {
            let (name, protocol_type, group_type) = ("", "", "");
            out.string(name);
            out.string(protocol_type);
            out.string(state_of(part));
            if version >= 5 {
                out.string(group_type);
            }
            out.tagged(INVENTORY_TAG, |out| out.bytes(&inventory.encode_to_vec()));
        });
    }
}
