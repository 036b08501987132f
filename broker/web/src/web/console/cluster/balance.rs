//! Shows what `broker-cli cluster balance` does, switches the mode, and cancels moves.

use std::sync::Arc;

use axum::extract::{Request, State};
use axum::response::Response;
use highwater_wire::balance::describe_reason;
use highwater_wire::quantity::format_duration;
use highwater_wire::v1;
use maud::{Html, html};

use super::{health, nodes};
use crate::error::BrokerError;
use crate::service::{Action, HIDDEN_TOPIC};
use crate::web::Web;
use crate::web::caller::Caller;
use crate::web::console::Column::{Number, Text};
use crate::web::console::topics::topic;
use crate::web::console::ui::parts::{Tone, badge};
use crate::web::console::ui::text::{count, number, size};
use crate::web::console::{command, head, redirect, table};
use crate::web::http_error::HttpError;

/// The moves in progress that the page lists. The rest are only counted.
const MOVES_LISTED_MAX: usize = 20;

/// Renders the state of balancing. The nodes must appear in an outage too, so an error is only
/// shown.
pub(super) fn section(
    web: &Web,
    caller: &Caller,
    balance: Result<v1::GetBalanceResponse, BrokerError>,
) -> Html {
    match balance {
        Ok(balance) => report(&balance, web.may(caller, Action::AlterCluster)),
        Err(error) => html! {
            h2 { "Balancing" }
            p.notice.busy { "The state of balancing is unknown: " (HttpError::from(error).detail) }
        },
    }
}

fn report(balance: &v1::GetBalanceResponse, may_change: bool) -> Html {
    let moving: i64 = balance.totals.iter().map(|total| i64::from(total.moving)).sum();
    let planned: i64 = balance.totals.iter().map(|total| i64::from(total.planned)).sum();
    let (tone, mode, opposite) =
        if balance.is_on { (Tone::Good, "on", "off") } else { (Tone::Neutral, "off", "on") };
    html! {
        div.title {
            h2 { "Balancing " (badge(tone, mode)) }
            @if may_change {
                div.actions {
                    @if moving > 0 {
                        form method="post" action="/balance/cancel" { button.button { "Cancel moves" } }
                    } @else {
                        a.button href="/rebalance" { "Plan a rebalance" }
                    }
                    form method="post" action="/balance" {
                        button.button name="mode" value=(opposite) { "Turn " (opposite) }
                    }
                }
            }
        }
        @if moving + planned == 0 { p { "No partition is moving, and no move is planned." } } @else {
            p {
                (count(moving, "partition")) " moving and " (number(planned))
                @if balance.is_on { " planned" } @else { " that balancing would move" }
                ", with " (size(balance.bytes_left)) " left to copy."
                @if let Some(left_ms) = balance.time_left_ms.filter(|ms| *ms >= 1_000) {
                    " That takes at least " (format_duration(left_ms, 2)) "."
                }
            }
            (totals(&balance.totals))
        }
        @if !balance.obstacles.is_empty() {
            div.notice.busy { (health::lines("Obstacles:", balance.obstacles.iter().collect())) }
        }
        @if !balance.moves.is_empty() { (moves(&balance.moves, moving)) }
        (command("broker-cli cluster balance"))
    }
}

fn totals(totals: &[v1::MoveTotal]) -> Html {
    let rows = html! {
        table.stack {
            (head(&[Text("Reason"), Number("Moving"), Number("Planned"), Number("Left")]))
            tbody { @for total in totals { tr {
                th scope="row" { (describe_reason(total.reason())) }
                td.number data-label="Moving" { (number(total.moving)) }
                td.number data-label="Planned" { (number(total.planned)) }
                td.number data-label="Left" { (size(total.bytes_left)) }
            } } }
        }
    };
    table("Moves by reason", rows)
}

