//! Entry points of the fuzz targets in `tests/fuzz/`. Tests also run them over the checked-in corpus.
//!
//! Each function accepts arbitrary bytes and panics if an invariant is violated. They are not
//! public API, and are compiled only for tests and with the `fuzzing` feature.

pub use crate::disk::append_journal;
pub use crate::hard_state::fuzzing::hard_state;
pub use crate::log::fuzzing::{frame_decode, index_load, segment_recovery};

/// Reads values from a fuzzer's input, and returns zeroes once it is exhausted.
pub(crate) struct Input<'a> {
    rest: &'a [u8],
}

impl<'a> Input<'a> {
    pub(crate) fn new(rest: &'a [u8]) -> Self {
        Self { rest }
    }

    pub(crate) fn is_empty(&self) -> bool {
        self.rest.is_empty()
    }

    pub(crate) fn byte(&mut self) -> u8 {
        self.bytes(1).first().copied().unwrap_or(0)
    }

    /// Returns a number that is usually small, and occasionally any `u64`.
    pub(crate) fn number(&mut self) -> u64 {
        match self.byte() {
            255 => {
                let mut word = [0; 8];
                let bytes = self.bytes(8);
                word[..bytes.len()].copy_from_slice(bytes);
                u64::from_le_bytes(word)
            }
            small => u64::from(small),
        }
    }

    /// Up to `len` bytes.
    pub(crate) fn bytes(&mut self, len: usize) -> &'a [u8] {
        let (taken, rest) = self.rest.split_at(len.min(self.rest.len()));
        self.rest = rest;
        taken
    }
}

#[cfg(test)]
mod tests {
    use std::path::Path;

    fn replay(target: &str, run: fn(&[u8])) {
        let dir = Path::new(env!("CARGO_MANIFEST_DIR")).join("../tests/fuzz/corpus").join(target);
        let mut inputs = 0;
        for entry in std::fs::read_dir(&dir).unwrap() {
            let path = entry.unwrap().path();
            // Print the path first, so that a panic can be traced to its input.
            println!("{}", path.display());
            run(&std::fs::read(path).unwrap());
            inputs += 1;
        }
        assert!(inputs > 0, "{} is empty", dir.display());
        run(&[]);
    }

    #[test]
    fn frame_decode_corpus_passes() {
        replay("frame_decode", super::frame_decode);
    }

    #[test]
    fn segment_recovery_corpus_passes() {
        replay("segment_recovery", super::segment_recovery);
    }

    #[test]
    fn index_load_corpus_passes() {
        replay("index_load", super::index_load);
    }

    #[test]
    fn append_journal_corpus_passes() {
        replay("append_journal", super::append_journal);
    }

    #[test]
    fn hard_state_corpus_passes() {
        replay("hard_state", super::hard_state);
    }
}
