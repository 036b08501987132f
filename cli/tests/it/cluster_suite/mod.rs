//! Commands against nodes that fail, move or are damaged. `cargo test-cluster` runs these.

mod balance;
mod damage;
mod erasure;
mod lost_moves;
mod mirror_switches;
mod recover;
mod unavailable;
