//! The `transaction` subcommands: `list`, `describe` and `abort`.

use std::collections::BTreeMap;
use std::num::NonZeroUsize;

use highwater_client::views::transaction::{
    AbortOutcomeView, TransactionSummaryView, TransactionView,
};
use highwater_client::{
    Admin, TransactionDescription, TransactionFilter, TransactionState, escape,
};

use super::Session;
use crate::args::{Transaction, TransactionFilterArgs};
use crate::failure::Failure;
use crate::output::{self, Format, human_duration_ms, notice, or_dash, table};
use crate::position::Timestamp;
use crate::views;

pub(crate) async fn run(session: &Session, subcommand: Transaction) -> Result<(), Failure> {
    let admin = session.connect().await?.admin();
    match subcommand {
        Transaction::List { filter, count } => {
            let count = count.map_or(usize::MAX, NonZeroUsize::get);
            let listed = list(session, &admin, to_filter(filter), count).await?;
            output::show(session.format(), &listed, |listed| list_table(listed))
        }
        Transaction::Describe { name } => {
            let view = views::transaction(describe(session, &admin, &name).await?);
            output::show(session.format(), &view, description)
        }
        Transaction::Abort { name, dry_run } => {
            let transaction = describe(session, &admin, &name).await?;
            let state = transaction.state;
            let aborted = match (plan_abort(transaction), dry_run) {
                (Some((_, loss)), true) => return session.preview(&loss),
                (Some((started_at_ms, loss)), false) => {
                    session.confirm(&loss)?;
                    // The producer may have begun another transaction while the prompt was waiting.
                    let aborted = admin.abort_transaction_started_at(&name, started_at_ms);
                    session.with_timeout(&format!("aborting transaction '{name}'"), aborted).await?
                }
                (None, _) => false,
            };
            match session.format() {
                Format::Table if aborted => notice(&format!("aborted transaction '{name}'")),
                Format::Table => {
                    notice(&format!("nothing was aborted: {}", why_not_aborted(&name, state)))
                }
                format => output::data(format, &AbortOutcomeView { name, aborted })?,
            }
            Ok(())
        }
    }
}

fn to_filter(args: TransactionFilterArgs) -> TransactionFilter {
    let states = if args.open { TransactionState::OPEN } else { &args.states };
    let filter = TransactionFilter::default().states(states).producer_ids(&args.producer_ids);
    let filter = filter.prefix(args.prefix.unwrap_or_default());
    match args.open_for {
        Some(time) => filter.open_for(time),
        None => filter,
    }
}

/// Returns the first `count` matches. The timeout applies to each page.
async fn list(
    session: &Session,
    admin: &Admin,
    filter: TransactionFilter,
    count: usize,
) -> Result<Vec<TransactionSummaryView>, Failure> {
    let (mut listed, mut next) = (Vec::new(), Some(filter));
    while let Some(filter) = next.filter(|_| listed.len() < count) {
        let page = admin.list_transactions(filter);
        let page = session.with_timeout("listing transactions", page).await?;
        listed
            .extend(page.transactions.into_iter().map(views::transaction).map(|view| view.summary));
        next = page.next;
    }
    listed.truncate(count);
    Ok(listed)
}

async fn describe(
    session: &Session,
    admin: &Admin,
    name: &str,
) -> Result<TransactionDescription, Failure> {
    let context = format!("describing transaction '{name}'");
    session.with_timeout(&context, admin.describe_transaction(name)).await
}

/// Returns when the ongoing transaction started, if there is one, and what aborting it does.
fn plan_abort(transaction: TransactionDescription) -> Option<(i64, String)> {
    let is_ongoing = transaction.state == TransactionState::Ongoing;
    let summary = views::transaction(transaction).summary;
    let name = &summary.name;
    let started_at_ms = summary.started_at_ms.filter(|_| is_ongoing)?;
    let loss = format!(
        "aborts transaction '{name}', which has been open for {}, and discards what it wrote to {}",
        human_duration_ms(summary.open_ms.unwrap_or_default()),
        output::count(summary.partition_count, "partition"),
    );
    Some((started_at_ms, loss))
}

fn why_not_aborted(name: &str, state: TransactionState) -> String {
    let outcome = match state {
        TransactionState::PrepareCommit => "commits",
        TransactionState::PrepareAbort => "aborts",
        TransactionState::CompleteCommit => return format!("transaction '{name}' has committed"),
        TransactionState::CompleteAbort => {
            return format!("transaction '{name}' was aborted earlier");
        }
        _ => return format!("transaction '{name}' has already ended, or has not begun"),
    };
    format!(
        "the outcome of transaction '{name}' is already decided: it {outcome}, and stays open until \
         each of its partitions has stored that. If this takes long, check 'broker-cli cluster health'"
    )
}

fn list_table(transactions: &[TransactionSummaryView]) -> String {
    let row = |transaction: &TransactionSummaryView| {
        [
            transaction.name.clone(),
            transaction.state.to_owned(),
            or_dash(transaction.open_ms.map(human_duration_ms)),
            human_duration_ms(transaction.timeout_ms),
            transaction.partition_count.to_string(),
            transaction.producer_id.to_string(),
            transaction.coordinator.to_string(),
        ]
    };
    let headings =
        ["transaction", "state", "open for", "timeout", "partitions", "producer", "coordinator"];
    table(&headings, transactions.iter().map(row))
}

fn description(TransactionView { summary, partitions }: &TransactionView) -> String {
    let mut text =
        format!("transaction  {}\nstate        {}\n", escape::line(&summary.name), summary.state);
    if let Some((started_at_ms, open_ms)) = summary.started_at_ms.zip(summary.open_ms) {
        let (open_for, since) = (human_duration_ms(open_ms), Timestamp(started_at_ms));
        text += &format!("open for     {open_for}, since {since}\n");
    }
    text += &format!(
        "timeout      {}\nproducer     {}, epoch {}\ncoordinator  node {}\n",
        human_duration_ms(summary.timeout_ms),
        summary.producer_id,
        summary.producer_epoch,
        summary.coordinator,
    );
    let mut by_topic: BTreeMap<&str, Vec<u32>> = BTreeMap::new();
    for participant in partitions {
        by_topic.entry(&participant.topic).or_default().push(participant.partition);
    }
    if !by_topic.is_empty() {
        let row = |(topic, numbers): (&str, Vec<u32>)| [topic.to_owned(), output::list(&numbers)];
        text += &format!("\n{}", table(&["topic", "partitions"], by_topic.into_iter().map(row)));
    }
    let hidden = (summary.partition_count as usize).saturating_sub(partitions.len());
    if hidden > 0 {
        text +=
            &format!("\nhidden or deleted topics have {}\n", output::count(hidden, "partition"));
    }
    text
}
