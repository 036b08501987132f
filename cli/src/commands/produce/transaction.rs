//! `produce --transaction`: publishes all of the input or none of it.

use std::time::Duration;

use highwater_client::{Client, TransactionError, reason};

use super::records::Records;
use super::{DELIVERY_TIMEOUT_MIN, LINGER, Publisher, Sink};
use crate::args::Produce;
use crate::commands::Session;
use crate::commands::diagnosis::diagnose_outage;
use crate::failure::Failure;
use crate::output::notice;
use crate::signals::interrupted;

/// How long to wait for a signal after the end of the input. Ctrl-C also kills the program that
/// writes to the pipe, and the end of its output can arrive before the signal.
const SIGNAL_GRACE: Duration = Duration::from_millis(25);

const NOTHING_PUBLISHED: &str = "the transaction was aborted, so no event was published";

pub(super) async fn run(
    session: &Session,
    client: &Client,
    name: &str,
    produce: &Produce,
    records: Records<'_>,
) -> Result<(), Failure> {
    let mut builder = client
        .transaction(name)
        .compression(produce.compression)
        .retry_on_disk_full(false)
        .linger(LINGER)
        .delivery_timeout(session.timeout.max(DELIVERY_TIMEOUT_MIN));
    if let Some(timeout) = produce.transaction_timeout {
        builder = builder.timeout(timeout);
    }
    let transaction = session.with_timeout("beginning the transaction", builder.begin()).await?;
    let (topic, partition) = (&*produce.topic, produce.partition);
    let sink = Sink::Transaction { transaction: &transaction, topic, partition };
    let mut publisher = Publisher::new(session, produce, sink);
    let publishing = async {
        publisher.run(records).await?;
        if let Some(failed) = publisher.take_failure() {
            return Err(diagnose_outage(client, failed.error).await);
        }
        tokio::time::sleep(SIGNAL_GRACE).await;
        Ok(())
    };
    let published = tokio::select! {
        biased;
        signal = interrupted() => Err(signal.map_or_else(Failure::from, |()| Failure::error("interrupted"))),
        published = publishing => published,
    };
    let report = publisher.report;
    report.clear_progress();
    if let Err(failure) = published {
        match transaction.abort().await {
            Ok(()) | Err(TransactionError::Fenced { .. }) => {}
            Err(error) => {
                notice(&format!("readers may wait until the transaction times out: {error}"))
            }
        }
        return Err(aborted(failure));
    }
    match transaction.commit().await {
        Ok(()) => {
            report.finish();
            Ok(())
        }
        Err(error) if error.may_have_been_written() => Err(Failure::from(error).hint(
            "all events were published or none: check with 'broker-cli transaction describe NAME'",
        )),
        Err(error) => Err(aborted(error.into())),
    }
}

/// Adds the hints for a transaction that did not commit.
fn aborted(failure: Failure) -> Failure {
    failure
        .hint_if(reason::OUTCOME_UNKNOWN, "check 'broker-cli cluster health'")
        .hint_if(
            reason::TRANSACTION_ABORTED,
            "if it timed out, pass a longer --transaction-timeout",
        )
        .hint_if(
            reason::PRODUCER_FENCED,
            "another producer has used the name, or the transaction exceeded --transaction-timeout",
        )
        .and_hint(NOTHING_PUBLISHED)
}
