//! `internal_tls.mode`: a running cluster moves to TLS, and wrong steps are reported or rejected.

use std::sync::atomic::{AtomicBool, Ordering};

use futures::StreamExt;
use highwater_broker::Broker;
use highwater_broker::cluster::FEATURE_LEVEL;
use highwater_broker::config::InternalTlsMode::{self, Accept, Prefer, Require};
use highwater_broker::config::{Config, InternalTlsSection};
use highwater_client::{Admin, Auth, Client, NewTopic, Start};

use super::TestPki;
use crate::cluster_suite::nodes::*;
use crate::harness::*;

/// All modes in order; `None` is a node without a certificate.
const STAGES: [Option<InternalTlsMode>; 4] = [None, Some(Accept), Some(Prefer), Some(Require)];

struct Rig {
    pki: TestPki,
    nodes: Nodes,
}

impl Rig {
    async fn start(mode: Option<InternalTlsMode>, change: impl Fn(&mut Config)) -> Self {
        let mut rig = Self { pki: TestPki::new(), nodes: Nodes::prepare(change) };
        for index in 0..3 {
            *rig.nodes.config(index) = rig.config(index, mode);
        }
        rig.nodes.run_all().await;
        let admin = rig.admin(0).await;
        admin.add_user("ada", None, &["admin cluster".parse().unwrap()]).await.unwrap();
        rig
    }

    /// Returns a node's configuration in another mode.
    fn config(&mut self, index: usize, mode: Option<InternalTlsMode>) -> Config {
        let mut config = self.nodes.config(index).clone();
        config.internal_tls_mode = mode.unwrap_or_default();
        match mode {
            Some(_) => self.pki.configure(&mut config, &self.pki.node(index as u64 + 1)),
            None => config.internal_tls = InternalTlsSection::default(),
        }
        config
    }

    async fn restart(&mut self, index: usize, mode: Option<InternalTlsMode>) {
        self.nodes.stop(index).await;
        *self.nodes.config(index) = self.config(index, mode);
        self.nodes.run(index).await;
    }

    /// Restarts a node as an operator would: with a check before it, and a wait after it.
    async fn roll(&mut self, index: usize, mode: InternalTlsMode) {
        self.check(index, Some(mode)).await.unwrap();
        self.restart(index, Some(mode)).await;
        self.nodes.all_ready().await;
        let admin = self.admin(index).await;
        until("health", || async { admin.check_health(None).await.is_ok_and(|it| it.is_safe) })
            .await;
    }

    async fn check(
        &mut self,
        index: usize,
        mode: Option<InternalTlsMode>,
    ) -> Result<Vec<String>, String> {
        Broker::check_cluster(&self.config(index, mode)).await.map_err(|error| error.to_string())
    }

    async fn client(&mut self, index: usize) -> Client {
        let socket = self.nodes.config(index).admin_socket();
        Client::connect(&format!("unix:{}", socket.display())).await.unwrap()
    }

    async fn admin(&mut self, index: usize) -> Admin {
        self.client(index).await.admin()
    }

    async fn wait_for_health_line(&mut self, text: &str) {
        let admin = self.admin(0).await;
        until(text, || async {
            let Ok(check) = admin.check_health(None).await else { return false };
            let problems = check.problems.iter().map(|problem| &problem.text);
            problems.chain(&check.notices).any(|line| line.contains(text))
        })
        .await;
    }

