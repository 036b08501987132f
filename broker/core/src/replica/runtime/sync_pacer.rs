//! Decides when the next sync starts, so that it covers as many entries as it usefully can.
//!
//! A sync normally starts as soon as the previous one ends. There are two exceptions:
//!
//! - Entries that no producer waits for are synced at most once per [`BACKGROUND_INTERVAL`].
//! - Clients with a fixed number of requests in flight split into two groups that take turns: one
//!   is being synced while the other waits, so each request takes two syncs. On a slow disk, the
//!   syncer therefore waits briefly for the clients that it has just acknowledged. If they do not
//!   return in time, the load is of another kind, and it backs off.

use std::time::Duration;

use highwater_wire::internal::PeerBatch;

/// The minimum time between syncs that no producer waits for. Consumers see the events up to this
/// much later.
const BACKGROUND_INTERVAL: Duration = Duration::from_millis(3);
/// A sync of this many bytes is limited by the disk's bandwidth, so it is never delayed.
const DELAYED_BYTES_MAX: u64 = 1 << 20;
/// The average latency above which a disk counts as slow. On a faster one, waking a thread or
/// waiting for a client takes a large part of a sync.
const SLOW_LATENCY_MIN: Duration = Duration::from_micros(600);
/// One sync that takes longer than this disables inline syncs for a while.
const INLINE_PEAK_MAX: Duration = Duration::from_millis(2);
/// The longest wait for returning clients, however slow the disk is.
const GATHER_MAX: Duration = Duration::from_millis(5);
/// The most syncs that start without a wait after clients have failed to return.
const BACKOFF_SYNCS_MAX: u32 = 64;

/// Whether a producer waits for a sync.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub enum SyncUrgency {
    /// The entries are acknowledged without it.
    #[default]
    Background,
    Awaited,
}

impl SyncUrgency {
    /// Returns the urgency of the entries in a peer's batch.
    pub(crate) fn of(batch: &PeerBatch) -> Self {
        if batch.may_delay_sync { Self::Background } else { Self::Awaited }
    }
}

/// The appends that wait for a sync.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) struct Backlog {
    pub(crate) entries: u64,
    pub(crate) bytes: u64,
    pub(crate) urgency: SyncUrgency,
}

impl Backlog {
    pub(crate) fn add(&mut self, other: Self) {
        self.entries += other.entries;
        self.bytes += other.bytes;
        self.urgency = self.urgency.max(other.urgency);
    }
}

/// The reason that a sync has not started yet.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Delay {
    /// No producer waits for it.
    Background,
    /// Clients are expected to fill the backlog to this many entries.
    Gather { entries: u64 },
}

impl Delay {
    /// Whether the reason still applies to a backlog that has grown.
    pub(crate) fn applies_to(self, backlog: &Backlog) -> bool {
        let applies = match self {
            Self::Background => backlog.urgency == SyncUrgency::Background,
            Self::Gather { entries } => backlog.entries < entries,
        };
        applies && backlog.bytes < DELAYED_BYTES_MAX
    }
}

/// The recent history of syncs. Times are on the node's monotonic clock.
#[derive(Debug, Default)]
pub(crate) struct SyncPacer {
    /// A moving average of the latency.
    mean_latency: Duration,
    /// A decaying maximum of the latency.
    peak_latency: Duration,
    finished_at: Option<Duration>,
    /// The entries that were in flight when the last sync finished.
    in_flight: u64,
    /// The number of syncs that start without a wait after the next failed one.
    backoff_syncs: u32,
    syncs_until_retry: u32,
}

impl SyncPacer {
    /// Returns why, and for how long at most, the sync of `backlog` should wait.
    pub(crate) fn delay(&self, backlog: &Backlog, now: Duration) -> Option<(Delay, Duration)> {
        let (delay, wait_max) = match backlog.urgency {
            SyncUrgency::Background => (Delay::Background, BACKGROUND_INTERVAL),
            SyncUrgency::Awaited if !self.is_slow() || self.syncs_until_retry > 0 => return None,
            SyncUrgency::Awaited => {
                (Delay::Gather { entries: self.in_flight }, GATHER_MAX.min(self.mean_latency / 2))
            }
        };
        let left = (self.finished_at? + wait_max).saturating_sub(now);
        (delay.applies_to(backlog) && !left.is_zero()).then_some((delay, left))
    }

