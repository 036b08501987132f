//! The initial topic lookup of a new producer or consumer. `refresher` keeps the metadata current
//! afterwards.

use std::sync::Arc;
use std::time::Duration;

use tokio::time::Instant;

use crate::client::Client;
use crate::error::{Refusal, reason};
use crate::metadata::TopicView;

/// How long a re-created topic may take to reach all nodes.
const GRACE: Duration = Duration::from_millis(500);

/// The timeout for refreshing a cached topic.
const CACHED_REFRESH_TIMEOUT: Duration = Duration::from_secs(1);

/// Returns a topic's current metadata. Waits up to `topic_wait` for an unknown topic to be created,
/// and retries other errors until `deadline`.
///
/// The cache may describe a deleted topic with the same name, so it is used only if the refresh
/// fails.
pub(crate) async fn find(
    client: &Client,
    topic: &str,
    topic_wait: Duration,
    deadline: Instant,
) -> Result<Arc<TopicView>, Refusal> {
    let shared = &client.shared;
    let (metadata, connections, env) = (&shared.metadata, &shared.connections, &shared.env);
    let cached = metadata.cached(topic);
    let wait_until = env.now() + if cached.is_some() { topic_wait.max(GRACE) } else { topic_wait };
    let mut failures = 0;
    loop {
        let found = match &cached {
            Some(cached) => {
                let refreshed = metadata.refresh(connections, topic, cached.generation);
                let timed_out = |_| Err(Refusal::connection("the metadata refresh timed out"));
                tokio::time::timeout(CACHED_REFRESH_TIMEOUT, refreshed)
                    .await
                    .unwrap_or_else(timed_out)
            }
            None => metadata.lookup(connections, &shared.config, topic, deadline).await,
        };
        let refusal = match (found, &cached) {
            (Ok(view), _) => return Ok(view),
            (Err(refusal), cached) if refusal.reason() != reason::UNKNOWN_TOPIC => {
                return cached.clone().ok_or(refusal);
            }
            (Err(refusal), _) => refusal,
        };
        let now = env.now();
        if now >= wait_until {
            return Err(refusal);
        }
        if failures == 0 && topic_wait > GRACE {
            tracing::warn!(topic, ?topic_wait, "the topic does not exist yet; waiting for it");
        }
        failures += 1;
        let next = now + shared.config.retry.backoff(failures, env);
        tokio::time::sleep_until(next.min(wait_until)).await;
    }
}
