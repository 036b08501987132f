//! Reads of a whole topic, for the console and the HTTP API.

pub(super) mod cursor;
pub(super) mod scan;
pub(super) mod tail;
