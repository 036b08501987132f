//! Clients that can reach only some addresses of a cluster, so that nodes forward their calls.

mod identity;
mod proxies;
mod routes;
