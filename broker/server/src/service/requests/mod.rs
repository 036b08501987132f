//! Request/reply between services, and the registry of their instances.

pub(super) mod ask;
pub(super) mod limits;
mod registry;
pub(super) mod responders;
