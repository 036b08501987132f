//! Rules for an identity provider's groups on a cluster, and during its upgrade.

use highwater_proto::admin_socket::TARGET_NODE_KEY;
use highwater_proto::v1;
use highwater_proto::v1::acl_service_client::AclServiceClient;
use tonic::Code;

use super::test_cluster::*;
use crate::harness::*;
use crate::oidc::Provider;
use crate::web::console::sessions::Browser;

/// The rules for the groups of [`member`].
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum GroupRules {
    None,
    /// One group may do everything.
    Allow,
    /// In addition, the other group is denied everything.
    AllowAndDeny,
}

/// Returns the token of a user who has no rules of its own.
pub(super) fn member(provider: &Provider) -> Credential {
    Credential {
        user: "member".into(),
        secret: provider.member_token("member", &["ops", "guests"]),
    }
}

impl GroupRules {
    pub(super) fn outcome(self) -> Outcome {
        if self == Self::Allow { Outcome::Accepted } else { Outcome::Denied }
    }

    /// Replaces the groups' rules through one node.
    pub(super) async fn store(self, rig: &TestCluster, index: usize, root: &Credential) {
        let client = || AclServiceClient::new(rig.nodes.clients(index).channel());
        for (rules, is_wanted) in [
            (on_everything("Group:ops", false), self != Self::None),
            (on_everything("Group:guests", true), self == Self::AllowAndDeny),
        ] {
            until("a change of a group's rules", || async {
                let acls = rules.clone();
                if is_wanted {
                    client().create_acls(root.sign(v1::CreateAclsRequest { acls })).await.is_ok()
                } else {
                    client().delete_acls(root.sign(v1::DeleteAclsRequest { acls })).await.is_ok()
                }
            })
            .await;
        }
    }
}

fn on_everything(principal: &str, is_deny: bool) -> Vec<v1::Acl> {
    use v1::AclResourceType::{Cluster, Group, Topic};
    let rules =
        [(Cluster, "kafka-cluster"), (Topic, "*"), (Group, "*")].map(|(kind, name)| v1::Acl {
            principal: principal.into(),
            host: "*".into(),
            operation: v1::AclOperation::All.into(),
            resource_type: kind.into(),
            name: name.into(),
            is_prefix: false,
            is_deny,
        });
    rules.into()
}

#[tokio::test(flavor = "multi_thread")]
async fn groups_reach_other_nodes_in_sessions_and_forwarded_calls() {
    let provider = Provider::start().await;
    let mut rig = TestCluster::start(|config| {
        provider.configure_groups(config);
        config.auth_metadata_age_ms_max = 60_000;
    })
    .await;
    let (root, member) = (rig.enable_auth("root").await, member(&provider));
    rig.until(0, &member, Outcome::Denied).await;
    let web = |index| rig.nodes.broker(index).web_addr().unwrap();
    let browser = Browser::log_in(web(0), "", &member.secret).await;
    for (rules, status, code) in [
        (GroupRules::Allow, 200, None),
        (GroupRules::AllowAndDeny, 403, Some(Code::PermissionDenied)),
    ] {
        rules.store(&rig, 1, &root).await;
        until("the page", || async { browser.get(web(1), "/users").await.code == status }).await;
        until("the forwarded call", || async {
            let mut request = member.sign(v1::ListUsersRequest {});
            request.metadata_mut().insert(TARGET_NODE_KEY, "2".parse().unwrap());
            rig.access(0).list_users(request).await.err().map(|status| status.code()) == code
        })
        .await;
    }
}
