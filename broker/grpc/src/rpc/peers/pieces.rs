//! Sends a batch that is too large for one message, such as a snapshot of the metadata, in pieces.

use bytes::{Bytes, BytesMut};
use highwater_wire::internal::{BatchPiece, PeerBatch};
use prost::Message;

use crate::rpc::INTERNAL_MESSAGE_BYTES_MAX;

/// The largest batch that is sent whole. The margin covers the error of a batch's estimated size.
pub(super) const WHOLE_BYTES_MAX: u64 = (INTERNAL_MESSAGE_BYTES_MAX - (1 << 20)) as u64;
const PIECE_BYTES: usize = 1 << 20;

/// The pieces of a batch that have not been sent yet.
#[derive(Default)]
pub(super) struct Pieces {
    rest: Bytes,
    from: u64,
}

impl Pieces {
    pub(super) fn of(batch: &PeerBatch) -> Self {
        Self { rest: batch.encode_to_vec().into(), from: 0 }
    }

    pub(super) fn is_empty(&self) -> bool {
        self.rest.is_empty()
    }
}

impl Iterator for Pieces {
    type Item = PeerBatch;

    fn next(&mut self) -> Option<PeerBatch> {
        if self.is_empty() {
            return None;
        }
        let data = self.rest.split_to(PIECE_BYTES.min(self.rest.len()));
        let piece = BatchPiece { from: self.from, is_last: self.is_empty(), data };
        self.from += piece.data.len() as u64;
        if piece.is_last {
            // Frees the batch.
            self.rest = Bytes::new();
        }
        Some(PeerBatch { piece: Some(Box::new(piece)), ..PeerBatch::default() })
    }
}

/// Joins the pieces that arrive on one stream.
#[derive(Default)]
pub(super) struct Joiner(BytesMut);

impl Joiner {
    /// Returns the batch to deliver. For an earlier piece it is empty, and only a sign of life.
    ///
    /// A batch whose first pieces were sent on another stream is dropped, and Raft sends it again.
    pub(super) fn join(&mut self, mut batch: PeerBatch) -> PeerBatch {
        let Some(piece) = batch.piece.take() else { return batch };
        if piece.from != self.0.len() as u64 {
            self.0 = BytesMut::new();
            if piece.from != 0 {
                return batch;
            }
        }
        self.0.extend_from_slice(&piece.data);
        if !piece.is_last {
            return batch;
        }
        PeerBatch::decode(std::mem::take(&mut self.0).freeze()).unwrap_or(batch)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::rpc::peers::batches::tests::{batch, message};

    #[test]
    fn batch_is_delivered_only_if_all_its_pieces_arrive() {
        let whole = batch(vec![message(0, 3 * PIECE_BYTES)]);
        let pieces = || Pieces::of(&whole);
        let sent = pieces().skip(1).chain(pieces().take(2)).chain(pieces()).chain(pieces());
        let mut joiner = Joiner::default();
        let mut delivered = Vec::from_iter(sent.map(|piece| joiner.join(piece)));
        delivered.retain(|batch| *batch != PeerBatch::default());
        assert!(delivered == [whole.clone(), whole]);
    }
}
