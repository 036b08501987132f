//! Kafka's share groups, through `scripts/measure/compare.d/ShareGroupRate.java`.
//!
//! The program first prints its client's name and version. For each input line `SERVER TOPIC
//! EVENT_BYTES FILL_SECONDS EVENTS_MAX WORKERS PREFETCH`, it fills a new topic, drains it, and
//! prints `EVENTS DRAIN_SECONDS`. On any error, it exits.

use std::cell::RefCell;
use std::path::Path;
use std::time::Duration;

use tokio::task::block_in_place;

use super::program::Process;
use super::work::{EVENT_BYTES, PREFETCH, WORKERS};

/// The extra turns of the warm-up round, for the JIT compilers of client and server.
const JIT_TURNS: u32 = 5;

/// The share groups of one Kafka server.
pub(super) struct ShareGroups {
    pub(super) name: &'static str,
    address: String,
    process: RefCell<Process>,
}

impl ShareGroups {
    pub(super) fn start(name: &'static str, address: &str, program: &Path) -> anyhow::Result<Self> {
        let process = block_in_place(|| Process::start(program))?;
        Ok(Self { name, address: address.to_owned(), process: RefCell::new(process) })
    }

    /// Fills a new topic for `time` or up to `events_max`, and returns the events per second at
    /// which a share group drains it.
    pub(super) fn rate(
        &self,
        topic: &str,
        time: Duration,
        events_max: u32,
        is_warm_up: bool,
    ) -> anyhow::Result<f64> {
        let turn = |topic: &str| {
            let (address, seconds) = (&self.address, time.as_secs_f64());
            let command = format!(
                "{address} {topic} {EVENT_BYTES} {seconds} {events_max} {WORKERS} {PREFETCH}\n"
            );
            let (events, seconds) = block_in_place(|| self.process.borrow_mut().measure(&command))?;
            Ok(events as f64 / seconds)
        };
        if is_warm_up {
            for number in 0..JIT_TURNS {
                turn(&format!("{topic}-{number}"))?;
            }
        }
        turn(topic)
    }
}
