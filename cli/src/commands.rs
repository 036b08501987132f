//! Dispatches subcommands, and defines the [`Session`] that they share.

mod access;
mod acl;
mod apply;
mod backup;
mod balance;
pub(crate) mod cluster;
mod confirmation;
mod consume;
mod dead_letters;
mod diagnosis;
mod drain;
mod export;
mod finalize;
mod group;
mod health;
mod init;
mod losses;
mod lost_events;
mod mirror;
mod missing;
mod nodes;
mod offsets;
mod produce;
pub(crate) mod profile;
mod queue;
mod queue_update;
mod quota;
mod recover;
mod remote;
mod remote_list;
mod remote_owner;
mod remote_rebuild;
mod schedule;
mod schema;
mod service;
mod topic;
mod transaction;

use std::collections::BTreeSet;
use std::path::PathBuf;
use std::sync::{Mutex, Once, PoisonError};
use std::time::Duration;

use highwater_client::{
    Admin, AdminError, Client, ClientBuilder, ConnectError, LostEvents, RetryPolicy, RoutingNotice,
    SERVERS_VARIABLE, reason,
};
use serde::Serialize;

use self::health::Stop;
use crate::args::{Cluster, Command, Global, clean_value, env_var};
use crate::env;
use crate::failure::{Exit, Failure};
use crate::output::{self, Format};
use crate::profile::{self as profiles, Profile, Profiles, Source, read_secret};
use crate::views::VersionView;
use crate::wrong_port;

/// The backoff between attempts in [`Session::change_with_retry`].
const RETRY_BACKOFF: Duration = Duration::from_millis(200);

/// A likely misspelling of [`SERVERS_VARIABLE`], since the flag is `--server`. Ignoring it silently
/// would send commands to the wrong cluster.
const MISSPELLED_VARIABLE: &str = "HIGHWATER_SERVER";

/// Warns once of each gap, although a command may look an offset up before it reads there.
fn warn_of_lost_events(lost: &LostEvents) {
    static SEEN: Mutex<BTreeSet<(String, u32, i64)>> = Mutex::new(BTreeSet::new());
    let gap = (lost.topic.clone(), lost.partition, lost.offsets.end);
    consume::note_missed_events();
    if SEEN.lock().unwrap_or_else(PoisonError::into_inner).insert(gap) {
        output::notice(&format!("warning: {lost}"));
    }
}

/// Completes when an address has led to another cluster than the earlier ones.
static OTHER_CLUSTER: Once = Once::new();

/// Prints the first notice of each kind, since a command may use several clients.
fn print_routing_notice(notice: &RoutingNotice) {
    static FORWARDING: Once = Once::new();
    let (printed, label) = match notice {
        RoutingNotice::Forwarding { .. } => (&FORWARDING, "note"),
        _ => (&OTHER_CLUSTER, "warning"),
    };
    printed.call_once(|| output::notice(&format!("{label}: {notice}")));
}

/// The connection settings and global options of one invocation.
#[derive(Debug)]
pub(crate) struct Session {
    /// The addresses, TLS files and credentials to connect with.
    profile: Profile,
    /// The setting that selected the addresses.
    source: Source,
    /// The password to set for another user, from `--password-file` without `--user`.
    new_password_file: Option<PathBuf>,
    /// How long to wait for the cluster.
    pub(crate) timeout: Duration,
    /// Whether `--yes` was given.
    pub(crate) yes: bool,
    /// The format that `-o` selects.
    output: Option<Format>,
}

impl Session {
    /// Resolves the connection settings without connecting.
    pub(crate) fn new(global: Global, output: Option<Format>) -> Result<Self, Failure> {
        if env_var(MISSPELLED_VARIABLE).is_some() && env_var(SERVERS_VARIABLE).is_none() {
            output::notice(&format!(
                "the variable {MISSPELLED_VARIABLE} is ignored; did you mean {SERVERS_VARIABLE}?"
            ));
        }
        let (profile, source) = profiles::resolve(
            global.server.and_then(clean_value),
            global.profile.and_then(clean_value).as_deref(),
            env_var(SERVERS_VARIABLE),
            || match crate::args::config_file() {
                Some(path) => Profiles::load(&path),
                None => Ok(Profiles::default()),
            },
        )?;
        let profile = profile.with_tls(global.tls);
        let mut credentials = global.credentials;
        // Without a user to log in as, `--password-file` holds the password to set.
        let new_password_file = match (&credentials.as_user, &profile.user) {
            (None, None) => credentials.password_file.take(),
            _ => None,
        };
        let profile = profile.with_credentials(credentials);
        let (timeout, yes) = (global.timeout, global.yes);
        Ok(Self { profile, source, new_password_file, timeout, yes, output })
    }

