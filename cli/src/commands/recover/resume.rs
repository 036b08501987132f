//! `cluster recover --resume-cleanup`: unsets `cleanup.paused` in all topics.

use std::collections::BTreeMap;

use highwater_client::inspection::Change;
use highwater_client::reason;
use serde_json::json;

use crate::commands::backup::{enforces_permissions, lacks_permission};
use crate::commands::{Session, losses, report};
use crate::deletion::Loss;
use crate::failure::{Exit, Failure};
use crate::output::{count, notice};

const PAUSED: &str = "cleanup.paused";

pub(crate) async fn run(session: &Session, is_dry_run: bool) -> Result<(), Failure> {
    let admin = session.connect().await?.admin();
    // Another user's listing could lack topics.
    if enforces_permissions(session, &admin).await?
        && lacks_permission(session, &admin, "admin cluster").await?
    {
        return Err(Failure::new(Exit::NotAllowed, "permission 'admin cluster' is missing").hint(
            format!("resume one topic with 'broker-cli topic alter TOPIC --unset {PAUSED}'"),
        ));
    }
    let topics = session.with_timeout("listing topics", admin.list_topics_at_leader()).await?;
    let (set, unset) = (BTreeMap::<String, String>::new(), vec![PAUSED.to_owned()]);
    let (mut names, mut changes, mut deletions) = (Vec::new(), Vec::new(), String::new());
    for topic in topics.into_iter().filter(|topic| topic.config.contains_key(PAUSED)) {
        let name = topic.name;
        let planned = admin.preview_topic_update(&name, set.clone(), unset.clone(), 0);
        let planned = match session.with_timeout(&format!("checking '{name}'"), planned).await {
            Err(failure) if failure.has_reason(reason::READ_ONLY_TOPIC) => {
                notice(&format!("note: '{name}' is mirrored, and resumes when its source does"));
                continue;
            }
            planned => planned?,
        };
        let loss = Loss::for_change(planned.deletion.as_ref());
        if let Some(loss) = loss.filter(|loss| loss.is_destructive) {
            deletions += &format!("; it {} in topic {name}", loss.summary);
            changes.push(Change::UpdateTopic {
                topic: name.clone(),
                set: set.clone(),
                unset: unset.clone(),
                partitions: 0,
            });
        }
        names.push(name);
    }
    let cleanup = format!("retention and compaction in {}", count(names.len(), "topic"));
    let effect = format!("resumes {cleanup}{deletions}");
    if is_dry_run {
        return session.preview(&effect);
    }
    if !changes.is_empty() {
        losses::confirm(session, &changes, &effect).await?;
    }
    for name in &names {
        let changed = admin.update_topic(name, set.clone(), unset.clone());
        session.with_timeout(&format!("changing '{name}'"), changed).await?;
    }
    report(session, &json!({"resumed": names}), &format!("resumed {cleanup}"))
}
