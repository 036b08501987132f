//! The table of gRPC methods that the guard, the metrics and the health service use.
//!
//! [`Calls`](super::calls::Calls) fills the table as handlers are registered, so a method is
//! declared only once. Permissions are not listed here: the service checks them.

use std::collections::{BTreeSet, HashMap};

/// The checks that a call must pass before its handler runs.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(super) enum Admission {
    /// Authentication and the caller's request quota.
    #[default]
    Authenticated,
    /// Authentication, and a request quota that delays the call only briefly, because the call
    /// keeps a group membership or a lease alive.
    Session,
    /// No checks: load balancers have no credentials, and a busy user must not fail health checks.
    Open,
}

/// One gRPC method.
#[derive(Clone, Copy, Debug)]
pub(super) struct Method {
    /// `Service/Method`, as in metric labels and audit records.
    pub(super) name: &'static str,
    /// Only unary calls are timed and traced.
    pub(super) is_unary: bool,
    pub(super) admission: Admission,
    /// Whether a request may be as large as the largest batch.
    pub(super) carries_batches: bool,
}

/// The methods of one server, by path.
#[derive(Clone, Debug, Default)]
pub(super) struct Methods(HashMap<&'static str, Method>);

impl Methods {
    /// Adds the method at `path`, which has the form `/package.Service/Method`.
    pub(super) fn add(&mut self, path: &'static str, is_unary: bool) -> &mut Method {
        debug_assert!(!self.0.contains_key(path), "{path} is declared twice");
        let name = path.rsplit_once('.').map_or(path, |(_, name)| name);
        let admission = Admission::default();
        self.0.entry(path).or_insert(Method { name, is_unary, admission, carries_batches: false })
    }

    pub(super) fn find(&self, path: &str) -> Option<&Method> {
        self.0.get(path)
    }

    /// Returns the full names of the services that have a method here.
    pub(super) fn services(&self) -> BTreeSet<&'static str> {
        self.0.keys().copied().filter_map(|path| Some(path.get(1..)?.split_once('/')?.0)).collect()
    }
}

impl Method {
    /// Replaces the default admission rule.
    pub(super) fn admit(&mut self, admission: Admission) {
        self.admission = admission;
    }

    /// Allows requests as large as the largest batch, within the node's limit on large requests.
    pub(super) fn accept_batches(&mut self) {
        self.carries_batches = true;
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn names_and_services_follow_from_the_paths() {
        let mut methods = Methods::default();
        methods.add("/highwater.v1.TopicService/Get", true);
        methods.add("/highwater.v1.TopicService/List", true);
        methods.add("/grpc.health.v1.Health/Watch", false).admit(Admission::Open);
        let get = methods.find("/highwater.v1.TopicService/Get").unwrap();
        assert_eq!((get.name, get.admission), ("TopicService/Get", Admission::Authenticated));
        let services = ["grpc.health.v1.Health", "highwater.v1.TopicService"];
        assert_eq!(methods.services(), services.into());
    }
}
