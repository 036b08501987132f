//! Sizes fetches so that a quota at the source yields its full rate.
//!
//! Kafka allows ten seconds of a quota within a sliding window. It discards a response that would
//! exceed that, and delays the client for the excess, so large fetches leave half of the quota unused.

use std::time::Duration;

const QUOTA_WINDOW: Duration = Duration::from_secs(10);
/// Under a quota, a fetch requests this fraction of what the window has allowed.
const FETCHES_PER_WINDOW: usize = 20;
const THROTTLED_BYTES_MIN: usize = 16 << 10;
/// After this time without a discarded response, the quota is taken to be gone or sufficient.
const THROTTLED_FOR: Duration = Duration::from_secs(60);

#[derive(Debug, Default)]
pub(super) struct Pace {
    /// The bytes received, decaying over [`QUOTA_WINDOW`].
    recent_bytes: usize,
    received_at: Duration,
    throttled_until: Duration,
}

impl Pace {
    /// Returns the most bytes to request.
    pub(super) fn bytes_max(&self) -> usize {
        match self.received_at < self.throttled_until {
            true => (self.recent_bytes / FETCHES_PER_WINDOW).max(THROTTLED_BYTES_MIN),
            false => usize::MAX,
        }
    }

    pub(super) fn on_response(&mut self, bytes: usize, is_discarded: bool, now: Duration) {
        let remaining = QUOTA_WINDOW.saturating_sub(now.saturating_sub(self.received_at));
        let kept = self.recent_bytes as u128 * remaining.as_micros() / QUOTA_WINDOW.as_micros();
        self.recent_bytes = usize::try_from(kept).unwrap_or(usize::MAX).saturating_add(bytes);
        self.received_at = now;
        if is_discarded {
            self.throttled_until = now + THROTTLED_FOR;
        }
    }
}

#[cfg(test)]
mod tests {
    use std::collections::VecDeque;

    use super::*;

    const SECONDS: usize = 300;

    /// Returns the percentage of `quota` that a client gets from a model of Kafka's quotas.
    fn percent_of_quota(quota: usize, is_paced: bool) -> usize {
        let (mut pace, mut now_ms, mut total) = (Pace::default(), 0, 0);
        // The start and the bytes of each sample of one second.
        let mut samples: VecDeque<(usize, usize)> = VecDeque::new();
        while now_ms < SECONDS * 1_000 {
            let wanted = if is_paced { pace.bytes_max() } else { usize::MAX };
            let bytes = wanted.min(4 << 20).min(10 * quota);
            samples.retain(|(start_ms, _)| now_ms - start_ms < 11_000);
            if samples.back().is_none_or(|(start_ms, _)| now_ms - start_ms >= 1_000) {
                samples.push_back((now_ms, 0));
            }
            let used = bytes + samples.iter().map(|(_, bytes)| bytes).sum::<usize>();
            let throttle_ms =
                (used * 1_000 / quota).saturating_sub((now_ms - samples[0].0).max(10_000));
            let sent = if throttle_ms > 0 { 0 } else { bytes };
            samples.back_mut().unwrap().1 += sent;
            total += sent;
            pace.on_response(sent, sent == 0, Duration::from_millis(now_ms as u64));
            now_ms += 5 + throttle_ms;
        }
        100 * total / (quota * SECONDS)
    }

    #[test]
    fn quota_yields_about_its_rate() {
        assert!(percent_of_quota(200_000, false) < 60);
        for quota in [20_000, 200_000, 2_000_000, 50_000_000] {
            let percent = percent_of_quota(quota, true);
            assert!(percent >= 85, "{percent} % of {quota} bytes a second");
        }
    }

    #[test]
    fn fetches_are_limited_only_while_the_source_discards_responses() {
        let mut pace = Pace::default();
        pace.on_response(2_000_000, false, Duration::ZERO);
        assert_eq!(pace.bytes_max(), usize::MAX);
        pace.on_response(0, true, Duration::ZERO);
        assert_eq!(pace.bytes_max(), 100_000);
        pace.on_response(100_000, false, THROTTLED_FOR);
        assert_eq!(pace.bytes_max(), usize::MAX);
    }
}
