//! The read path: fetches, long polls and subscriptions.

mod credit;
pub(super) mod decode;
mod excerpt;
pub(super) mod fetch;
mod message_sets;
mod nearest;
pub(super) mod poll;
pub(crate) mod subscription;
