//! Encodes spans as JSON and sends them to a collector over OTLP/HTTP. `traces` queues them.

use std::time::Duration;

use bytes::Bytes;
use http::{HeaderMap, header};
use serde_json::{Value, json};

use super::Span;
use crate::backoff::Backoff;
use crate::net::url::split_credentials;
use crate::net::{FetchError, Fetcher};

/// The backoff before each retry, unless the collector sends `Retry-After`.
const BACKOFF: Backoff = Backoff::new(Duration::from_secs(1), Duration::from_secs(4));
const RETRIES_MAX: u32 = 3;
const RETRY_AFTER_MAX: Duration = Duration::from_secs(30);
/// The statuses that OTLP/HTTP defines as retriable.
const RETRIABLE: [u16; 4] = [429, 502, 503, 504];
/// The collector's URL path for spans, used if the configured address has no path.
const PATH: &str = "/v1/traces";
/// OTLP's enum values for the server span kind and the error status.
const SPAN_KIND_SERVER: u8 = 2;
const STATUS_CODE_ERROR: u8 = 2;

/// Sends spans to one collector.
pub(super) struct Exporter {
    fetcher: Fetcher,
    address: String,
    headers: HeaderMap,
}

impl Exporter {
    pub(super) fn new(fetcher: Fetcher, address: &str, mut headers: HeaderMap) -> Self {
        let (address, credentials) = split_credentials(address);
        if let Some(credentials) = credentials {
            headers.entry(header::AUTHORIZATION).or_insert(credentials);
        }
        let address = address.as_str();
        let host = address.split_once("://").map_or(address, |(_, rest)| rest);
        let address = match host.split_once('/') {
            None => format!("{address}{PATH}"),
            Some((_, "")) => format!("{}{PATH}", address.trim_end_matches('/')),
            Some(_) => address.to_owned(),
        };
        Self { fetcher, address, headers }
    }

    /// Sends spans, and retries while the collector is unreachable or overloaded.
    pub(super) async fn send(&self, node: u64, spans: &[Span]) -> Result<(), FetchError> {
        let body = Bytes::from(encode_request(node, spans).to_string());
        let mut backoff = BACKOFF;
        loop {
            let Err(error) = self.fetcher.post(&self.address, &self.headers, body.clone()).await
            else {
                return Ok(());
            };
            let is_retriable =
                error.status.is_none_or(|status| RETRIABLE.contains(&status.as_u16()));
            if !is_retriable || backoff.failures() == RETRIES_MAX {
                return Err(error);
            }
            let delay = backoff.next_delay();
            tokio::time::sleep(error.retry_after.unwrap_or(delay).min(RETRY_AFTER_MAX)).await;
        }
    }
}

fn encode_request(node: u64, spans: &[Span]) -> Value {
    let text = |key: &str, value: &str| json!({"key": key, "value": {"stringValue": value}});
    let spans: Vec<Value> = spans
        .iter()
        .map(|span| {
            let recorded = span.call.events.lock();
            let events = recorded
                .iter()
                .map(|event| json!({"name": event.name, "timeUnixNano": event.at_ns.to_string()}));
            let mut attributes = vec![text("rpc.method", span.name)];
            attributes.extend(span.error.map(|code| text("error.type", code)));
            json!({
                "traceId": span.call.trace.id,
                "traceState": span.call.trace_state,
                "spanId": format!("{:016x}", span.id),
                "parentSpanId": span.call.trace.parent,
                "name": span.name,
                "kind": SPAN_KIND_SERVER,
                "startTimeUnixNano": span.call.start_ns.to_string(),
                "endTimeUnixNano": span.end_ns.max(span.call.start_ns).to_string(),
                "attributes": attributes,
                "events": events.collect::<Vec<_>>(),
                "status": span.error.map_or(json!({}), |_| json!({"code": STATUS_CODE_ERROR})),
            })
        })
        .collect();
    json!({"resourceSpans": [{
        "resource": {"attributes": [
            text("service.name", "highwater"),
            text("service.version", env!("CARGO_PKG_VERSION")),
            text("service.instance.id", &node.to_string()),
        ]},
        "scopeSpans": [{"scope": {"name": "highwater-broker"}, "spans": spans}],
    }]})
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn spans_go_to_the_usual_path_unless_the_address_has_one() {
        let address = |text: &str| Exporter::new(Fetcher::plain(), text, HeaderMap::new()).address;
        assert_eq!(address("http://collector:4318"), "http://collector:4318/v1/traces");
        assert_eq!(address("http://collector:4318/"), "http://collector:4318/v1/traces");
        assert_eq!(address("https://otel.example.org/in"), "https://otel.example.org/in");
    }
}