/// Renders the first of `all` moves in progress, beginning with those that cannot continue.
fn moves(moves: &[v1::MoveProgress], all: i64) -> Html {
    let mut listed: Vec<_> =
        moves.iter().filter_map(|it| Some((it.planned.as_ref()?, it))).collect();
    listed.sort_by_key(|(_, progress)| progress.waits_for.is_empty());
    listed.truncate(MOVES_LISTED_MAX);
    let unlisted = all.saturating_sub_unsigned(listed.len() as u64);
    let rows = html! {
        table.stack {
            (head(&[
                Text("Partition"), Text("From nodes"), Text("To nodes"), Text("Reason"), Number("Left"),
                Text("Waits because"),
            ]))
            tbody { @for (planned, progress) in &listed { tr {
                (move_cells(planned))
                td data-label="Reason" { (describe_reason(progress.reason())) }
                td.number data-label="Left" { (size(progress.bytes_left)) }
                td.busy data-label="Waits because" { (progress.waits_for) }
            } } }
        }
    };
    html! {
        h3 { "In progress" }
        (table("Moves in progress", rows))
        @if unlisted > 0 { p.none { "and " (number(unlisted)) " more" } }
    }
}

/// Renders the columns "Partition", "From nodes" and "To nodes".
pub(super) fn move_cells(planned: &v1::PlannedMove) -> Html {
    let name = html! { (planned.topic) "/" (planned.partition) };
    html! {
        th scope="row" {
            @if planned.topic == HIDDEN_TOPIC { (name) } @else {
                a href=(topic::Tab::PARTITIONS.path(&planned.topic)) { (name) }
            }
        }
        td data-label="From nodes" { (nodes::ids(&planned.from_node_ids)) }
        td data-label="To nodes" { (nodes::ids(&planned.to_node_ids)) }
    }
}

pub(in crate::web) async fn switch(
    State(web): State<Arc<Web>>,
    caller: Caller,
    request: Request,
) -> Result<Response, HttpError> {
    let fields = web.read_form(request, &["mode"]).await?;
    let Some(mode @ ("on" | "off")) = fields.text("mode") else {
        return Err(HttpError::invalid("mode", "must be on or off"));
    };
    web.service.cluster().set_balance(&caller.principal, mode == "on").await?;
    Ok(redirect(&format!("/nodes?done={mode}")))
}

pub(in crate::web) async fn cancel(
    State(web): State<Arc<Web>>,
    caller: Caller,
    request: Request,
) -> Result<Response, HttpError> {
    web.read_form(request, &[]).await?;
    let outcome = web.service.cluster().cancel_moves(&caller.principal).await?;
    Ok(redirect(match (outcome.cancelled, outcome.is_on) {
        (0, _) => "/nodes?done=uncancelled",
        (_, true) => "/nodes?done=cancelled-on",
        (_, false) => "/nodes?done=cancelled",
    }))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn large_report_stays_small_and_lists_a_waiting_move_first() {
        let (mut balance, mut total) =
            (v1::GetBalanceResponse::default(), v1::MoveTotal::default());
        (total.moving, total.planned) = (3_000, 27_000);
        total.set_reason(v1::MoveReason::Racks);
        (balance.is_on, balance.totals) = (true, vec![total]);
        (balance.bytes_left, balance.time_left_ms) = (3 << 30, Some(90_400));
        balance.obstacles = vec!["all of rack '<b>' is down".to_owned()];
        balance.moves = vec![v1::MoveProgress::default(); 100];
        for (progress, partition) in balance.moves.iter_mut().zip(0..) {
            let topic = HIDDEN_TOPIC.to_owned();
            progress.planned = Some(v1::PlannedMove { topic, partition, ..Default::default() });
        }
        balance.moves[99].waits_for = "node 7 is down".to_owned();

        let page = report(&balance, false).into_string();
        for expected in [
            "3,000 partitions moving and 27,000 planned, with 3.0 GiB left to copy. That takes at least 1m 30s.",
            "rack '&lt;b&gt;' is down",
            r#"<tbody><tr><th scope="row">(hidden)/99<"#,
            "and 2,980 more",
        ] {
            assert!(page.contains(expected), "{expected} is not in {page}");
        }
        assert!(page.len() < 10_000 && !page.contains("<form") && !page.contains("href"), "{page}");
    }
}
