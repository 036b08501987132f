//! `cluster balance` and `cluster rebalance`.

use highwater_client::balance::{Balance, MoveProgress, MoveTotal, describe_reason};
use highwater_client::{Admin, quantity};

use super::Session;
use crate::args::BalanceMode;
use crate::failure::{Exit, Failure};
use crate::output::{self, bullets, count, human_bytes, list, table};
use crate::views::{BalanceView, CancellationView, ModeView, PlanView};

pub(crate) async fn show(session: &Session) -> Result<(), Failure> {
    let admin = session.connect().await?.admin();
    let balance = read(session, &admin).await?;
    output::show(session.format(), &BalanceView::from(&balance), |_| describe(&balance))
}

async fn read(session: &Session, admin: &Admin) -> Result<Balance, Failure> {
    let balance = session.with_timeout("reading the state of balancing", admin.balance()).await;
    balance.map_err(|failure| hint_on_timeout(failure, SLOW_PLAN_HINT))
}

pub(super) async fn mode(session: &Session, admin: &Admin) -> Result<BalanceMode, Failure> {
    Ok(read(session, admin).await?.is_on.into())
}

const SLOW_PLAN_HINT: &str = "planning takes longer in a large or busy cluster: try a longer \
    --timeout, or check 'broker-cli cluster health'";
const SLOW_START_HINT: &str = "some moves may have started, which 'broker-cli cluster balance' \
    shows; repeat the command with a longer --timeout to start the rest";

/// Replaces the default hint, which takes a missing response for an unreachable node.
fn hint_on_timeout(failure: Failure, hint: &str) -> Failure {
    if failure.exit_code() == Exit::TimedOut as u8 { failure.hint(hint) } else { failure }
}

fn describe(balance: &Balance) -> String {
    let mode = BalanceMode::from(balance.is_on);
    let mut text = format!("balancing  {mode}\nstate      {}\n", state(balance));
    if balance.bytes_left > 0 {
        let time = balance.time_left_ms.map_or_else(
            || "unknown, because moves have no rate limit".to_owned(),
            |ms| format!("at least {}", quantity::format_duration(ms.max(1), 2)),
        );
        text += &format!("to copy    {}\ntime left  {time}\n", human_bytes(balance.bytes_left));
    }
    if !balance.totals.is_empty() {
        let headings = ["reason", "moving", "planned", "to copy"];
        text += &format!("\n{}", table(&headings, balance.totals.iter().map(total_row)));
    }
    if !balance.moves.is_empty() {
        let headings = ["topic", "partition", "from", "to", "reason", "to copy", "state"];
        text += &format!("\n{}", table(&headings, balance.moves.iter().map(move_row)));
        if let unlisted @ 1.. = balance.moving().saturating_sub(balance.moves.len() as u64) {
            text += &format!("and {unlisted} more\n");
        }
    }
    if !balance.obstacles.is_empty() {
        text += &format!("\nobstacles\n{}", bullets(&balance.obstacles));
    }
    text
}

fn state(balance: &Balance) -> String {
    let (moving, planned) = (balance.moving(), balance.planned());
    match (moving, planned) {
        _ if balance.is_balanced() => "balanced".to_owned(),
        (0, 0) => "nothing is moving or planned".to_owned(),
        (0, _) => format!("not balanced: {} planned", count(planned, "move")),
        (_, 0) => format!("moving {}", count(moving, "partition")),
        (_, _) => format!("moving {}, and {planned} more planned", count(moving, "partition")),
    }
}

fn total_row(total: &MoveTotal) -> [String; 4] {
    [
        describe_reason(total.reason()).to_owned(),
        total.moving.to_string(),
        total.planned.to_string(),
        human_bytes(total.bytes_left),
    ]
}

fn move_row(progress: &MoveProgress) -> [String; 7] {
    let planned = progress.planned.clone().unwrap_or_default();
    [
        planned.topic,
        planned.partition.to_string(),
        list(&planned.from_node_ids),
        list(&planned.to_node_ids),
        describe_reason(progress.reason()).to_owned(),
        human_bytes(progress.bytes_left),
        match progress.waits_for.as_str() {
            "" => "moving".to_owned(),
            why => format!("waiting: {why}"),
        },
    ]
}

pub(crate) async fn set_mode(session: &Session, mode: BalanceMode) -> Result<(), Failure> {
    let admin = session.connect().await?.admin();
    let changed = admin.set_balance(mode == BalanceMode::On);
    session.with_timeout(&format!("turning balancing {mode}"), changed).await?;
    let text = match mode {
        BalanceMode::On => "balancing is on; 'cluster balance' shows what moves\n",
        BalanceMode::Off => {
            "balancing is off, and dead nodes are not replaced\n\
             moves in progress finish, unless 'cluster rebalance --cancel' ends them\n"
        }
    };
    output::show(session.format(), &ModeView { mode }, |_| text.to_owned())
}

pub(crate) async fn cancel(session: &Session) -> Result<(), Failure> {
    let admin = session.connect().await?.admin();
    let cancelled = session.with_timeout("cancelling moves", admin.cancel_moves()).await?;
    output::show(session.format(), &CancellationView::from(cancelled), describe_cancellation)
}

fn describe_cancellation(view: &CancellationView) -> String {
    let mut text = match view.cancelled {
        0 => "no move was cancelled\n".to_owned(),
        moves => format!(
            "cancelled {}: each partition returns to the nodes that it came from\n",
            count(moves, "move")
        ),
    };
    if view.continuing > 0 {
        text += &format!(
            "{} will continue: repairs, node removals, returns, and moves off a node that is down\n",
            count(view.continuing, "move")
        );
    }
    if view.mode == BalanceMode::On {
        text +=
            "balancing is on, and will start moves again; 'cluster balance off' prevents that\n";
    }
    text
}

