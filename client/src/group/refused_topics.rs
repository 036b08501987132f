//! The topics that a member has to leave out when it rejoins.
//!
//! A coordinator rejects the whole join if one topic was deleted or may no longer be read, and the
//! error has no field for that topic. The member finds it by fetching, and keeps reading the others.

use std::time::Duration;

use futures::future::join_all;
use tokio::time::Instant;

use crate::client::Client;
use crate::error::{AdminError, reason};
use crate::types::{FetchOptions, Start};

/// The interval between checks of the topics that are left out, and the timeout of a check.
pub(super) const CHECK_INTERVAL: Duration = Duration::from_secs(2);

/// Returns whether an error with this reason can concern only some of a member's topics.
pub(super) fn is_about_a_topic(reason: &str) -> bool {
    matches!(reason, reason::UNKNOWN_TOPIC | reason::NOT_ALLOWED)
}

/// Returns those of `topics` that the brokers refuse before the deadline.
pub(super) async fn find(client: &Client, topics: Vec<String>, deadline: Instant) -> Vec<String> {
    let checks = topics.into_iter().map(|topic| async move {
        let error = fetch(client, &topic, deadline).await?.err()?;
        is_about_a_topic(error.reason()).then(|| {
            tracing::warn!(topic, %error, "the group member cannot read one of its topics");
            topic
        })
    });
    join_all(checks).await.into_iter().flatten().collect()
}

/// Completes when one of `topics` can be read.
pub(super) async fn wait_for_any(client: Client, topics: Vec<String>) {
    for topic in topics.iter().cycle() {
        tokio::time::sleep(CHECK_INTERVAL).await;
        let deadline = client.shared.env.now() + CHECK_INTERVAL;
        if let Some(Ok(())) = fetch(&client, topic, deadline).await {
            return;
        }
    }
    std::future::pending().await
}

async fn fetch(client: &Client, topic: &str, deadline: Instant) -> Option<Result<(), AdminError>> {
    let options = FetchOptions { start: Start::Latest, records_max: 1, ..Default::default() };
    let fetched = tokio::time::timeout_at(deadline, client.admin().fetch(topic, 0, options)).await;
    Some(fetched.ok()?.map(drop))
}
