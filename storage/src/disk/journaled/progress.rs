//! What the append journal's witness records about each half, and when a half contradicts it.

use std::cmp::Ordering;

use super::record::{Contents, HalfId};
use crate::disk::Witness;

/// The name must not match `appends*` or `*.journal`, or it would be copied with the journal.
pub(super) const WITNESS_NAME: &str = "witness-appends";

pub(super) type AppendsWitness = Witness<8>;

/// How far a half had been durable.
#[derive(Clone, Copy, Debug)]
pub(super) struct Progress {
    pub(super) id: HalfId,
    /// The end of its last record.
    pub(super) position: u64,
    /// The length of its file.
    pub(super) len: u64,
}

impl Progress {
    pub(super) fn to_words(halves: [Self; 2]) -> [u64; 8] {
        let words = halves.map(|half| [half.id.generation, half.id.salt, half.position, half.len]);
        std::array::from_fn(|at| words[at / 4][at % 4])
    }

    pub(super) fn from_words(words: [u64; 8]) -> [Self; 2] {
        [&words[..4], &words[4..]].map(|half| Self {
            id: HalfId { generation: half[0], salt: half[1] },
            position: half[2],
            len: half[3],
        })
    }

    /// Returns whether `half` may lack records that were durable.
    pub(super) fn is_contradicted_by(&self, half: &Contents) -> bool {
        match half.generation.cmp(&self.id.generation) {
            Ordering::Less => true,
            // Every release checkpoints or replays a half before it raises the generation.
            Ordering::Greater => false,
            Ordering::Equal => {
                let is_cut = half.len() < self.len && half.may_have_continued;
                half.salt != self.id.salt || half.position < self.position || is_cut
            }
        }
    }
}
