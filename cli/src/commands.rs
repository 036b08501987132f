//! The verbs: what each asks of the cluster and what it prints.
//!
//! Owns: dispatch and what all verbs share ([`Session`]). Never: parsing of flags, JSON shapes.

mod access;
mod acl;
mod apply;
mod backup;
pub(crate) mod cluster;
mod consume;
mod export;
mod group;
mod health;
mod missing;
mod nodes;
mod obstacles;
mod produce;
pub(crate) mod profile;
mod recover;
mod service;
mod topic;

use std::path::PathBuf;
use std::time::Duration;

use highwater_client::{
    Admin, AdminError, Client, ClientBuilder, ConnectError, RetryPolicy, SERVERS_VARIABLE, reason,
};

use crate::args::{Cluster, Command, Global, Out, said, variable};
use crate::env;
use crate::failure::{Exit, Failure};
use crate::output::{self, Format};
use crate::profile::{self as profiles, Profile, Profiles, secret};
use crate::shapes::VersionShape;

/// Pause before a change is tried again.
const CHANGE_PAUSE: Duration = Duration::from_millis(200);

/// What people write for [`SERVERS_VARIABLE`], after the option of that name. Another cluster than the one meant would be asked.
const MISTYPED: &str = "HIGHWATER_SERVER";

/// What every verb that talks to a cluster needs.
#[derive(Debug)]
pub(crate) struct Session {
    /// What to connect to.
    profile: Profile,
    /// A password for another user than the one who calls.
    new_password_file: Option<PathBuf>,
    /// How long to wait for the cluster.
    pub(crate) timeout: Duration,
    /// Whether `--yes` was given.
    pub(crate) yes: bool,
    /// `-o` before the verb.
    output: Option<Format>,
}

impl Session {
    /// Finds out which cluster is meant; does not connect yet.
    pub(crate) fn new(global: Global, output: Option<Format>) -> Result<Self, Failure> {
        if variable(MISTYPED).is_some() && variable(SERVERS_VARIABLE).is_none() {
            output::notice(&format!(
                "the variable {MISTYPED} counts for nothing; the name is {SERVERS_VARIABLE}"
            ));
        }
        let profile = profiles::servers(
            global.server.and_then(said),
            global.profile.and_then(said).as_deref(),
            variable(SERVERS_VARIABLE),
            || match crate::args::config_file() {
                Some(path) => Profiles::load(&path),
                None => Ok(Profiles::default()),
            },
        )?;
        let profile = profile.with_tls(global.tls);
        let mut proof = global.proof;
        // With no user to go with it, it is for the user whom the verb is about.
        let new_password_file = match (&proof.as_user, &profile.user) {
            (None, None) => proof.password_file.take(),
            _ => None,
        };
        let profile = profile.with_proof(proof);
        Ok(Self { profile, new_password_file, timeout: global.timeout, yes: global.yes, output })
    }

    /// The password that a verb gives to a user.
    pub(crate) fn new_password(&self, named: Option<PathBuf>) -> Result<Option<String>, Failure> {
        named.as_ref().or(self.new_password_file.as_ref()).map(|it| secret(it)).transpose()
    }

    /// Connects, within the timeout.
    pub(crate) async fn connect(&self) -> Result<Client, Failure> {
        self.builder()?.connect().await.map_err(|error| self.not_connected(error))
    }

    fn builder(&self) -> Result<ClientBuilder, Failure> {
        let builder = self.profile.builder()?.client_id("broker-cli");
        Ok(builder.connect_timeout(self.timeout).request_timeout(self.timeout))
    }

    fn not_connected(&self, error: ConnectError) -> Failure {
        let failure = Failure::from(error);
        // A broker that asks for certificates closes connections without one, and has no way to say why.
        match self.profile.shows_no_certificate() && failure.is(reason::CONNECTION) {
            true => failure.and_mend(
                "if the brokers ask for a certificate (tls.client_ca_file), give yours with --cert-file and --key-file",
            ),
            false => failure,
        }
    }

