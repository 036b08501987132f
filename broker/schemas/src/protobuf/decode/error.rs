//! Why a value cannot be decoded, with the path of the field.

use std::fmt::Display;

use crate::DecodeError;
use crate::protobuf::types::Field;

/// How many steps of a path are shown at each end.
const STEPS_SHOWN: usize = 8;

/// An error whose path grows as it is returned through the enclosing fields.
pub(super) struct Mismatch {
    why: String,
    /// Innermost first.
    steps: Vec<String>,
}

impl Mismatch {
    pub(super) fn new(why: String) -> Self {
        Self { why, steps: Vec::new() }
    }

    pub(super) fn in_field(mut self, field: &Field) -> Self {
        self.steps.push(format!(".{}", field.name));
        self
    }

    pub(super) fn in_element(mut self, index_or_key: impl Display) -> Self {
        self.steps.push(format!("[{index_or_key}]"));
        self
    }

    pub(super) fn into_error(mut self, message: &str) -> DecodeError {
        self.steps.reverse();
        if self.steps.len() > 2 * STEPS_SHOWN {
            self.steps.splice(STEPS_SHOWN..self.steps.len() - STEPS_SHOWN, ["..".to_owned()]);
        }
        DecodeError(format!("{message}{}: {}", self.steps.concat(), self.why))
    }
}

impl From<&str> for Mismatch {
    fn from(why: &str) -> Self {
        Self::new(why.to_owned())
    }
}