    /// Records the backlog with which a delay ended.
    pub(crate) fn record_delay(&mut self, delay: Delay, backlog: &Backlog) {
        match delay {
            Delay::Background => {}
            Delay::Gather { .. } if delay.applies_to(backlog) => {
                self.syncs_until_retry = self.backoff_syncs;
                self.backoff_syncs = (self.backoff_syncs * 2 + 1).min(BACKOFF_SYNCS_MAX);
            }
            Delay::Gather { .. } => self.backoff_syncs /= 2,
        }
    }

    /// Records a finished sync. `in_flight` counts its entries and those that arrived meanwhile.
    pub(crate) fn record_sync(&mut self, latency: Duration, in_flight: u64, now: Duration) {
        self.mean_latency = (self.mean_latency * 7 + latency) / 8;
        self.peak_latency = latency.max(self.peak_latency * 7 / 8);
        self.finished_at = Some(now);
        self.in_flight = in_flight;
        self.syncs_until_retry = self.syncs_until_retry.saturating_sub(1);
    }

    /// Whether syncs are fast enough to block a runtime thread.
    pub(crate) fn allows_inline(&self) -> bool {
        !self.is_slow() && self.peak_latency <= INLINE_PEAK_MAX
    }

    fn is_slow(&self) -> bool {
        self.mean_latency > SLOW_LATENCY_MIN
    }
}

#[cfg(test)]
mod tests {
    use std::collections::VecDeque;

    use rand::rngs::SmallRng;
    use rand::{RngExt, SeedableRng};

    use super::*;

    const REQUESTS: u32 = 5_000;
    const FAST: Duration = Duration::from_micros(200);
    const SLOW: Duration = Duration::from_millis(2);

    /// A model of the syncer's thread, a disk and a client, on a virtual clock.
    struct Model {
        latency: Duration,
        urgency: SyncUrgency,
        /// When the requests that are not synced yet arrive.
        arrivals: VecDeque<Duration>,
        /// How long a client with a fixed window needs to replace an acknowledged request.
        turnaround: Option<Duration>,
    }

    struct Outcome {
        syncs_per_request: f64,
        mean_wait: Duration,
        longest_wait: Duration,
    }

    impl Model {
        fn pipelining(latency: Duration, window: u32, turnaround: Duration) -> Self {
            let arrivals = (0..window).map(|number| turnaround * number).collect();
            Self { latency, urgency: SyncUrgency::Awaited, arrivals, turnaround: Some(turnaround) }
        }

        /// Requests of many independent clients: a Poisson process.
        fn independent(latency: Duration, mean_gap: Duration, urgency: SyncUrgency) -> Self {
            let (mut random, mut at) = (SmallRng::seed_from_u64(1), Duration::ZERO);
            let arrive = |_| {
                at += mean_gap.mul_f64(-random.random_range(f64::EPSILON..1.0).ln());
                at
            };
            Self {
                latency,
                urgency,
                arrivals: (0..REQUESTS).map(arrive).collect(),
                turnaround: None,
            }
        }

        fn backlog(&self, now: Duration) -> Backlog {
            let entries = self.arrivals.partition_point(|at| *at <= now) as u64;
            Backlog { entries, bytes: entries << 10, urgency: self.urgency }
        }

        fn run(mut self, is_paced: bool) -> Outcome {
            let (mut pacer, mut now) = (SyncPacer::default(), Duration::ZERO);
            let (mut syncs, mut waits) = (0_u32, Vec::new());
            while waits.len() < REQUESTS as usize {
                now = now.max(self.arrivals[0]);
                let delay = pacer.delay(&self.backlog(now), now).filter(|_| is_paced);
                if let Some((delay, timeout)) = delay {
                    let filled_at =
                        self.arrivals.iter().find(|at| !delay.applies_to(&self.backlog(**at)));
                    now = filled_at.map_or(now + timeout, |at| (now + timeout).min(*at));
                    pacer.record_delay(delay, &self.backlog(now));
                }
                let covered = self.arrivals.partition_point(|at| *at <= now);
                now += self.latency;
                syncs += 1;
                pacer.record_sync(self.latency, self.backlog(now).entries, now);
                waits.extend(self.arrivals.drain(..covered).map(|at| now - at));
                for turnaround in self.turnaround.iter().cycle().take(covered) {
                    let previous = self.arrivals.back().map_or(now, |at| now.max(*at));
                    self.arrivals.push_back(previous + *turnaround);
                }
            }
            let requests = u32::try_from(waits.len()).unwrap();
            Outcome {
                syncs_per_request: f64::from(syncs) / f64::from(requests),
                mean_wait: waits.iter().sum::<Duration>() / requests,
                longest_wait: waits.into_iter().max().unwrap(),
            }
        }
    }

