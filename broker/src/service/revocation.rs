//! Ends streams and connections whose credentials or permissions have been revoked.

use std::sync::Arc;
use std::time::Duration;

use highwater_proto::v1::AuthState;

use super::Service;
use crate::access::{Access, Principal, Proof, secrets};

/// Interval between two checks of a long-running call's credentials and permissions.
const CHECK_INTERVAL: Duration = Duration::from_secs(2);

impl Service {
    /// Whether everything still holds that a call rests on which began under `began`.
    fn still_holds(&self, principal: &Principal, began: &Arc<Access>) -> bool {
        let access = self.access();
        if access.state() != AuthState::On {
            return true;
        }
        // What was not asked then is asked now.
        let is_less = || access.rights.took_from(&principal.to_string(), &began.rights);
        if !Arc::ptr_eq(&access, began) && (began.state() != AuthState::On || is_less()) {
            return false;
        }
        let user = access.users.get(principal.name());
        match principal.proof() {
            Proof::Nothing | Proof::Certificate | Proof::Socket => true,
            Proof::Token(ends_ms) => self.clock.wall_ms() < *ends_ms,
            Proof::Password(kept) => {
                user.is_some_and(|it| it.scram.first().is_some_and(|it| it.stored_key == *kept))
            }
            Proof::Key(id) => user.is_some_and(|it| {
                it.keys
                    .iter()
                    .any(|key| key.id == **id && secrets::lasts(key, self.clock.wall_ms()))
            }),
        }
    }

    /// Completes when what somebody has shown or may do is less than when this began: calls that last end with it. Who calls again is
    /// told what is missing, or goes on.
    pub(crate) async fn proof_ended(&self, principal: &Principal) {
        let began = self.access();
        while *principal.proof() == Proof::Socket || self.still_holds(principal, &began) {
            tokio::time::sleep(CHECK_INTERVAL).await;
        }
    }
}
