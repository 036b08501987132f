//! Users, their credentials, and ACL rules.

mod acl_queries;
pub(super) mod permissions;
pub(super) mod users;

use std::sync::Arc;

use super::authorizer::Authorizer;
use super::cluster::ClusterService;
use super::shared::Shared;
use crate::cluster::Node;
use crate::env::Tasks;

/// Administers what the authenticator and the authorizer enforce.
pub struct AccessService {
    node: Node,
    tasks: Tasks,
    authorizer: Arc<Authorizer>,
    cluster: Arc<ClusterService>,
}

impl AccessService {
    pub(super) fn new(shared: &Shared, cluster: &Arc<ClusterService>) -> Arc<Self> {
        Arc::new(Self {
            node: shared.node.clone(),
            tasks: shared.tasks.clone(),
            authorizer: Arc::clone(&shared.authorizer),
            cluster: Arc::clone(cluster),
        })
    }
}