    async fn wait_for_mismatch_in_readiness(&self, index: usize) {
        let address = self.nodes.broker(index).http_addr();
        until("the mismatch in /readyz", || async {
            let (code, text) = http_get(address, "/readyz?verbose").await;
            code == 503 && text.contains("internal_tls.mode mismatch")
        })
        .await;
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn three_rolling_restarts_under_load_allow_auth_on() {
    let mut rig = Rig::start(None, |_| {}).await;
    let servers = [0, 1, 2].map(|index| rig.nodes.broker(index).client_addr().to_string());
    let client = Client::connect(&servers.join(",")).await.unwrap();
    client.admin().create_topic(NewTopic::new("orders").partitions(3)).await.unwrap();
    let is_done = AtomicBool::new(false);
    let load = async {
        let (producer, mut acks) = (client.producer("orders").build(), Vec::new());
        while !is_done.load(Ordering::Relaxed) {
            let key = acks.len().to_string();
            let ack = producer.send((key.clone(), key)).await.unwrap().await.unwrap();
            acks.push((ack.partition, ack.offset));
        }
        acks
    };
    let restarts = async {
        for mode in [Accept, Prefer, Require] {
            let error = rig.admin(0).await.set_auth(Auth::On).await.unwrap_err();
            assert!(error.to_string().contains("internal_tls.mode"), "{error}");
            for index in 0..3 {
                rig.roll(index, mode).await;
            }
        }
        is_done.store(true, Ordering::Relaxed);
    };
    let (acks, ()) = tokio::join!(load, restarts);

    let local = rig.client(0).await;
    local.admin().set_auth(Auth::On).await.unwrap();
    assert_eq!(local.admin().check_health(None).await.unwrap().notices, [""; 0]);
    let denied = rig.nodes.clients(0).fetch("orders", 0, start()).await.unwrap_err();
    assert_eq!(reason(&denied), "NOT_AUTHENTICATED");
    let mut events = local.consumer("orders").start(Start::Earliest).subscribe().await.unwrap();
    for _ in &acks {
        let event = soon("an event", events.next()).await.unwrap().unwrap();
        let number: usize =
            std::str::from_utf8(event.value.as_ref().unwrap()).unwrap().parse().unwrap();
        assert_eq!(acks[number], (event.partition, event.offset));
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn authorization_needs_require_on_every_node() {
    let mut rig = Rig::start(Some(Require), |_| {}).await;
    rig.roll(2, Prefer).await;
    rig.wait_for_health_line("node 3 has 'prefer'").await;
    rig.nodes.stop(2).await;
    let admin = rig.admin(0).await;
    let error = admin.set_auth(Auth::On).await.unwrap_err();
    assert!(error.to_string().contains("node 3 has 'prefer'"), "{error}");

    rig.nodes.config(2).internal_tls_mode = Require;
    rig.nodes.run_all().await;
    admin.set_auth(Auth::On).await.unwrap();
    let error = rig.check(2, Some(Prefer)).await.unwrap_err();
    assert!(error.contains("authorization is on"), "{error}");
    rig.nodes.stop(2).await;
    for mode in [Accept, Prefer] {
        rig.nodes.config(2).internal_tls_mode = mode;
        let error = rig.nodes.try_run(2).await.unwrap_err();
        assert!(error.to_string().contains("authorization is on"), "{error}");
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn cluster_bootstrapped_with_authorization_can_move_to_tls() {
    let mut rig = Rig::start(None, |config| config.auth.is_initially_on = true).await;
    let error = rig.config(2, Some(Accept)).validate().unwrap_err();
    assert!(error.to_string().contains("remove auth.initial"), "{error}");
    rig.nodes.config(2).auth.is_initially_on = false;
    rig.check(2, Some(Accept)).await.unwrap();
    rig.restart(2, Some(Accept)).await;
    rig.nodes.all_ready().await;
    rig.wait_for_health_line("which bypasses authorization").await;
    assert!(!rig.admin(0).await.check_health(None).await.unwrap().is_safe);
}

#[tokio::test(flavor = "multi_thread")]
async fn skipped_step_is_predicted_and_reported_on_both_sides() {
    for (from, running) in STAGES.into_iter().enumerate() {
        let mut rig = Rig::start(running, |_| {}).await;
        for (to, next) in STAGES.into_iter().enumerate() {
            let checked = rig.check(2, next).await;
            if from.abs_diff(to) <= 1 {
                assert_eq!(checked, Ok(Vec::new()), "{running:?} to {next:?}");
                continue;
            }
            assert!(checked.unwrap_err().contains("mode mismatch"), "{running:?} to {next:?}");
            rig.restart(2, next).await;
            rig.wait_for_mismatch_in_readiness(2).await;
            rig.wait_for_health_line("internal_tls.mode mismatch: node 3").await;
            for index in 0..3 {
                rig.check(index, running).await.expect("a rollback is allowed");
            }
        }
        rig.nodes.stop_all().await;
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn joining_node_reports_a_mismatch() {
    for (running, joining) in [(None, Some(Require)), (Some(Require), None)] {
        let mut rig = Rig::start(running, |_| {}).await;
        let fourth = rig.nodes.prepare_extra_node();
        *rig.nodes.config(fourth) = rig.config(fourth, joining);
        rig.nodes.run(fourth).await;
        rig.wait_for_mismatch_in_readiness(fourth).await;
        rig.nodes.stop_all().await;
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn check_rejects_a_certificate_of_another_node_or_ca() {
    let mut rig = Rig::start(Some(Accept), |_| {}).await;
    let mut config = rig.config(0, Some(Accept));
    rig.pki.configure(&mut config, &rig.pki.node(7));
    let error = Broker::check_cluster(&config).await.unwrap_err();
    assert!(error.to_string().contains("names node 7"), "{error}");

    let other = TestPki::new();
    other.configure(&mut config, &other.node(1));
    let read_ca = |pki: &TestPki| std::fs::read_to_string(&pki.authority.file).unwrap();
    // First neither side trusts the other, then only the new configuration trusts both CAs.
    for trusted in [read_ca(&other), read_ca(&other) + read_ca(&rig.pki).as_str()] {
        std::fs::write(&other.authority.file, trusted).unwrap();
        let error = Broker::check_cluster(&config).await.unwrap_err();
        assert!(error.to_string().contains("to change the CA"), "{error}");
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn check_rejects_a_version_below_the_feature_level() {
    let mut nodes = Nodes::prepare(|_| {});
    (0..3).for_each(|index| nodes.set_level(index, FEATURE_LEVEL + 1));
    nodes.run_all().await;
    let error = Broker::check_cluster(nodes.config(0)).await.unwrap_err();
    assert!(error.to_string().contains("cannot be lowered"), "{error}");
    nodes.stop_all().await;
    let warnings = Broker::check_cluster(nodes.config(0)).await.unwrap();
    assert_eq!(warnings.len(), 2, "stopped nodes are not compared: {warnings:?}");
}
