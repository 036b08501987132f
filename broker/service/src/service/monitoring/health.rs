//! Runs the survey of the nodes and partitions, and adds the notices of the other areas (ADR 132).

use std::io;
use std::time::Duration;

use futures::FutureExt;
use highwater_wire::v1;
use tokio::net::TcpStream;

use super::MonitoringService;
use crate::access::{Principal, Resource, Right};
use crate::cluster::topic_config::is_cleanup_paused;
use crate::cluster::{
    Cutoff, Health, Minority, NodeId, Observations, PartitionNames, SharedView, Survey,
};
use crate::config::{is_loopback, split_address};
use crate::error::BrokerError;
use crate::findings::{Count, Finding, Kind, Step};

/// Problems are reported only if a second check after this delay also finds a problem. The second
/// check filters out replicas that are one heartbeat behind.
const RECHECK_DELAY: Duration = Duration::from_millis(300);
/// How long a check waits for the report on repairs and balance.
const BALANCE_TIMEOUT: Duration = Duration::from_secs(2);
const CONNECT_TIMEOUT: Duration = Duration::from_millis(500);

/// What a health check found, before permissions are applied to the names in it.
#[derive(Default)]
pub(super) struct Examination {
    /// The nodes that were considered alive when the check began.
    pub(super) live_nodes: Vec<NodeId>,
    /// `None` if this node has not joined a cluster.
    survey: Option<Survey>,
    /// The transactions that have held readers back for long.
    transactions: Vec<v1::TransactionDescription>,
}

impl Examination {
    /// Returns the findings about nodes and partitions, without the names of topics.
    pub(super) fn anonymous_findings(&self) -> Vec<v1::HealthFinding> {
        let health = self.survey.as_ref().map(|survey| survey.report(|_| String::new()));
        health.unwrap_or_default().to_report().findings
    }
}

/// Whether authorization is off although other machines can reach the nodes.
fn is_open(view: &SharedView) -> bool {
    let is_local =
        |address: &String| split_address(address).is_ok_and(|(host, _)| is_loopback(host));
    let mut addresses = view.nodes.values().flat_map(|node| node.listeners.values());
    view.access.state() == v1::AuthState::Open && !addresses.all(is_local)
}

/// Whether the machine at `address` can be reached, and nothing listens there.
async fn refuses_connections(address: String) -> bool {
    let connected = tokio::time::timeout(CONNECT_TIMEOUT, TcpStream::connect(address)).await;
    matches!(connected, Ok(Err(error)) if error.kind() == io::ErrorKind::ConnectionRefused)
}

impl MonitoringService {
    /// The health of the whole cluster. Topics that `principal` may not see count like all others,
    /// but are not named.
    pub async fn health(
        &self,
        principal: &Principal,
        cutoff: Cutoff,
    ) -> Result<Health, BrokerError> {
        self.authorizer.authorize(principal, Right::See, Resource::Cluster)?;
        let examination = self.examine_until_sure(cutoff).await;
        Ok(self.report_health(principal, &examination))
    }

    /// Examines the cluster, and once more if there is a problem.
    pub(super) async fn examine_until_sure(&self, cutoff: Cutoff) -> Examination {
        let first = self.examine(None, cutoff).await;
        let suspects = first.survey.as_ref().map(Survey::suspects).unwrap_or_default();
        let recheck = async {
            if first.survey.as_ref().is_none_or(Survey::has_node_problems) {
                tokio::time::sleep(RECHECK_DELAY).await;
                Some(self.examine(None, cutoff).await)
            } else if !suspects.is_empty() {
                // While the cluster balances itself, some partition is always changing its leader
                // or its members. Only one that is unhealthy both times has a problem.
                tokio::time::sleep(self.node.leader_settling_time().max(RECHECK_DELAY)).await;
                Some(self.examine(Some(&suspects), cutoff).await)
            } else {
                None
            }
        };
        let second = cutoff.limit(recheck.boxed()).await.flatten();
        let mut found = second.unwrap_or(first);
        if let Some(survey) = found.survey.as_mut().filter(|survey| survey.is_complete) {
            survey.obstacles = self.balance_obstacles(cutoff).await.unwrap_or_else(|why| {
                let cause = format!("repairs, racks and balance could not be checked: {why}");
                vec![Kind::BalanceUnchecked.of_cluster(cause)]
            });
        }
        found
    }

    async fn balance_obstacles(&self, cutoff: Cutoff) -> Result<Vec<Finding>, String> {
        // A slow report finishes in its own task, and the node keeps it for the next check.
        let node = self.node.clone();
        let report = self.tasks.spawn(async move { node.placement().balance_report().await });
        match cutoff.limit(tokio::time::timeout(BALANCE_TIMEOUT, report)).await {
            Some(Ok(Ok(Ok(report)))) => Ok(report.obstacles.clone()),
            Some(Ok(Ok(Err(error)))) => Err(error.to_string()),
            Some(Ok(Err(error))) => Err(error.to_string()),
            Some(Err(_)) | None => Err("the report is not ready yet".to_owned()),
        }
    }

