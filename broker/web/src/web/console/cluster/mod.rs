//! The cluster's pages: the overview, health, nodes, clients, balancing and maintenance.

pub(super) mod balance;
pub(super) mod clients;
pub(super) mod configuration;
pub(super) mod findings;
pub(super) mod health;
pub(super) mod maintenance;
mod node_tables;
pub(super) mod nodes;
pub(super) mod overview;
pub(super) mod rebalance;
