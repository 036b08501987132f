//! The buffer for what one attempt of an exactly-once handler publishes.

use parking_lot::Mutex;
use tonic::Code;

use super::accumulator::RECORD_OVERHEAD_BYTES;
use crate::error::{Refusal, SendError, reason};
use crate::record::{Compression, Record};

/// The most that one attempt may publish.
const OUTPUT_BYTES_MAX: usize = 64 << 20;

/// A record that is ready to send, with its partition and timestamp set.
#[derive(Debug)]
pub(crate) struct HeldRecord {
    pub(crate) topic: String,
    pub(crate) compression: Compression,
    pub(crate) record: Record,
}

impl HeldRecord {
    /// Returns roughly how much memory the record takes.
    pub(crate) fn bytes(&self) -> usize {
        size_of::<Self>() + self.record.payload_bytes() + RECORD_OVERHEAD_BYTES
    }
}

/// The records of one attempt, until it ends.
#[derive(Debug, Default)]
pub(crate) struct HeldRecords(Mutex<State>);

#[derive(Debug, Default)]
struct State {
    records: Vec<HeldRecord>,
    bytes: usize,
    has_ended: bool,
    misuse: Option<&'static str>,
}

impl HeldRecords {
    /// Records a call that no exactly-once handler can make, and returns its error.
    pub(super) fn reject(&self, misuse: &'static str) -> SendError {
        self.0.lock().misuse = Some(misuse);
        let refusal = Refusal::local(reason::INVALID_ARGUMENT, Code::InvalidArgument, misuse);
        SendError::NotInTransaction(refusal)
    }

    pub(super) fn misuse(&self) -> Option<&'static str> {
        self.0.lock().misuse
    }

    pub(super) fn push(&self, records: Vec<HeldRecord>) -> Result<(), SendError> {
        let bytes: usize = records.iter().map(HeldRecord::bytes).sum();
        let rejected = |reason, text| {
            SendError::NotInTransaction(Refusal::local(reason, Code::FailedPrecondition, text))
        };
        let mut state = self.0.lock();
        if state.has_ended {
            let text = "the handler has already returned; await the tasks that publish for it";
            return Err(rejected(reason::INVALID_TRANSACTION_STATE, text.to_owned()));
        }
        if state.bytes + bytes > OUTPUT_BYTES_MAX {
            let text = format!("one attempt may publish at most {OUTPUT_BYTES_MAX} bytes");
            return Err(rejected(reason::TOO_LARGE, text));
        }
        state.bytes += bytes;
        state.records.extend(records);
        Ok(())
    }

    /// Ends the attempt, and returns its records in the order in which they were published.
    pub(super) fn take(&self) -> Vec<HeldRecord> {
        let mut state = self.0.lock();
        state.has_ended = true;
        std::mem::take(&mut state.records)
    }
}
