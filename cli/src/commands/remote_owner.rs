//! `remote take-over`, which makes a cluster the owner of its objects in the store.

use highwater_client::escape;
use highwater_client::remote::TakeOverPlan;
use serde::Serialize;

use super::Session;
use crate::args::TakeOverRemote;
use crate::failure::Failure;
use crate::output::{self, count, human_bytes, human_duration_ms, or_dash, table};

/// The command's output.
#[derive(Serialize)]
struct Outcome {
    #[serde(flatten)]
    plan: TakeOverPlan,
    taken_over: bool,
}

pub(super) async fn run(session: &Session, args: TakeOverRemote) -> Result<(), Failure> {
    let admin = session.connect().await?.admin();
    // The client limits this call, which can take longer than the session's timeout.
    let planned = admin.plan_remote_take_over().await;
    let plan = planned.map_err(|error| Failure::from(error).context("counting the objects"))?;
    let mut taken_over = false;
    if !plan.was_owner && !args.dry_run {
        session.confirm(&effect(&plan))?;
        taken_over =
            session.with_timeout("taking over the store", admin.take_over_remote()).await?;
    }
    output::show(session.format(), &Outcome { plan, taken_over }, |outcome| {
        description(&outcome.plan, args.dry_run)
    })
}

/// Completes the sentence "This ...".
fn effect(plan: &TakeOverPlan) -> String {
    let events: u64 = plan.unused.iter().map(|it| it.events).sum();
    let bytes: u64 = plan.unused.iter().map(|it| it.bytes).sum();
    let mut text = format!("stops any other copy of this cluster from changing {}", plan.url);
    if !plan.unused.is_empty() {
        text += &format!(
            ", and after {} deletes {} of objects that this cluster does not use, with at least {}",
            human_duration_ms(plan.delete_after_ms),
            human_bytes(bytes),
            count(events, "event")
        );
    }
    if plan.unknown_partitions > 0 {
        text += &format!(" ({} could not be counted)", count(plan.unknown_partitions, "partition"));
    }
    text
}

fn description(plan: &TakeOverPlan, is_dry_run: bool) -> String {
    let url = escape::line(&plan.url);
    if plan.was_owner {
        return format!("this cluster already owns its objects in {url}\n");
    }
    let effect = escape::line(&effect(plan)).into_owned();
    let text = if is_dry_run {
        format!("nothing was done: a take-over {effect}\n")
    } else {
        format!("this cluster is now the owner, which {effect}\n")
    };
    if plan.unused.is_empty() {
        return text;
    }
    let rows = plan.unused.iter().map(|it| {
        let events = it.events.to_string();
        [or_dash(it.topic.as_ref()), it.topic_id.clone(), events, human_bytes(it.bytes)]
    });
    let unused = table(&["topic", "id", "events", "size"], rows);
    format!(
        "{text}\n{unused}\nto keep those events, run 'broker-cli topic restore' before they are deleted\n"
    )
}
