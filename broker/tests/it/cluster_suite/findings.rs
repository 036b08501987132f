//! Health reports what keeps clients out of a node, or would fail its next start.

use highwater_proto::v1;
use highwater_proto::v1::health_service_client::HealthServiceClient;

use super::nodes::*;
use super::tls::TestPki;
use crate::certs::{self, TestCa};
use crate::harness::*;

/// Waits until the first node reports a finding of this kind, or none.
async fn finding(nodes: &Nodes, kind: &str, is_present: bool) -> Option<v1::HealthFinding> {
    let mut service = HealthServiceClient::new(nodes.clients(0).channel());
    soon(kind, async {
        loop {
            let report = service.survey(v1::SurveyHealthRequest::default()).await.unwrap();
            let report = report.into_inner();
            let found = report.findings.into_iter().find(|it| it.kind == kind);
            if found.is_some() == is_present && report.is_healthy != is_present {
                return found;
            }
            tokio::time::sleep(RETRY_BACKOFF).await;
        }
    })
    .await
}

fn first_step(finding: &v1::HealthFinding) -> (v1::RemedyAction, u64) {
    let step = &finding.remedies[0].steps[0];
    (step.action(), step.node_id)
}

#[tokio::test(flavor = "multi_thread")]
async fn expired_certificate_is_a_problem_until_it_is_renewed() {
    let dir = tempfile::tempdir().unwrap();
    let authority = TestCa::new(dir.path(), "authority");
    let expired = authority.issue_until(dir.path(), "broker", &certs::local(), 2001);
    let mut nodes = Nodes::prepare(|config| config.tls.reload_ms = 100);
    let tls = &mut nodes.config(1).tls;
    (tls.cert_file, tls.key_file) = (Some(expired.certificate), Some(expired.key));
    nodes.run_all().await;

    let problem = finding(&nodes, "certificate_invalid", true).await.unwrap();
    assert!(problem.cause.contains("has expired"), "{problem:?}");
    assert_eq!(first_step(&problem), (v1::RemedyAction::Reconfigure, 2));
    authority.issue(dir.path(), "broker", &certs::local());
    finding(&nodes, "certificate_invalid", false).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn node_that_could_not_start_again_is_not_safe_to_stop() {
    let pki = TestPki::new();
    let mut nodes = pki.start_three_nodes().await;
    let key_file = nodes.config(1).internal_tls.key_file.clone().unwrap();
    let key = std::fs::read(&key_file).unwrap();
    std::fs::write(&key_file, "not a key").unwrap();

    let check = |node| {
        let mut cluster = nodes.clients(0).cluster();
        async move {
            let request = v1::CheckHealthRequest { without_node_id: node };
            cluster.check_health(request).await.unwrap().into_inner()
        }
    };
    until("a refusal", || async {
        check(2).await.problems.iter().any(|it| it.text.contains("after a restart"))
    })
    .await;
    let problem = finding(&nodes, "next_start_fails", true).await.unwrap();
    assert_eq!(first_step(&problem), (v1::RemedyAction::Reconfigure, 2));
    std::fs::write(&key_file, key).unwrap();
    until("an approval", || async { check(2).await.is_safe }).await;
}
