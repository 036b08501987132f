//! Proposes edits of users, rules and quotas, in the form that the cluster's feature level allows.

use highwater_wire::feature_level;
use highwater_wire::internal::edit_access::Edit;
use highwater_wire::internal::metadata_command::Command;
use highwater_wire::internal::{ChangeAccess, EditAccess, RightImage};

use super::commands::command;
use crate::access::Access;
use crate::access::rights::is_native_type;
use crate::cluster::node::Node;
use crate::error::{BrokerError, check_feature_level};

impl Node {
    /// Applies an edit, and returns the rules that it removed by name or by filter.
    #[doc(hidden)]
    pub async fn edit_access(&self, edit: Edit) -> Result<Vec<RightImage>, BrokerError> {
        if self.shared_member_view()?.feature_level >= feature_level::CHECKED_COMMANDS {
            let edit = Command::EditAccess(EditAccess { edit: Some(edit) });
            return Ok(self.propose_command(command(edit)).await?.removed_rules);
        }
        // Below this level the state machine stores a precomputed change, not the edit. Concurrent
        // edits are then safe only if they go through the same node.
        let _one_at_a_time = self.inner.metadata.access_edit.lock().await;
        self.confirm_metadata().await?;
        let change = self.precomputed_change(&self.shared_view().access, &edit)?;
        let removed_rules = change.removed_rights.clone();
        self.propose_command(command(Command::ChangeAccess(change))).await?;
        Ok(removed_rules)
    }

    /// Returns the command's form of an edit below `feature_level::CHECKED_COMMANDS`.
    pub(super) fn precomputed_change(
        &self,
        access: &Access,
        edit: &Edit,
    ) -> Result<ChangeAccess, BrokerError> {
        let (_, change) = access.edited(edit)?;
        if change.rights.iter().any(|rule| is_native_type(rule.kind)) {
            check_feature_level(
                "this type of permission",
                feature_level::NATIVE_RULES,
                self.feature_level(),
            )?;
        }
        Ok(change)
    }
}
