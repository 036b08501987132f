//! Tests that use the client and the testing crate as an application would.
//!
//! `memory` is a separate binary, because its allocator counts every allocation in the process.

mod ask;
mod defaults;
mod derive;
mod guide;
mod open_files;
mod readme;
mod schedules;
mod testing;
mod traces;
mod tutorial;
