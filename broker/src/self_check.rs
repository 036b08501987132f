//! Checks what keeps clients out of this node, and what would fail its next start. The results are
//! the node's own findings (ADR 132).

use std::sync::Arc;
use std::time::Duration;

use parking_lot::Mutex;

use crate::cluster::Node;
use crate::config::Config;
use crate::findings::{Kind, Step, THIS_NODE};
use crate::metrics::Metrics;
use crate::net::Certificates;
use crate::service::Service;

const INTERVAL: Duration = Duration::from_secs(1);
/// The shortest interval between checks of the next start. It otherwise follows `tls.reload_ms`.
const START_CHECK_INTERVAL_MIN: Duration = Duration::from_millis(500);

/// Reads the configuration as the next start would.
pub(crate) type ConfigLoader = Arc<dyn Fn() -> Result<Config, String> + Send + Sync>;

/// The checks of one node.
#[derive(Clone)]
pub(crate) struct SelfCheck {
    pub(crate) node: Node,
    pub(crate) service: Arc<Service>,
    pub(crate) metrics: Arc<Metrics>,
    pub(crate) certificates: Certificates,
    /// `None` if the configuration cannot change, although the files that it names can.
    pub(crate) loader: Arc<Mutex<Option<ConfigLoader>>>,
    /// Loads those files, as a start does.
    pub(crate) check_files: fn(&Config) -> Result<(), String>,
}

impl SelfCheck {
    /// Keeps the findings current, forever.
    pub(crate) async fn run(self) {
        // A file that cannot be read in time must not hold up the other checks.
        futures::join!(self.watch_service(), self.watch_next_start());
    }

    async fn watch_service(&self) {
        let board = self.metrics.findings();
        let mut was_exposed = false;
        loop {
            let exposure = self.node.exposure();
            if let Some(why) = exposure.filter(|_| !was_exposed) {
                tracing::error!("this node is not ready: {why}");
            }
            was_exposed = exposure.is_some();
            let rejections = self.service.internals_for_node().groups.problems().into_iter();
            board.set(Kind::JoinsRejected, rejections.map(|it| Kind::JoinsRejected.of_cluster(it)));
            let kind = Kind::IdentityProviderUnreachable;
            let failure = self.service.authentication().key_refresh_failure();
            let cause = |why| format!("cannot load the identity provider's keys: {why}");
            board.set(kind, failure.map(|why| kind.of_cluster(cause(why))));
            self.node.set_lacks_store(self.service.remote().lacks_store());
            self.certificates.post_findings(board);
            tokio::time::sleep(INTERVAL).await;
        }
    }

    async fn watch_next_start(&self) {
        let board = self.metrics.findings();
        let interval = Duration::from_millis(self.service.config.tls.reload_ms);
        let mut requests = board.start_checks_requested.subscribe();
        loop {
            _ = tokio::time::timeout(interval.max(START_CHECK_INTERVAL_MIN), requests.changed())
                .await;
            let (request, check) = (*requests.borrow_and_update(), self.clone());
            let checked = self.service.tasks.run_blocking(move || check.check_next_start()).await;
            let failure = checked.ok().and_then(Result::err).map(|why| {
                Kind::NextStartFails
                    .of_cluster(format!("it would not serve after a restart: {why}"))
                    .needs_operator(true)
                    .remedy([Step::Reconfigure(THIS_NODE)])
            });
            board.set(Kind::NextStartFails, failure);
            board.start_checks_done.send_replace(request);
        }
    }

    /// Blocks.
    fn check_next_start(&self) -> Result<(), String> {
        let loader = self.loader.lock().clone();
        let config = match loader {
            Some(load) => load()?,
            None => Config::clone(&self.service.config),
        };
        (self.check_files)(&config)?;
        self.certificates.check_successor(&config)
    }
}
