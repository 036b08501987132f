//! Mirrors: continuous copies of another cluster's topics, at the same offsets.
//!
//! Each partition's leader copies its records ([`copy`]). On the metadata leader, a [`Controller`]
//! copies everything else in rounds (ADR 105). It reaches the two clusters through the traits in
//! [`source`] and [`target`], and has no timer or task, so the simulator runs it unchanged.
//!
//! - **M1.** Until it stops, a partition is a prefix of the source's committed records, apart from
//!   retention and compaction.
//! - **M2.** No mirrored batch follows a client's batch.
//! - **M3.** An offset is applied only after every record that was committed before it, in any
//!   topic that is being mirrored, is durable here or counted as skipped. The promotion of some
//!   topics waits only for those.
//! - **M4.** After a promotion, everything that the source committed before the command, and still
//!   retains, is present.
//! - **M5.** A mirror never overwrites a local commit or deletes a topic.
//!
//! [`verify`] decides how the copy differs from the source, before and after a switch (ADR 105).

mod controller;
pub mod copy;
mod description;
mod discovery;
mod findings;
mod inventory;
mod promotion;
mod reconfiguration;
mod round;
mod settings;
#[cfg(test)]
mod simulation;
pub mod source;
mod stragglers;
mod survey;
pub mod target;
mod verification;

pub use controller::Controller;
pub use description::{age_ms, describe, describe_new, problems};
pub use findings::Kind as FindingKind;
pub use promotion::{Promotion, Verdict};
pub use verification::{Evidence, destructive_settings, verify};
