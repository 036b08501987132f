//! Authorization of administrative changes, against current metadata (ADR 29).

use super::Authorizer;
use crate::access::rights::Operation;
use crate::access::{AuthMethod, Principal, Resource, Right, authorization};
use crate::cluster::Node;
use crate::error::BrokerError;

impl Authorizer {
    /// Authorizes an administrative change, and returns the node handle through which to make it.
    ///
    /// The check sees every revocation that completed before this call. The state machine repeats
    /// the check for each metadata command that the handle proposes. If either of two permissions
    /// suffices, use [`Self::is_allowed`] to choose which one to pass.
    pub(in crate::service) async fn authorize_admin(
        &self,
        principal: &Principal,
        operation: Operation,
        resource: Resource<'_>,
    ) -> Result<Node, BrokerError> {
        if *principal.auth_method() != AuthMethod::AdminSocket && self.node.may_enforce_access() {
            self.node.confirm_metadata().await?;
            self.check_credential(principal)?;
        }
        self.node.check_unclaimed()?;
        self.authorize_operation(principal, operation, resource, Right::Admin)?;
        Ok(self.node.authorized_by(authorization(principal, operation, resource)))
    }

    pub(in crate::service) async fn authorize_on_cluster(
        &self,
        principal: &Principal,
    ) -> Result<Node, BrokerError> {
        self.authorize_admin(principal, Operation::ALTER, Resource::Cluster).await
    }
}
