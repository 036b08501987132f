//! Authentication by password, API key, token, certificate or console session.

pub(super) mod credentials;
mod forwarded;
mod passwords;
pub(super) mod provider;
pub(super) mod sessions;

use std::sync::Arc;

use self::passwords::Passwords;
use self::provider::Provider;
use super::authorizer::Authorizer;
use super::quotas::QuotaService;
use super::shared::Shared;
use crate::cluster::Node;
use crate::config::Config;
use crate::env::{Clock, Tasks};

/// Turns credentials into principals.
pub struct Authenticator {
    node: Node,
    clock: Arc<dyn Clock>,
    tasks: Tasks,
    config: Arc<Config>,
    authorizer: Arc<Authorizer>,
    quotas: Arc<QuotaService>,
    passwords: Passwords,
    /// The OpenID Connect provider whose tokens are accepted.
    provider: Option<Provider>,
}

impl Authenticator {
    pub(super) fn new(
        shared: &Shared,
        quotas: &Arc<QuotaService>,
        provider: Option<Provider>,
    ) -> Arc<Self> {
        Arc::new(Self {
            node: shared.node.clone(),
            clock: Arc::clone(&shared.clock),
            tasks: shared.tasks.clone(),
            config: Arc::clone(&shared.config),
            authorizer: Arc::clone(&shared.authorizer),
            quotas: Arc::clone(quotas),
            passwords: Passwords::new(shared.tasks.threads()),
            provider,
        })
    }
}