pub(crate) async fn rebalance(session: &Session, execute: bool) -> Result<(), Failure> {
    let admin = session.connect().await?.admin();
    let (context, hint) = if execute {
        ("starting a rebalance", SLOW_START_HINT)
    } else {
        ("planning a rebalance", SLOW_PLAN_HINT)
    };
    let plan = session.with_timeout(context, admin.rebalance(execute)).await;
    let plan = PlanView::from(plan.map_err(|failure| hint_on_timeout(failure, hint))?);
    if plan.moves.is_empty() {
        // A plan skips the partitions that are moving.
        let moving = read(session, &admin).await.map_or(0, |balance| balance.moving());
        return output::show(session.format(), &plan, |_| match moving {
            0 => "already balanced, nothing to move\n".to_owned(),
            _ => format!("nothing more to move; {} in progress\n", count(moving, "move")),
        });
    }
    output::show(session.format(), &plan, plan_table)?;
    if execute {
        output::notice(&describe_start(plan.started as usize, plan.moves.len()));
    } else {
        output::notice("nothing has moved; add --execute to start the moves");
    }
    Ok(())
}

fn describe_start(started: usize, planned: usize) -> String {
    if started < planned {
        format!(
            "warning: only {started} of {planned} moves started; repeat the command for the rest"
        )
    } else {
        format!("{started} of {planned} moves started; 'cluster balance' shows their progress")
    }
}

fn plan_table(plan: &PlanView) -> String {
    table(
        &["topic", "partition", "from", "to"],
        plan.moves.iter().map(|planned| {
            [
                planned.topic.clone(),
                planned.partition.to_string(),
                list(&planned.from),
                list(&planned.to),
            ]
        }),
    )
}

#[cfg(test)]
mod tests {
    use highwater_client::balance::MoveReason;
    use highwater_client::{AdminError, Refusal, reason};
    use insta::assert_snapshot;

    use super::*;

    fn busy_cluster() -> Balance {
        let mut total = MoveTotal::default();
        total.set_reason(MoveReason::TopicSpread);
        (total.moving, total.planned, total.bytes_left) = (2, 5, 3 << 30);
        let mut progress = MoveProgress::default();
        progress.set_reason(MoveReason::TopicSpread);
        (progress.bytes_left, progress.waits_for) = (1 << 20, "node 4 is down".to_owned());
        let planned = progress.planned.get_or_insert_default();
        planned.topic = "orders".to_owned();
        (planned.from_node_ids, planned.to_node_ids) = (vec![1, 2], vec![4, 2]);
        let mut balance = Balance::default();
        (balance.is_on, balance.bytes_left, balance.time_left_ms) = (true, 3 << 30, Some(90_500));
        (balance.totals, balance.moves) = (vec![total], vec![progress]);
        balance.obstacles = vec!["rack 'a\nb' is down".to_owned()];
        balance
    }

    #[test]
    fn report_shows_totals_moves_and_obstacles() {
        assert_snapshot!(describe(&busy_cluster()), @r"
        balancing  on
        state      moving 2 partitions, and 5 more planned
        to copy    3.0 GiB
        time left  at least 1m 30s

        REASON        MOVING  PLANNED  TO COPY
        topic spread  2       5        3.0 GiB

        TOPIC   PARTITION  FROM  TO    REASON        TO COPY  STATE
        orders  0          1, 2  4, 2  topic spread  1.0 MiB  waiting: node 4 is down
        and 1 more

        obstacles
        - rack 'a\nb' is down
        ");
        let json = serde_json::to_string(&BalanceView::from(&busy_cluster())).unwrap();
        assert_snapshot!(json, @r#"{"mode":"on","balanced":false,"moving":2,"planned":5,"bytes_left":3221225472,"time_left_ms":90500,"totals":[{"reason":"topic_spread","moving":2,"planned":5,"bytes_left":3221225472}],"moves":[{"topic":"orders","partition":0,"from":[1,2],"to":[4,2],"reason":"topic_spread","bytes_left":1048576,"waits_for":"node 4 is down"}],"obstacles":["rack 'a\nb' is down"]}"#);
    }

    #[test]
    fn cluster_is_balanced_only_without_moves_and_obstacles() {
        let mut balance = busy_cluster();
        balance.totals[0].moving = 0;
        assert_eq!(state(&balance), "not balanced: 5 moves planned");
        balance.totals.clear();
        assert_eq!(state(&balance), "nothing is moving or planned");
        balance.obstacles.clear();
        assert_eq!(state(&balance), "balanced");
    }

    #[test]
    fn cancellation_says_what_continues_and_what_starts_again() {
        let describe = |continuing, mode| {
            describe_cancellation(&CancellationView { cancelled: 2, continuing, mode })
        };
        assert_eq!(describe(0, BalanceMode::Off).lines().count(), 1);
        let text = describe(3, BalanceMode::On);
        assert!(text.contains("3 moves will continue") && text.contains("again"), "{text}");
    }

    #[test]
    fn partly_started_plan_is_a_warning() {
        assert!(describe_start(30, 151).starts_with("warning: only 30 of 151"));
        assert!(describe_start(151, 151).starts_with("151 of 151"));
    }

    #[test]
    fn missing_response_does_not_blame_a_node() {
        let hint = |reason: &str| {
            let mut refusal = Refusal::from_detail(&Default::default());
            refusal.reason = reason.to_owned();
            format!("{:?}", hint_on_timeout(AdminError::Refused(refusal).into(), SLOW_START_HINT))
        };
        let timeout = hint(reason::CONNECTION);
        assert!(timeout.contains("may have started") && !timeout.contains("unreachable"));
        assert!(!hint(reason::NOT_ALLOWED).contains("may have started"));
    }
}
