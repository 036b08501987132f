//! Setting and listing quotas.

use highwater_wire::internal::AlterQuota;
use highwater_wire::internal::edit_access::Edit;

use super::QuotaService;
use crate::access::rights::Operation;
use crate::access::{Principal, Quotas, Resource, Right};
use crate::error::BrokerError;
use crate::service::authorizer::audit::qualified;
use crate::service::error::invalid;
use crate::service::format_quota;

/// Fails unless a cluster at this feature level can store a quota for the change's subject.
pub(in crate::service) fn check_quota_subject(change: &AlterQuota) -> Result<(), BrokerError> {
    if change.client_id.is_none() && change.user.is_empty() {
        return Err(invalid("user", "specify a user, or '*' for the default quota"));
    }
    Ok(())
}

impl QuotaService {
    /// Sets some limits of a quota. A dry run only authorizes and validates the change.
    pub async fn alter(
        &self,
        principal: &Principal,
        change: AlterQuota,
        is_dry_run: bool,
    ) -> Result<(), BrokerError> {
        let node = self
            .authorizer
            .authorize_admin(principal, Operation::ALTER_CONFIGS, Resource::Cluster)
            .await?;
        let view = node.shared_member_view()?;
        check_quota_subject(&change)?;
        let (user, client_id) = (change.user.clone(), change.client_id.clone().unwrap_or_default());
        let edit = Edit::AlterQuota(change);
        if is_dry_run {
            return Ok(view.access.edited(&edit).map(drop)?);
        }
        node.edit_access(edit).await?;
        let quota =
            self.authorizer.access().quotas.get(&user, &client_id).cloned().unwrap_or_default();
        self.authorizer.audit_change(
            principal,
            audit_name(&user, &client_id),
            format_quota(&quota),
        );
        Ok(())
    }

    /// Every quota.
    pub fn list(&self, principal: &Principal) -> Result<Quotas, BrokerError> {
        let operation = Operation::DESCRIBE_CONFIGS;
        self.authorizer.authorize_operation(
            principal,
            operation,
            Resource::Cluster,
            Right::Admin,
        )?;
        Ok(self.node.shared_member_view()?.access.quotas.clone())
    }
}

/// Names the subject of a quota in audit records.
fn audit_name(user: &str, client_id: &str) -> String {
    match (user, client_id) {
        (_, "") => qualified(user),
        ("", _) => format!("ClientId:{client_id}"),
        _ => format!("{} ClientId:{client_id}", qualified(user)),
    }
}
