//! The syncs and produce requests of a Highwater node, from its `/metrics`.

use std::time::Duration;

use anyhow::{Context, ensure};
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::TcpStream;

/// The delay that `scripts/compare.d/slow_sync.c` adds to every sync.
const SLOW_SYNC_DELAY: Duration = Duration::from_millis(2);
const SCRAPE_TIMEOUT: Duration = Duration::from_secs(10);

/// A node's counters, or their increase during a measurement.
#[derive(Clone, Copy, Debug, PartialEq)]
pub(super) struct SyncCounters {
    /// A sync that covers several partitions counts once.
    syncs: f64,
    sync_seconds: f64,
    kafka_requests: f64,
    batches: f64,
}

impl SyncCounters {
    /// Reads the counters from a node's `listen.http` address.
    pub(super) async fn scrape(address: &str) -> anyhow::Result<Self> {
        let scrape = async {
            let mut stream = TcpStream::connect(address).await?;
            // With HTTP/1.0, the response is not chunked and ends with the connection.
            stream.write_all(b"GET /metrics HTTP/1.0\r\n\r\n").await?;
            let mut response = String::new();
            stream.read_to_string(&mut response).await?;
            Self::parse(&response)
        };
        let scraped = async { tokio::time::timeout(SCRAPE_TIMEOUT, scrape).await? };
        scraped.await.with_context(|| format!("cannot read the metrics at {address}"))
    }

    fn parse(metrics: &str) -> anyhow::Result<Self> {
        let value = |series: &str| {
            let mut lines = metrics.lines();
            lines.find_map(|line| line.strip_prefix(series)?.strip_prefix(' ')?.parse().ok())
        };
        let required = |series: &str| value(series).with_context(|| format!("no {series}"));
        Ok(Self {
            syncs: required("highwater_sync_seconds_count")?,
            sync_seconds: required("highwater_sync_seconds_sum")?,
            // The series appears with the first request.
            kafka_requests: value(r#"highwater_requests_total{method="Kafka/Produce",code="OK"}"#)
                .unwrap_or(0.0),
            batches: required("highwater_produce_batches_total")?,
        })
    }

    pub(super) fn since(self, earlier: Self) -> Self {
        Self {
            syncs: self.syncs - earlier.syncs,
            sync_seconds: self.sync_seconds - earlier.sync_seconds,
            kafka_requests: self.kafka_requests - earlier.kafka_requests,
            batches: self.batches - earlier.batches,
        }
    }

    /// Returns the syncs per produce request. A Kafka request can hold a batch for each partition;
    /// a gRPC request holds exactly one.
    pub(super) fn syncs_per_request(self) -> Option<f64> {
        let requests = if self.kafka_requests > 0.0 { self.kafka_requests } else { self.batches };
        (requests > 0.0).then(|| self.syncs / requests)
    }

    /// Fails unless the syncs took as long as the slow-sync shim makes them.
    pub(super) fn ensure_slow(self) -> anyhow::Result<()> {
        ensure!(self.syncs > 0.0, "the slow-sync delay has no effect: the node counted no sync");
        let mean = Duration::try_from_secs_f64(self.sync_seconds / self.syncs)?;
        ensure!(
            mean >= SLOW_SYNC_DELAY,
            "the slow-sync delay of {SLOW_SYNC_DELAY:?} has no effect: a sync took {mean:?} on average"
        );
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn counters(syncs: u32, seconds: f64, batches: u32, more: &str) -> SyncCounters {
        let metrics = format!(
            "highwater_sync_seconds_sum {seconds}\nhighwater_sync_seconds_count {syncs}\n\
             highwater_produce_batches_total {batches}\n{more}"
        );
        SyncCounters::parse(&metrics).unwrap()
    }

    #[test]
    fn requests_are_kafka_requests_or_else_batches() {
        let kafka = r#"highwater_requests_total{method="Kafka/Produce",code="OK"} 20"#;
        let start = counters(5, 0.0, 0, "");
        let after_kafka = counters(15, 0.0, 240, kafka);
        let after_grpc = counters(25, 0.0, 280, kafka);
        assert_eq!(after_kafka.since(start).syncs_per_request(), Some(0.5));
        assert_eq!(after_grpc.since(after_kafka).syncs_per_request(), Some(0.25));
        assert_eq!(start.since(start).syncs_per_request(), None);
    }

    #[test]
    fn fast_or_missing_syncs_fail_the_slow_sync_check() {
        assert!(counters(100, 0.25, 0, "").ensure_slow().is_ok());
        assert!(counters(100, 0.05, 0, "").ensure_slow().is_err());
        assert!(counters(0, 0.0, 0, "").ensure_slow().is_err());
    }

    #[test]
    fn missing_series_is_an_error() {
        let error = SyncCounters::parse("HTTP/1.0 404 Not Found\r\n\r\n").unwrap_err();
        assert_eq!(error.to_string(), "no highwater_sync_seconds_count");
    }
}
