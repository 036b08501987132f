//! Authorization of requests that wait: long polls, and requests that a quota delays.

use super::Authorizer;
use crate::access::{Principal, Resource, Right};
use crate::error::BrokerError;

/// The error of a request whose access changed while it waited. A retry shows what is missing.
pub(in crate::service) fn access_changed() -> BrokerError {
    let why = "the caller's credentials or permissions have changed: retry".to_owned();
    BrokerError::NotReady { why }
}

impl Authorizer {
    /// Repeats a check that passed before a wait. Under `auth observe` it records no second denial.
    pub(in crate::service) fn reauthorize(
        &self,
        principal: &Principal,
        right: Right,
        resource: Resource<'_>,
    ) -> Result<(), BrokerError> {
        match self.is_allowed(principal, right.required_operation(), resource) {
            true => Ok(()),
            false => self.authorize(principal, right, resource),
        }
    }

    /// Runs `work` for a request that has been authorized, and fails if the principal loses its
    /// credentials or the permission meanwhile. `work` must be safe to cancel and to repeat.
    pub(in crate::service) async fn while_authorized<T>(
        &self,
        principal: &Principal,
        right: Right,
        resource: Resource<'_>,
        work: impl Future<Output = T>,
    ) -> Result<T, BrokerError> {
        let outcome = tokio::select! {
            biased;
            outcome = work => Ok(outcome),
            () = self.access_revoked(principal) => Err(access_changed()),
        };
        self.check_credential(principal)?;
        self.reauthorize(principal, right, resource)?;
        outcome
    }
}
