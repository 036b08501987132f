//! Dry runs of changes to users, rules, quotas and the authorization state.

use highwater_wire::internal::edit_access::Edit;
use highwater_wire::internal::{AlterQuota, PutUser, Rules};
use highwater_wire::v1::{self, AuthState};

use super::{DryRunService, Run};
use crate::access::rights::Operation;
use crate::access::{Principal, Resource};
use crate::error::BrokerError;
use crate::service::access::permissions::{check_rule, rules_of_change, to_rules};
use crate::service::access::users::{auth_state_name, validated_user_rules};
use crate::service::quotas::admin::check_quota_subject;

impl DryRunService {
    pub(super) async fn put_user(
        &self,
        principal: &Principal,
        run: &mut Run,
        request: v1::PutUserRequest,
    ) -> Result<(), BrokerError> {
        let node = self.authorizer.authorize_on_cluster(principal).await?;
        let rules = validated_user_rules(&request)?;
        self.authorizer.check_effective(&rules)?;
        let sets_password_only = !request.password.is_empty() && rules.is_empty();
        let must_exist =
            if request.is_new { Some(false) } else { sets_password_only.then_some(true) };
        // No check depends on the password's hash, which is slow to compute.
        let put = PutUser { name: request.name, scram: Vec::new(), rules, must_exist };
        run.state.edit_access(&node, Edit::PutUser(put))
    }

    pub(super) async fn remove_user(
        &self,
        principal: &Principal,
        run: &mut Run,
        name: String,
    ) -> Result<(), BrokerError> {
        let node = self.authorizer.authorize_on_cluster(principal).await?;
        run.state.edit_access(&node, Edit::RemoveUser(name))
    }

    pub(super) async fn change_right(
        &self,
        principal: &Principal,
        run: &mut Run,
        request: v1::ChangeRightRequest,
    ) -> Result<(), BrokerError> {
        let node = self.authorizer.authorize_on_cluster(principal).await?;
        let grantee = self.authorizer.access().grantee(&request.user);
        let rules = rules_of_change(&grantee, &request.right.unwrap_or_default())?;
        let edit = if request.is_withdrawn {
            Edit::RemoveRules(rules)
        } else {
            self.authorizer.check_effective(&rules.rules)?;
            Edit::AddRules(rules)
        };
        run.state.edit_access(&node, edit)
    }

    pub(super) async fn create_acls(
        &self,
        principal: &Principal,
        run: &mut Run,
        acls: Vec<v1::Acl>,
    ) -> Result<(), BrokerError> {
        let node = self.authorizer.authorize_on_cluster(principal).await?;
        let rules = to_rules(acls)?;
        rules.iter().try_for_each(check_rule)?;
        self.authorizer.check_effective(&rules)?;
        run.state.edit_access(&node, Edit::AddRules(Rules { rules }))
    }

    pub(super) async fn delete_acls(
        &self,
        principal: &Principal,
        run: &mut Run,
        acls: Vec<v1::Acl>,
    ) -> Result<(), BrokerError> {
        let node = self.authorizer.authorize_on_cluster(principal).await?;
        run.state.edit_access(&node, Edit::RemoveRules(Rules { rules: to_rules(acls)? }))
    }

    pub(super) async fn set_quota(
        &self,
        principal: &Principal,
        run: &mut Run,
        quota: Option<v1::Quota>,
        client_id: Option<String>,
    ) -> Result<(), BrokerError> {
        let operation = Operation::ALTER_CONFIGS;
        let node = self.authorizer.authorize_admin(principal, operation, Resource::Cluster).await?;
        let quota = quota.unwrap_or_default();
        let change = AlterQuota {
            user: quota.user,
            client_id,
            publish_bytes_per_s: Some(quota.publish_bytes_per_s),
            consume_bytes_per_s: Some(quota.consume_bytes_per_s),
            requests_per_s: Some(quota.requests_per_s),
            connections: Some(quota.connections),
        };
        check_quota_subject(&change)?;
        run.state.edit_access(&node, Edit::AlterQuota(change))
    }

    pub(super) async fn set_auth(
        &self,
        principal: &Principal,
        run: &mut Run,
        state: AuthState,
    ) -> Result<(), BrokerError> {
        let node = self.authorizer.authorize_on_cluster(principal).await?;
        auth_state_name(state)?;
        self.cluster.check_auth_state(state).await?;
        run.state.edit_access(&node, Edit::SetState(state.into()))
    }
}
