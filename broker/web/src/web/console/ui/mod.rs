//! The parts from which pages are built.

pub(super) mod arguments;
pub(super) mod chart;
pub(super) mod form;
pub(super) mod layout;
mod navigation;
pub(super) mod parts;
pub(super) mod paths;
pub(super) mod rates;
pub(super) mod text;
pub(super) mod typed_time;
pub(super) mod units;
