//! The messages of share groups (KIP-932). The rules are in [`service`](crate::service).

mod acknowledgements;
mod fetch;
mod members;
mod offsets;

use std::time::Duration;

use super::wire::Writer;
use super::{errors, topic_key};
use crate::service::SharePartitionError;

/// An error code and its message. The default is no error.
#[derive(Debug, Default)]
struct ErrorField {
    code: i16,
    message: Option<String>,
}

impl ErrorField {
    fn new(code: i16, error: &impl ToString) -> Self {
        Self { code, message: Some(error.to_string()) }
    }

    fn of_partition(error: &SharePartitionError) -> Self {
        let code = match error {
            SharePartitionError::TopicId(error) => topic_key::code_of(*error),
            SharePartitionError::NotHeld => errors::INVALID_RECORD_STATE,
            SharePartitionError::NoQueue => errors::UNKNOWN_TOPIC_OR_PARTITION,
            SharePartitionError::Call(error) => errors::code_for_call(error),
        };
        Self::new(code, error)
    }

    fn write(&self, out: &mut Writer) {
        out.i16(self.code);
        out.nullable_string(self.message.as_deref());
    }
}

fn wire_millis(duration: Duration) -> i32 {
    i32::try_from(duration.as_millis()).unwrap_or(i32::MAX)
}