    /// Reads the password to set for a user, from `explicit_file` or else from `--password-file`.
    pub(crate) fn new_password(
        &self,
        explicit_file: Option<PathBuf>,
    ) -> Result<Option<String>, Failure> {
        explicit_file
            .as_ref()
            .or(self.new_password_file.as_ref())
            .map(|path| read_secret(path))
            .transpose()
    }

    /// Connects to the cluster within the timeout.
    pub(crate) async fn connect(&self) -> Result<Client, Failure> {
        self.connect_with(self.builder()?).await
    }

    async fn connect_with(&self, builder: ClientBuilder) -> Result<Client, Failure> {
        let error = match builder.connect().await {
            // Connecting asks every address that is not one of the cluster's own.
            Ok(_) if OTHER_CLUSTER.is_completed() => {
                let message = format!("{} lead to different clusters", self.profile.servers);
                return Err(Failure::usage(message).hint("list only the nodes of one cluster"));
            }
            Ok(client) => return Ok(client),
            Err(error) => error,
        };
        let failure = self.connect_failure(error.clone());
        let ConnectError::Unreachable { attempts, .. } = error else { return Err(failure) };
        // Boxed, so that the futures of all commands stay small.
        Err(Box::pin(wrong_port::explain(failure, &attempts, &self.profile)).await)
    }

    fn builder(&self) -> Result<ClientBuilder, Failure> {
        let builder =
            self.profile.builder()?.client_id("broker-cli").on_routing_notice(print_routing_notice);
        let builder = builder.on_lost_events(warn_of_lost_events);
        Ok(builder.connect_timeout(self.timeout).request_timeout(self.timeout))
    }

    fn connect_failure(&self, error: ConnectError) -> Failure {
        let mut failure = Failure::from(error);
        if !matches!(self.source, Source::ServerOption | Source::Loopback) {
            failure = failure.and_hint(format!("tried {} ({})", self.profile.servers, self.source));
        }
        // A broker that requires a client certificate closes the connection without giving a
        // reason.
        match self.profile.lacks_client_certificate() && failure.has_reason(reason::CONNECTION) {
            true => failure.and_hint(
                "if the brokers require a client certificate (tls.client_ca_file), pass it with --cert-file and --key-file",
            ),
            false => failure,
        }
    }

    /// Sends a change that the broker may reject at its topic or partition limit. Retries until the
    /// timeout, unless the broker marks the error as not retriable or the change may have been
    /// applied.
    pub(crate) async fn change_with_retry<T>(
        &self,
        context: &str,
        change: impl AsyncFn(Admin) -> Result<T, AdminError>,
    ) -> Result<T, Failure> {
        let deadline = env::now() + self.timeout;
        self.connect().await?;
        // The client would retry every retriable error. A backoff longer than the timeout limits it
        // to one attempt.
        let single_attempt =
            RetryPolicy { backoff_first: self.timeout * 2, backoff_max: self.timeout * 2 };
        let client = self.connect_with(self.builder()?.retry_policy(single_attempt)).await?;
        loop {
            let error = match self
                .with_timeout(context, async { Ok::<_, Failure>(change(client.admin()).await) })
                .await?
            {
                Ok(done) => return Ok(done),
                Err(error) => error,
            };
            let retriable = error.refusal().and_then(|refusal| refusal.metadata.get("retriable"));
            let is_transient = error.is_retriable() && retriable.is_none_or(|flag| flag == "true");
            if !is_transient
                || error.may_have_been_written()
                || env::now() + RETRY_BACKOFF >= deadline
            {
                return Err(Failure::from(error).context(context));
            }
            tokio::time::sleep(RETRY_BACKOFF).await;
        }
    }

    /// Returns the output format.
    pub(crate) fn format(&self) -> Format {
        self.output.unwrap_or_default()
    }

    /// Returns the output format, if `-o` was given.
    pub(crate) fn output(&self) -> Option<Format> {
        self.output
    }

    /// Awaits `request` with the session's timeout, and prefixes any error with `context`.
    pub(crate) async fn with_timeout<T, E: Into<Failure>>(
        &self,
        context: &str,
        request: impl Future<Output = Result<T, E>>,
    ) -> Result<T, Failure> {
        // The client has the same timeout and a more specific error, so let it time out first.
        let timeout = self.timeout + Duration::from_millis(500);
        match tokio::time::timeout(timeout, request).await {
            Ok(result) => result.map_err(|error| error.into().context(context)),
            Err(_elapsed) => {
                let message = format!("{context}: no response within {:?}", self.timeout);
                Err(Failure::new(Exit::TimedOut, message)
                    .hint("check 'broker-cli cluster health', or try a longer --timeout")
                    .unanswered())
            }
        }
    }
}

/// Prints `result` as JSON or YAML on standard output, or `summary` on standard error.
fn report(session: &Session, result: &impl Serialize, summary: &str) -> Result<(), Failure> {
    match session.format() {
        Format::Table => {
            summary.split('\n').for_each(output::notice);
            Ok(())
        }
        format => output::data(format, result),
    }
}