    async fn examine(&self, suspects: Option<&PartitionNames<'_>>, cutoff: Cutoff) -> Examination {
        let live_nodes = self.cluster.live_nodes();
        if self.node.shared_view().cluster_id.is_empty() {
            return Examination { live_nodes, ..Examination::default() };
        }
        let metadata_group =
            cutoff.limit_metadata(self.node.members().check_metadata_group()).await;
        let view = self.node.shared_view();
        let (nodes, probes, quarantined_metadata, partitions, members, transactions) = futures::join!(
            self.node.node_reports(),
            self.node.probe_silent_addresses(),
            self.partitions.quarantined_metadata_replicas(),
            self.partitions.all_partitions(),
            self.node.fetch_unconfirmed_members(),
            self.transaction_service.long_open_transactions()
        );
        // A majority of the voters suffices, even if most members are gone.
        let minority = match metadata_group.is_err() && !nodes.has_majority() {
            true => Minority::examine(&view, &nodes.dead, &probes, refuses_connections).await,
            false => None,
        };
        let observed = Observations {
            metadata_group,
            quarantined_metadata,
            nodes,
            probes,
            minority,
            partitions,
            members,
        };
        Examination { live_nodes, survey: Some(self.node.judge(observed, suspects)), transactions }
    }

    /// Returns the findings, with the names of the topics that `principal` may see.
    pub(super) fn report_health(&self, principal: &Principal, found: &Examination) -> Health {
        let Some(survey) = &found.survey else {
            let mut health = Health::default();
            health.availability.is_metadata_leaderless = true;
            // The checks say whether it has not joined yet, or its metadata is damaged.
            let first = "the responding node does not have the cluster's metadata";
            for cause in [first].into_iter().chain(self.node.ready_state().problems()) {
                health.push(Kind::NodeNotJoined.of_cluster(cause));
            }
            return health;
        };
        let mut health = survey.report(|topic| self.authorizer.reported_name(principal, topic));
        for (node, why) in self.cluster.tls_mismatches() {
            if let Some(dead) = health.dead_nodes.iter_mut().find(|dead| dead.id == node) {
                let advice = "It is running: correct the internal_tls.mode mismatch.";
                dead.response = Kind::NodeDown.of_node(node, "").advise(advice);
            }
            let mismatch = Kind::TlsModeMismatch.of_node(node, why).needs_operator(true);
            health.push(mismatch.remedy([Step::Reconfigure(node)]));
        }
        if !health.is_in_minority {
            let notices = self.notices(principal, &found.transactions);
            health.extend(notices.into_iter().map(|notice| notice.message));
        }
        health
    }

    fn notices(&self, principal: &Principal, open: &[v1::TransactionDescription]) -> Vec<Finding> {
        let view = self.node.shared_view();
        let mut found = Vec::new();
        let mut add = |kind: Kind, causes: Vec<String>| {
            found.extend(causes.into_iter().map(|cause| kind.of_cluster(cause)));
        };
        let paused =
            "the responding node publishes no schedules until it restarts without schedules.paused";
        add(Kind::OtherCluster, self.node.other_clusters());
        add(
            Kind::SchedulesPaused,
            Vec::from_iter(self.config.schedules.paused.then(|| paused.into())),
        );

        let unmatched = self.authorizer.unmatched_warnings(view.access.acls.principals());
        add(Kind::UnmatchedPrincipals, Vec::from_iter(unmatched));

        add(
            Kind::DeadLetterNotice,
            Vec::from_iter(self.queue_service.unowned_dead_letters(principal)),
        );
        let paused = view.topics.values().filter(|topic| is_cleanup_paused(&topic.config));
        let paused =
            paused.filter(|topic| self.authorizer.may_see(principal, Resource::Topic(&topic.name)));
        let paused = Count::new(paused.count() as u64, false);
        if !paused.is_zero() {
            let cause = format!("retention and compaction are paused in {}", paused.of("topic"));
            let advice =
                "check their settings, and then run 'broker-cli cluster recover --resume-cleanup'";
            let remedy = [Step::Run("cluster recover --resume-cleanup")];
            found.push(Kind::CleanupPaused.of_cluster(cause).advise(advice).remedy(remedy));
        }
        found.extend(self.cluster.plaintext_finding());
        found.extend(self.node.members().rollback_notice().map(|cause| {
            Kind::UpgradeUnfinalized.of_cluster(cause).remedy([Step::Run("cluster finalize")])
        }));
        let serves_strangers = is_open(&view) && self.config.needs_authorization().is_none();
        found.extend(serves_strangers.then(|| {
            Kind::AuthorizationOff
                .of_cluster("any client that can reach this cluster has full access")
                .advise("run 'broker-cli auth on' to require credentials (docs/security.md)")
        }));
        found.extend(open.iter().map(|transaction| {
            let subject = Resource::Transaction(&transaction.name);
            let cause = self.transaction_service.long_open_notice(principal, transaction);
            match self.authorizer.may_see(principal, subject) {
                true => Finding::new(Kind::TransactionOpen, subject, cause),
                false => Kind::HiddenTransactionOpen.of_cluster(cause),
            }
        }));
        found
    }
}
