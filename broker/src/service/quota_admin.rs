//! Setting and listing quotas.

use highwater_proto::internal::ChangeAccess;
use highwater_proto::v1;

use super::Service;
use crate::error::BrokerError;

impl Service {
    pub(crate) async fn set_quota(&self, quota: v1::Quota) -> Result<(), BrokerError> {
        if quota.user.is_empty() {
            return Err(BrokerError::InvalidArgument {
                field: "user".to_owned(),
                why: "name a user, or write '*' for all that have no quota of their own".to_owned(),
            });
        }
        self.change_access(ChangeAccess { quotas: vec![quota], ..Default::default() }).await
    }

    pub(crate) fn quotas(&self) -> Result<Vec<v1::Quota>, BrokerError> {
        Ok(self.node.shared_member_view()?.access.quotas.values().cloned().collect())
    }
}