/// Runs a subcommand that needs a cluster.
pub(crate) async fn run(session: Session, command: Command) -> Result<(), Failure> {
    match command {
        Command::Topic(subcommand) => topic::run(&session, subcommand).await,
        Command::Produce(produce) => produce::run(&session, produce).await,
        Command::Consume(consume) => consume::run(&session, consume).await,
        Command::Cluster(subcommand) => run_cluster(&session, subcommand).await,
        Command::Group(subcommand) => group::run(&session, subcommand).await,
        Command::Queue(subcommand) => queue::run(&session, subcommand).await,
        Command::Schedule(subcommand) => schedule::run(&session, subcommand).await,
        Command::Schema(subcommand) => schema::run(&session, subcommand).await,
        Command::Transaction(subcommand) => transaction::run(&session, subcommand).await,
        Command::Auth(subcommand) => access::run_auth(&session, subcommand).await,
        Command::User(subcommand) => access::run_user(&session, subcommand).await,
        Command::Acl(subcommand) => acl::run(&session, subcommand).await,
        Command::Quota(subcommand) => quota::run(&session, subcommand).await,
        Command::Service(subcommand) => service::run(&session, subcommand).await,
        Command::Apply(subcommand) => apply::run(&session, subcommand).await,
        Command::Export => export::run(&session).await,
        Command::Backup(subcommand) => backup::run(&session, subcommand).await,
        Command::Mirror(subcommand) => mirror::run(&session, subcommand).await,
        Command::Remote(subcommand) => remote::run(&session, subcommand).await,
        Command::Version => version(session.format()),
        // `main` handles these before it creates a session.
        Command::Completion { .. } | Command::Profile(_) => Ok(()),
    }
}

async fn run_cluster(session: &Session, subcommand: Cluster) -> Result<(), Failure> {
    match subcommand {
        Cluster::Info => cluster::info(session).await,
        Cluster::Health { readyz: Some(address), .. } => cluster::ready(session, &address).await,
        Cluster::Health { wait, without: Some(node), .. } => {
            health::check_safe_to_stop(session, &Stop::Node(node), wait).await
        }
        Cluster::Health { wait, without_rack: Some(rack), .. } => {
            health::check_safe_to_stop(session, &Stop::Rack(rack), wait).await
        }
        Cluster::Health { wait, .. } => health::health(session, wait).await,
        Cluster::Recover { resume_cleanup: true, dry_run, .. } => {
            recover::resume::run(session, dry_run).await
        }
        Cluster::Recover {
            topic,
            partition,
            all,
            dry_run,
            from,
            abandon_uploads,
            prefer_uploads,
            ..
        } => {
            let choice = recover::uploads_choice(abandon_uploads, prefer_uploads);
            if all {
                return recover::all::run(session, topic, from, choice, dry_run).await;
            }
            recover::run(session, topic.as_deref().zip(partition), from, choice, dry_run).await
        }
        Cluster::Init(args) => init::run(session, args),
        Cluster::LostEvents(args) => lost_events::run(session, args).await,
        Cluster::Members { none_at } => cluster::members(session, &none_at).await,
        Cluster::TransferLeader { topic, partition, to } => {
            cluster::transfer_leader(session, &topic, partition, to).await
        }
        Cluster::Move { topic, partition, to } => {
            cluster::move_partition(session, &topic, partition, &to).await
        }
        Cluster::ReplaceReplica { topic, partition, node, dry_run } => {
            cluster::replace_replica(session, &topic, partition, node, dry_run).await
        }
        Cluster::Finalize { dry_run } => finalize::run(session, dry_run).await,
        Cluster::AddNode { node, dry_run } => nodes::add(session, node, dry_run).await,
        Cluster::RemoveNode { node, dry_run: true, .. } => {
            nodes::preview_removal(session, node).await
        }
        Cluster::RemoveNode { node, wait, .. } => nodes::remove(session, node, wait).await,
        Cluster::Balance { mode: None } => balance::show(session).await,
        Cluster::Balance { mode: Some(mode) } => balance::set_mode(session, mode).await,
        Cluster::Rebalance { cancel: true, .. } => balance::cancel(session).await,
        Cluster::Rebalance { execute, .. } => balance::rebalance(session, execute).await,
        Cluster::Drain { node, undo: true, .. } => drain::undo(session, node).await,
        Cluster::Drain { node, duration, .. } => drain::drain(session, node, duration).await,
    }
}

/// Prints the CLI's version.
pub(crate) fn version(format: Format) -> Result<(), Failure> {
    let view = VersionView { version: env!("CARGO_PKG_VERSION"), commit: env!("HIGHWATER_COMMIT") };
    output::show(format, &view, |view| format!("broker-cli {} ({})\n", view.version, view.commit))
}
