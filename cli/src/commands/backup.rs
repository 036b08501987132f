//! Dispatch and shared helpers for `broker-cli backup`. `docs/guides/backups.md` states the
//! guarantees.

mod create;
mod inspect;
mod latest;
mod prune;
mod restore;
mod schedules;

use highwater_client::{Admin, Auth, Right};

pub(super) use self::restore::restore_topic;
use super::{Session, report};
use crate::args::Backup;
use crate::failure::{Exit, Failure};
use crate::manifest::matches_any;
use crate::output::{self, count};

/// The size of one fetch or restore request, unless a single batch is larger.
const REQUEST_BYTES: u32 = 3 << 20;
/// The number of partitions copied concurrently. With [`REQUEST_BYTES`], this bounds memory.
const CONCURRENT_PARTITIONS: usize = 3;
/// The number of small requests in flight.
const CONCURRENT_REQUESTS: usize = 32;

pub(crate) async fn run(session: &Session, subcommand: Backup) -> Result<(), Failure> {
    match subcommand {
        Backup::Create(arguments) => create::run(session, &arguments).await,
        Backup::List { location } => inspect::list(session, &location).await,
        Backup::Verify { location, run } => inspect::verify(session, &location, run).await,
        Backup::Restore(arguments) => restore::run(session, &arguments).await,
        Backup::Prune(arguments) => prune::run(session, &arguments).await,
    }
}

/// Whether `--topics` selects a topic; without patterns it selects all.
fn is_selected(patterns: &[String], name: &str) -> bool {
    patterns.is_empty() || matches_any(patterns, name)
}

/// Fails if a `--topics` pattern matches none of the topics in `source`.
fn check_patterns(patterns: &[String], names: &[&str], source: &str) -> Result<(), Failure> {
    let is_unmatched = |pattern: &&String| {
        !names.iter().any(|name| matches_any(std::slice::from_ref(pattern), name))
    };
    match patterns.iter().find(is_unmatched) {
        Some(pattern) => {
            let message =
                format!("--topics '{}' matches no topic in {source}", pattern.escape_debug());
            Err(Failure::new(Exit::NotFound, message)
                .hint("give a name or a prefix with '*', and repeat --topics for each"))
        }
        None => Ok(()),
    }
}

pub(super) async fn enforces_permissions(
    session: &Session,
    admin: &Admin,
) -> Result<bool, Failure> {
    let (auth, _) = session.with_timeout("checking permissions", admin.auth()).await?;
    Ok(auth == Auth::On)
}

/// Whether the caller lacks `permission`. Returns false if the resource name cannot be written as a
/// permission; the broker still checks the request that uses it.
pub(super) async fn lacks_permission(
    session: &Session,
    admin: &Admin,
    permission: &str,
) -> Result<bool, Failure> {
    let Ok(right) = permission.parse::<Right>() else { return Ok(false) };
    Ok(!session.with_timeout("checking permissions", admin.explain(None, &right)).await?.is_allowed)
}

fn warn(text: impl std::fmt::Display) {
    output::notice(&format!("warning: {text}"));
}
