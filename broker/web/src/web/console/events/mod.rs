//! Finding, showing, following and publishing events.

pub(super) mod browse;
mod columns;
pub(super) mod decoded;
pub(super) mod event;
pub(super) mod held_back;
pub(super) mod live;
pub(super) mod lookup;
pub(super) mod payload;
pub(super) mod publish;
pub(super) mod rows;
