//! Setting and listing quotas.

use highwater_proto::internal::AlterQuota;
use highwater_proto::internal::edit_access::Edit;
use highwater_proto::v1;

use super::Service;
use super::users::{invalid, qualified};
use crate::access::rights::Operation;
use crate::access::{Principal, Resource, Right};
use crate::error::BrokerError;

impl Service {
    /// Sets some limits of a quota. A dry run only authorizes and validates the change.
    pub(crate) async fn alter_quota(
        &self,
        principal: &Principal,
        change: AlterQuota,
        is_dry_run: bool,
    ) -> Result<(), BrokerError> {
        let node =
            self.authorize_admin(principal, Operation::ALTER_CONFIGS, Resource::Cluster).await?;
        if change.user.is_empty() {
            return invalid("user", "specify a user, or '*' for the default quota");
        }
        if is_dry_run {
            return Ok(());
        }
        let user = change.user.clone();
        node.edit_access(Edit::AlterQuota(change)).await?;
        let quota = self.access().own_quota(&user).cloned().unwrap_or_default();
        self.audit_change(principal, qualified(&user), super::format_quota(&quota));
        Ok(())
    }

    /// Every quota, by user.
    pub(crate) fn quotas(&self, principal: &Principal) -> Result<Vec<v1::Quota>, BrokerError> {
        let operation = Operation::DESCRIBE_CONFIGS;
        self.authorize_operation(principal, operation, Resource::Cluster, Right::Admin)?;
        Ok(self.node.shared_member_view()?.access.quotas().cloned().collect())
    }
}
