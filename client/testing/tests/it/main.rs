//! Services as their authors write and test them, in one binary. `memory` has one of its own, for its allocator counts everything.

mod ask;
mod derive;
mod guide;
mod readme;
mod testing;
mod traces;
mod tutorial;
