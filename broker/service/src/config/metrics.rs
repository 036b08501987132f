//! Derives a broker's metrics from the configuration.

use super::Config;
use crate::metrics::{COMPACT_SERIES_MAX, Metrics, SERIES_MAX};

impl Config {
    /// Returns `metrics.series_max`, whose default `metrics.compact` lowers.
    pub(super) fn series_max(&self) -> u32 {
        let is_set = self.origins.contains_key("metrics.series_max")
            || self.metrics.series_max != SERIES_MAX;
        if self.metrics_compact && !is_set { COMPACT_SERIES_MAX } else { self.metrics.series_max }
    }

    pub fn to_metrics(&self) -> Metrics {
        Metrics::for_broker(self.series_max(), self.metrics_compact, self.build.commit)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn compact_metrics_lower_only_the_default_limit() {
        let mut config = Config::default();
        assert_eq!(config.series_max(), SERIES_MAX);
        config.metrics_compact = true;
        assert_eq!(config.series_max(), COMPACT_SERIES_MAX);
        config.metrics.series_max = 500;
        assert_eq!(config.series_max(), 500);
    }
}
