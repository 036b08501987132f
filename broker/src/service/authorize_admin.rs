//! Authorization of administrative changes.

use super::Service;
use crate::access::rights::Operation;
use crate::access::{Principal, Resource, Right};
use crate::cluster::Node;
use crate::error::BrokerError;

impl Service {
    /// Authorizes an administrative change, and returns the node handle to make it through.
    ///
    /// Where either of two permissions suffices, pick one with [`Self::is_allowed`] and pass it.
    pub(super) async fn authorize_admin(
        &self,
        principal: &Principal,
        operation: Operation,
        resource: Resource<'_>,
    ) -> Result<Node, BrokerError> {
        self.authorize_operation(principal, operation, resource, Right::Admin)?;
        Ok(self.node.clone())
    }
}
