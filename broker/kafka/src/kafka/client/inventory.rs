//! Reads what a Highwater source reports in `kafka/inventory.rs`.

use bytes::Bytes;
use highwater_wire::internal::SourceInventory;
use prost::Message as _;

use super::brokers::Brokers;
use super::responses::{Coded, Decoded};
use super::topics::item;
use super::{Reader, failures, requests};
use crate::kafka::inventory::{INVENTORY_TAG, state_of};
use crate::mirrors::source::{InventoryPart, SourceResult};

/// The size limit of an inventory, which fits about 100,000 partitions of queues.
const INVENTORY_BYTES_MAX: usize = 8 << 20;

/// Other brokers return nothing for this filter, or ignore it.
pub(super) async fn read(
    brokers: &Brokers,
    part: InventoryPart,
) -> SourceResult<Option<SourceInventory>> {
    let found = brokers.call_any(&requests::list_groups(Some(state_of(part))), response).await?;
    let Some(encoded) = item("list groups", Some(found))? else { return Ok(None) };
    if encoded.len() > INVENTORY_BYTES_MAX {
        let why = format!("its queues' state exceeds {} MiB", INVENTORY_BYTES_MAX >> 20);
        return Err(failures::invalid("the source", why));
    }
    let malformed = |_| failures::invalid("the source", "its inventory is malformed");
    SourceInventory::decode(encoded).map(Some).map_err(malformed)
}

fn response(body: &mut Reader) -> Decoded<Coded<Option<Bytes>>> {
    let code = body.i16()?;
    let fields = body.list(|body| {
        let (_name, _protocol_type, _state) = (body.string()?, body.string()?, body.string()?);
        body.tagged(INVENTORY_TAG)
    })?;
    let field = fields.into_iter().flatten().next();
    let encoded = field.map(|field| Reader::new(field, true).bytes()).transpose()?;
    Ok(if code == 0 { Ok(encoded) } else { Err(code) })
}
