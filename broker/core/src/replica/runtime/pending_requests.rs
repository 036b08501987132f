//! The requests that a worker has passed to its cores and not responded to yet.

use std::time::Duration;

use super::id_map::IdMap;
use super::responder::Responder;
use crate::error::BrokerError;
use crate::metrics::Metrics;
use crate::replica::core::CoreResponse;

/// A core's response, with the token of its request.
pub(crate) type TokenResponse = (u64, Result<CoreResponse, BrokerError>);

#[derive(Debug, Default)]
pub(crate) struct PendingRequests {
    /// The responder and arrival time of each request, by token.
    requests: IdMap<(Responder, Duration)>,
    last_token: u64,
}

impl PendingRequests {
    /// Returns a token whose response is discarded.
    pub(crate) fn unused_token(&mut self) -> u64 {
        self.last_token += 1;
        self.last_token
    }

    /// Returns the token that the request's response must carry.
    pub(crate) fn register(&mut self, responder: Responder, now: Duration) -> u64 {
        let token = self.unused_token();
        self.requests.insert(token, (responder, now));
        token
    }

    /// Sends responses, and records the latency of writes: once for all that arrived together.
    pub(crate) fn respond(
        &mut self,
        responses: impl IntoIterator<Item = TokenResponse>,
        now: Duration,
        metrics: &Metrics,
    ) {
        let (mut arrived_at, mut writes) = (now, 0);
        for (token, response) in responses {
            let Some((responder, since)) = self.requests.remove(&token) else { continue };
            if !matches!(response, Err(_) | Ok(CoreResponse::LeadershipConfirmed(_))) {
                if since != arrived_at {
                    metrics.commits_done(now.saturating_sub(arrived_at), writes);
                    (arrived_at, writes) = (since, 0);
                }
                writes += 1;
            }
            responder.send(response);
        }
        metrics.commits_done(now.saturating_sub(arrived_at), writes);
    }
}

#[cfg(test)]
mod tests {
    use tokio::sync::oneshot;

    use super::*;
    use crate::metrics::ScrapeFigures;

    #[test]
    fn every_successful_write_counts_with_its_own_latency() {
        let (mut pending, metrics) = (PendingRequests::default(), Metrics::new());
        let responses = [(1, true), (1, true), (1, false), (3, true)].map(|(second, is_ok)| {
            let token = pending.register(oneshot::channel().0.into(), Duration::from_secs(second));
            (token, is_ok.then_some(CoreResponse::LogStart(0)).ok_or(BrokerError::DiskFull))
        });
        pending.respond(responses, Duration::from_secs(4), &metrics);
        let text = metrics.render(&ScrapeFigures::default());
        for end in ["count 3", "sum 7.0", "bucket{le=\"1.6384\"} 1", "bucket{le=\"+Inf\"} 3"] {
            assert!(text.contains(&format!("highwater_commit_seconds_{end}\n")), "{end}: {text}");
        }
    }
}
