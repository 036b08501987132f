//! Proposes edits of users, rules and quotas.

use highwater_wire::internal::edit_access::Edit;
use highwater_wire::internal::metadata_command::Command;
use highwater_wire::internal::{EditAccess, RightImage};

use super::commands::command;
use crate::cluster::node::Node;
use crate::error::BrokerError;

impl Node {
    /// Applies an edit, and returns the rules that it removed by name or by filter.
    pub async fn edit_access(&self, edit: Edit) -> Result<Vec<RightImage>, BrokerError> {
        self.shared_member_view()?;
        let edit = Command::EditAccess(EditAccess { edit: Some(edit) });
        Ok(self.propose_command(command(edit)).await?.removed_rules)
    }
}
