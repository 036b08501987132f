//! The body of the mirror fuzz target: decodes arbitrary bytes as each of a source's responses.
#![expect(dead_code, reason = "only the decoders are fuzzed")]

use bytes::Bytes;

// These modules do not depend on the rest of the broker.
#[path = "../../broker/kafka/src/kafka/client/responses.rs"]
mod responses;
#[path = "../../broker/kafka/src/kafka/wire.rs"]
mod wire;

use wire::{ProtocolError, Reader};

/// The records of a fetch must be disjoint ranges of the input, in order.
pub(crate) fn read(data: &[u8]) {
    let bytes = Bytes::copy_from_slice(data);
    let classic = || Reader::new(bytes.clone(), false);
    let flexible = || Reader::new(bytes.clone(), true);
    _ = responses::api_versions(&mut classic());
    _ = responses::sasl_handshake(&mut classic());
    _ = responses::sasl_authenticate(&mut classic());
    _ = responses::metadata(&mut flexible());
    _ = responses::describe_configs(&mut flexible());
    _ = responses::list_offsets(&mut flexible());
    _ = responses::epoch_ends(&mut flexible());
    _ = responses::list_groups(&mut flexible());
    _ = responses::coordinators(&mut flexible());
    _ = responses::offset_fetch(&mut flexible());
    _ = responses::share_offsets(&mut flexible());
    if let Ok(Ok(fetch)) = responses::fetch(&mut flexible(), |_, _| {}) {
        let bounds = fetch.partitions.iter().flat_map(|it| [it.records.start, it.records.end]);
        assert!(bounds.chain([data.len()]).is_sorted());
    }
}