    #[test]
    fn whole_pipeline_shares_each_sync_of_a_slow_disk() {
        for window in [2, 5, 16] {
            let run = |is_paced| Model::pipelining(SLOW, window, SLOW / 50).run(is_paced);
            let (paced, unpaced) = (run(true), run(false));
            assert!(unpaced.syncs_per_request * f64::from(window) > 1.9, "{window}");
            assert!(paced.syncs_per_request * f64::from(window) < 1.1, "{window}");
            assert!(paced.mean_wait < unpaced.mean_wait.mul_f64(0.7), "{window}");
        }
    }

    #[test]
    fn single_request_in_flight_and_fast_disk_are_never_delayed() {
        for (latency, window) in [(SLOW, 1), (FAST, 1), (FAST, 5)] {
            let run = |is_paced| Model::pipelining(latency, window, latency / 50).run(is_paced);
            assert_eq!(run(true).mean_wait, run(false).mean_wait, "{latency:?} {window}");
        }
    }

    #[test]
    fn other_loads_wait_at_most_a_tenth_longer() {
        let assert_unharmed = |model: &dyn Fn() -> Model, name: &str| {
            let ratio = model().run(true).mean_wait.div_duration_f64(model().run(false).mean_wait);
            assert!(ratio < 1.1, "{name}: {ratio}");
        };
        // No gap divides the latency: such a client stays in phase with the syncs only by chance.
        for gap in [0.013, 0.11, 0.3, 0.45, 0.7, 0.9, 1.1, 1.4, 3.0, 30.0].map(|n| SLOW.mul_f64(n))
        {
            let independent = || Model::independent(SLOW, gap, SyncUrgency::Awaited);
            assert_unharmed(&independent, &format!("a request every {gap:?}"));
            let pipelining = || Model::pipelining(SLOW, 5, gap);
            assert_unharmed(&pipelining, &format!("a turnaround of {gap:?}"));
        }
    }

    #[test]
    fn background_syncs_are_grouped_and_wait_at_most_the_interval() {
        let gap = Duration::from_micros(500);
        let outcome = Model::independent(FAST, gap, SyncUrgency::Background).run(true);
        assert!(outcome.syncs_per_request < gap.div_duration_f64(BACKGROUND_INTERVAL));
        assert!(outcome.longest_wait <= BACKGROUND_INTERVAL + 2 * FAST);
    }

    #[test]
    fn background_delay_ends_with_an_awaited_entry_a_large_backlog_or_an_idle_disk() {
        let mut pacer = SyncPacer::default();
        pacer.record_sync(FAST, 1, Duration::ZERO);
        let small = Backlog { entries: 1, bytes: 100, urgency: SyncUrgency::Background };
        let (delay, _) = pacer.delay(&small, FAST).unwrap();
        assert!(!delay.applies_to(&Backlog { urgency: SyncUrgency::Awaited, ..small }));
        assert!(!delay.applies_to(&Backlog { bytes: DELAYED_BYTES_MAX, ..small }));
        assert_eq!(pacer.delay(&small, BACKGROUND_INTERVAL), None);
    }

    #[test]
    fn slow_disk_or_one_stall_disables_inline_syncs() {
        let after = |latencies: &[Duration]| {
            let mut pacer = SyncPacer::default();
            latencies.iter().for_each(|latency| pacer.record_sync(*latency, 1, Duration::ZERO));
            pacer.allows_inline()
        };
        assert!(after(&[FAST; 50]));
        assert!(!after(&[Duration::from_millis(1); 50]));
        assert!(!after(&[FAST, Duration::from_millis(3), FAST]));
        assert!(after(&[&[Duration::from_secs(1)][..], &[FAST; 50]].concat()));
    }
}
