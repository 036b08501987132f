//! The configuration of share groups, which can be set before the group exists.

use highwater_proto::internal::SetGroupConfig;

use super::{ConfigChange, Setting};
use crate::access::{Principal, Resource, Right};
use crate::cluster::GroupConfig;
use crate::cluster::group_config::DEAD_LETTER_TOPIC;
use crate::error::BrokerError;
use crate::groups::check_group_name;
use crate::service::Service;

impl Service {
    pub(super) fn group_settings(&self, group: &str) -> Result<Vec<Setting>, BrokerError> {
        check_group_name(group)?;
        Ok(self.node.shared_member_view()?.group_config(group).settings())
    }

    /// Requires ALTER_CONFIGS or `admin` on the group. Naming a dead-letter topic also requires
    /// `publish` on that topic, because the broker then writes to it.
    pub(super) async fn alter_group_config(
        &self,
        principal: &Principal,
        group: &str,
        change: ConfigChange,
        validate_only: bool,
    ) -> Result<(), BrokerError> {
        let resource = Resource::Group(group);
        let checked = self.config_operation(principal, Right::Admin, resource);
        let node = self.authorize_admin(principal, checked, resource).await?;
        // `authorize_admin` may have brought a new deny rule into this node's metadata.
        let operation = self.config_operation(principal, Right::Admin, resource);
        if operation != checked {
            self.authorize_operation(principal, operation, resource, Right::Admin)?;
        }
        check_group_name(group)?;
        let ConfigChange { set, mut unset, list_changes, is_replacement } = change;
        if let Some(change) = list_changes.first() {
            return Err(change.not_a_list());
        }
        if is_replacement {
            unset = GroupConfig::key_names().map(str::to_owned).collect();
        }
        let change = SetGroupConfig { group: group.to_owned(), set, unset };
        // The change may depend on one that was just made through another node.
        node.confirm_metadata().await?;
        node.shared_view().group_config(group).changed(&change)?;
        let dead_letter_topic = change.set.get(DEAD_LETTER_TOPIC).map(|topic| topic.trim());
        if let Some(topic) = dead_letter_topic.filter(|topic| !topic.is_empty()) {
            self.authorize(principal, Right::Publish, Resource::Topic(topic))?;
        }
        if !validate_only {
            let description = format!("set {:?}, unset {:?}", change.set, change.unset);
            node.set_group_config(change).await?;
            self.audit_change(principal, format!("configuration of group '{group}'"), description);
        }
        Ok(())
    }
}