    /// Makes a change that may meet a limit, and tries again within the timeout only where the broker says that this may help.
    pub(crate) async fn change<T>(
        &self,
        doing: &str,
        change: impl AsyncFn(Admin) -> Result<T, AdminError>,
    ) -> Result<T, Failure> {
        let deadline = env::now() + self.timeout;
        self.connect().await?;
        // Left to itself, the client would try again whatever is refused for now. With a pause this long it asks once.
        let once = RetryPolicy { backoff_first: self.timeout * 2, backoff_max: self.timeout * 2 };
        let client = self.builder()?.retry_policy(once).connect().await;
        let client = client.map_err(|error| self.not_connected(error))?;
        loop {
            let error = match self
                .within(doing, async { Ok::<_, Failure>(change(client.admin()).await) })
                .await?
            {
                Ok(done) => return Ok(done),
                Err(error) => error,
            };
            let said = error.refusal().and_then(|refusal| refusal.metadata.get("retriable"));
            let may_pass = error.is_retriable() && said.is_none_or(|said| said == "true");
            if !may_pass || error.may_have_been_written() || env::now() + CHANGE_PAUSE >= deadline {
                return Err(Failure::from(error).context(doing));
            }
            tokio::time::sleep(CHANGE_PAUSE).await;
        }
    }

    /// `-o` behind the verb, else before it, else a table.
    pub(crate) fn format(&self, out: Out) -> Format {
        out.format.or(self.output).unwrap_or_default()
    }

    /// `-o` before the verb.
    pub(crate) fn output(&self) -> Option<Format> {
        self.output
    }

    /// The answer, unless it takes longer than the timeout.
    pub(crate) async fn within<T, E: Into<Failure>>(
        &self,
        doing: &str,
        answer: impl Future<Output = Result<T, E>>,
    ) -> Result<T, Failure> {
        // The client has the same timeout and better words: its error should come first.
        let patience = self.timeout + Duration::from_millis(500);
        match tokio::time::timeout(patience, answer).await {
            Ok(answer) => answer.map_err(|error| error.into().context(doing)),
            Err(_elapsed) => {
                let what = format!("{doing}: no answer within {:?}", self.timeout);
                Err(Failure::new(Exit::TimedOut, what).mend(
                    "'broker-cli cluster health' says what is missing; try a longer --timeout",
                ))
            }
        }
    }
}

/// Runs a verb that talks to a cluster.
pub(crate) async fn run(session: Session, command: Command) -> Result<(), Failure> {
    match command {
        Command::Topic(verb) => topic::run(&session, verb).await,
        Command::Produce(produce) => produce::run(&session, produce).await,
        Command::Consume(consume) => consume::run(&session, consume).await,
        Command::Cluster(verb) => run_cluster(&session, verb).await,
        Command::Group(verb) => group::run(&session, verb).await,
        Command::Auth(verb) => access::run_auth(&session, verb).await,
        Command::User(verb) => access::run_user(&session, verb).await,
        Command::Acl(verb) => acl::run(&session, verb).await,
        Command::Quota(verb) => access::run_quota(&session, verb).await,
        Command::Service(verb) => service::run(&session, verb).await,
        Command::Apply(verb) => apply::run(&session, verb).await,
        Command::Export => export::run(&session).await,
        Command::Backup(verb) => backup::run(&session, verb).await,
        Command::Version { out } => version(session.format(out)),
        // Done before there is a session.
        Command::Completion { .. } | Command::Profile(_) => Ok(()),
    }
}

async fn run_cluster(session: &Session, verb: Cluster) -> Result<(), Failure> {
    match verb {
        Cluster::Info { out } => cluster::info(session, out).await,
        Cluster::Health { readyz: Some(address), .. } => cluster::ready(session, &address).await,
        Cluster::Health { wait, without: Some(node), out, .. } => {
            health::without(session, node, wait, out).await
        }
        Cluster::Health { wait, out, .. } => health::health(session, wait, out).await,
        Cluster::Recover { topic, partition, from, out, .. } => {
            let lost = topic.as_deref().zip(partition);
            recover::run(session, lost, from, out).await
        }
        Cluster::Members { out } => cluster::members(session, out).await,
        Cluster::TransferLeader { topic, partition, to, out } => {
            cluster::transfer_leader(session, &topic, partition, to, out).await
        }
        Cluster::Move { topic, partition, to } => {
            cluster::move_partition(session, &topic, partition, &to).await
        }
        Cluster::ReplaceReplica { topic, partition, node } => {
            cluster::replace_replica(session, &topic, partition, node).await
        }
        Cluster::AddNode { node } => nodes::add(session, node).await,
        Cluster::RemoveNode { node, wait } => nodes::remove(session, node, wait).await,
        Cluster::Rebalance { execute, out } => nodes::rebalance(session, execute, out).await,
    }
}

/// Prints the tool's version.
pub(crate) fn version(format: Format) -> Result<(), Failure> {
    let shape = VersionShape { version: env!("CARGO_PKG_VERSION") };
    output::show(format, &shape, |shape| format!("broker-cli {}\n", shape.version))
}
