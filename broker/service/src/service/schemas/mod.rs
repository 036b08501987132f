//! The schema registry, and its use on published and consumed records.

pub(super) mod decoding;
pub(super) mod encoding;
pub(super) mod part;
mod registry;
mod validation;

use std::sync::Arc;

use super::authorizer::Authorizer;
use super::shared::Shared;
use crate::budget::ReadLimits;
use crate::env::{Clock, Tasks};
use crate::metrics::Metrics;
use crate::schemas::Schemas;

/// Registers schemas, and validates, encodes and decodes records with them.
pub struct SchemaService {
    clock: Arc<dyn Clock>,
    tasks: Tasks,
    metrics: Arc<Metrics>,
    schemas: Arc<Schemas>,
    read_limits: Arc<ReadLimits>,
    authorizer: Arc<Authorizer>,
}

impl SchemaService {
    pub(super) fn new(shared: &Shared) -> Arc<Self> {
        Arc::new(Self {
            clock: Arc::clone(&shared.clock),
            tasks: shared.tasks.clone(),
            metrics: Arc::clone(&shared.metrics),
            schemas: Arc::clone(&shared.schemas),
            read_limits: Arc::clone(&shared.read_limits),
            authorizer: Arc::clone(&shared.authorizer),
        })
    }
}
