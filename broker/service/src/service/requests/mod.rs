//! Request/reply between services, and the registry of their instances.

pub(super) mod ask;
mod limits;
mod registry;
pub(super) mod responders;

use std::sync::Arc;

use self::limits::RequestLimits;
use self::responders::Responders;
use super::authorizer::Authorizer;
use super::quotas::QuotaService;
use super::round_robin::RoundRobin;
use super::shared::Shared;
use crate::cluster::Node;
use crate::cluster::peer::PeerCalls;
use crate::env::Clock;

/// Registers service instances, and routes requests to them.
pub struct RequestService {
    node: Node,
    calls: Arc<dyn PeerCalls>,
    clock: Arc<dyn Clock>,
    authorizer: Arc<Authorizer>,
    quotas: Arc<QuotaService>,
    round_robin: RoundRobin,
    responders: Arc<Responders>,
    request_limits: RequestLimits,
}

impl RequestService {
    pub(super) fn new(shared: &Shared, quotas: &Arc<QuotaService>) -> Arc<Self> {
        Arc::new(Self {
            node: shared.node.clone(),
            calls: Arc::clone(&shared.calls),
            clock: Arc::clone(&shared.clock),
            authorizer: Arc::clone(&shared.authorizer),
            quotas: Arc::clone(quotas),
            round_robin: RoundRobin::default(),
            responders: Arc::default(),
            request_limits: RequestLimits::default(),
        })
    }
}
