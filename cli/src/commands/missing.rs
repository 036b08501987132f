//! `auth missing`: the permissions that clients lacked according to the audit log and still lack,
//! with the commands that grant them.

mod report;
mod tally;

use std::collections::BTreeMap;

use highwater_client::{AclCheck, Admin, Auth, FetchOptions, Fetched, Start, reason};

use self::report::Report;
use self::tally::Tally;
use super::Session;
use crate::failure::Failure;
use crate::output::{self, notice};

const AUDIT_TOPIC: &str = "__audit";
/// The number of checks in one call. Each call gets the full `--timeout`.
const CHECKS_PER_CALL: usize = 1_000;

pub(super) async fn run(
    session: &Session,
    admin: &Admin,
    since_ms: Option<i64>,
) -> Result<(), Failure> {
    let unflushed = session.with_timeout("flushing the audit log", admin.flush_audit()).await?;
    // Listing the rules also brings the node's metadata up to date, in case the flush has just
    // created the audit topic.
    super::acl::list(session, admin).await?;
    let tally = read_audit_log(session, admin, since_ms).await?;

    let checks: Vec<AclCheck> = tally.checks().into_iter().collect();
    let mut decisions = BTreeMap::new();
    for checks in checks.chunks(CHECKS_PER_CALL) {
        let checked = admin.check_acls(checks);
        let checked = session.with_timeout("evaluating the rules", checked).await?;
        decisions.extend(checks.iter().cloned().zip(checked));
    }

    let mut gaps = tally.gaps();
    gaps.extend(
        unflushed.iter().map(|(node, cause)| {
            format!("the latest records of node {node} may be missing: {cause}")
        }),
    );
    if session.with_timeout("reading the authorization state", admin.auth()).await?.0 == Auth::Open
    {
        gaps.push("nothing is recorded under 'auth open'; run 'broker-cli auth observe'".into());
    }
    let report = Report::new(&tally, &decisions, gaps);
    for gap in &report.gaps {
        notice(&format!("warning: the list is incomplete: {gap}"));
    }
    output::show(session.format(), &report, Report::to_text)
}

/// Reads the audit log up to its high watermark at the time of the first fetch.
async fn read_audit_log(
    session: &Session,
    admin: &Admin,
    since_ms: Option<i64>,
) -> Result<Tally, Failure> {
    let mut tally = Tally::new(since_ms);
    let mut start = since_ms.map_or(Start::Earliest, Start::Timestamp);
    let mut end = None;
    loop {
        let fetch = admin.fetch(AUDIT_TOPIC, 0, FetchOptions { start, ..FetchOptions::default() });
        let Fetched { events, next_offset, high_watermark, .. } =
            match session.with_timeout("reading the audit log", fetch).await {
                // The topic is created with its first record.
                Err(failure) if end.is_none() && failure.has_reason(reason::UNKNOWN_TOPIC) => break,
                fetched => fetched?,
            };
        events.iter().for_each(|event| tally.add(event.value.as_deref().unwrap_or_default()));
        if next_offset >= *end.get_or_insert(high_watermark) {
            break;
        }
        start = Start::Offset(next_offset);
    }
    Ok(tally)
}
