//! Replicas' directories and checkpoints, and the health of their disk.

pub(super) mod checkpoint;
pub(super) mod create;
pub(super) mod directories;
pub(super) mod full_disk;
pub(super) mod journals;
pub(super) mod reserve;
pub(super) mod runs;
pub(super) mod scrubber;
pub(super) mod set_aside;
pub(super) mod staging;
