//! Every method that is served, with its name in metrics and whether it requires authentication.

/// What a caller needs.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Needs {
    /// Nothing, so that load balancers can call it.
    Nothing,
    /// Authentication only.
    Proof,
    /// Authentication, and a permission that the service checks.
    Inside,
}

/// One method.
#[derive(Debug)]
pub(super) struct Method {
    pub(super) path: &'static str,
    /// The metric label.
    pub(super) name: &'static str,
    /// Whether it is unary. Only unary calls are timed.
    pub(super) is_unary: bool,
    pub(super) needs: Needs,
}

const fn method(path: &'static str, name: &'static str, is_unary: bool, needs: Needs) -> Method {
    Method { path, name, is_unary, needs }
}

/// Every method.
pub(super) const METHODS: &[Method] = &[
    method("/highwater.v1.ProducerService/Produce", "ProducerService/Produce", true, Needs::Inside),
    method(
        "/highwater.v1.ProducerService/ProduceStream",
        "ProducerService/ProduceStream",
        false,
        Needs::Inside,
    ),
    method("/highwater.v1.ConsumerService/Fetch", "ConsumerService/Fetch", true, Needs::Inside),
    method(
        "/highwater.v1.ConsumerService/Subscribe",
        "ConsumerService/Subscribe",
        false,
        Needs::Inside,
    ),
    method("/highwater.v1.EpochService/FindEpoch", "EpochService/FindEpoch", true, Needs::Inside),
    method("/highwater.v1.TopicService/Create", "TopicService/Create", true, Needs::Inside),
    method("/highwater.v1.TopicService/Update", "TopicService/Update", true, Needs::Inside),
    method("/highwater.v1.TopicService/Get", "TopicService/Get", true, Needs::Inside),
    method("/highwater.v1.TopicService/List", "TopicService/List", true, Needs::Inside),
    method("/highwater.v1.TopicService/Delete", "TopicService/Delete", true, Needs::Inside),
    method("/highwater.v1.TopicService/Trim", "TopicService/Trim", true, Needs::Inside),
    method("/highwater.v1.TopicService/Restore", "TopicService/Restore", true, Needs::Inside),
    method("/highwater.v1.TopicService/Plan", "TopicService/Plan", true, Needs::Inside),
    method(
        "/highwater.v1.TopicService/ListOptions",
        "TopicService/ListOptions",
        true,
        Needs::Proof,
    ),
    method("/highwater.v1.GroupService/Join", "GroupService/Join", false, Needs::Inside),
    method("/highwater.v1.GroupService/List", "GroupService/List", true, Needs::Inside),
    method("/highwater.v1.GroupService/Describe", "GroupService/Describe", true, Needs::Inside),
    method("/highwater.v1.GroupService/Delete", "GroupService/Delete", true, Needs::Inside),
    method(
        "/highwater.v1.GroupService/CommitOffsets",
        "GroupService/CommitOffsets",
        true,
        Needs::Inside,
    ),
    method(
        "/highwater.v1.GroupService/FetchOffsets",
        "GroupService/FetchOffsets",
        true,
        Needs::Inside,
    ),
    method(
        "/highwater.v1.GroupService/ResetOffsets",
        "GroupService/ResetOffsets",
        true,
        Needs::Inside,
    ),
    method(
        "/highwater.v1.ClusterService/GetCluster",
        "ClusterService/GetCluster",
        true,
        Needs::Proof,
    ),
    method(
        "/highwater.v1.ClusterService/GetHealth",
        "ClusterService/GetHealth",
        true,
        Needs::Inside,
    ),
    method(
        "/highwater.v1.ClusterService/GetMetadata",
        "ClusterService/GetMetadata",
        true,
        Needs::Inside,
    ),
    method(
        "/highwater.v1.ClusterService/WatchMetadata",
        "ClusterService/WatchMetadata",
        false,
        Needs::Inside,
    ),
    method(
        "/highwater.v1.ClusterService/TransferLeadership",
        "ClusterService/TransferLeadership",
        true,
        Needs::Inside,
    ),
    method(
        "/highwater.v1.ClusterService/ReassignPartition",
        "ClusterService/ReassignPartition",
        true,
        Needs::Inside,
    ),
    method("/highwater.v1.ClusterService/AddNode", "ClusterService/AddNode", true, Needs::Inside),
    method(
        "/highwater.v1.ClusterService/RemoveNode",
        "ClusterService/RemoveNode",
        true,
        Needs::Inside,
    ),
    method(
        "/highwater.v1.ClusterService/Rebalance",
        "ClusterService/Rebalance",
        true,
        Needs::Inside,
    ),
    method(
        "/highwater.v1.ClusterService/CheckHealth",
        "ClusterService/CheckHealth",
        true,
        Needs::Inside,
    ),
    method("/highwater.v1.ClusterService/Recover", "ClusterService/Recover", true, Needs::Inside),
    method(
        "/highwater.v1.RegistryService/Register",
        "RegistryService/Register",
        true,
        Needs::Inside,
    ),
    method("/highwater.v1.RegistryService/Renew", "RegistryService/Renew", true, Needs::Inside),
    method(
        "/highwater.v1.RegistryService/Deregister",
        "RegistryService/Deregister",
        true,
        Needs::Inside,
    ),
    method("/highwater.v1.RegistryService/List", "RegistryService/List", true, Needs::Inside),
    method("/highwater.v1.RegistryService/Watch", "RegistryService/Watch", false, Needs::Inside),
    method("/highwater.v1.AskService/Serve", "AskService/Serve", false, Needs::Inside),
    method("/highwater.v1.AskService/Ask", "AskService/Ask", true, Needs::Inside),
    method("/highwater.v1.AskService/AskAll", "AskService/AskAll", false, Needs::Inside),
    method("/grpc.health.v1.Health/Check", "Health/Check", true, Needs::Nothing),
    method("/grpc.health.v1.Health/Watch", "Health/Watch", false, Needs::Nothing),
    method("/highwater.v1.AccessService/GetAuth", "AccessService/GetAuth", true, Needs::Proof),
    method("/highwater.v1.AccessService/SetAuth", "AccessService/SetAuth", true, Needs::Inside),
    method("/highwater.v1.AccessService/PutUser", "AccessService/PutUser", true, Needs::Inside),
    method(
        "/highwater.v1.AccessService/RemoveUser",
        "AccessService/RemoveUser",
        true,
        Needs::Inside,
    ),
    method("/highwater.v1.AccessService/ListUsers", "AccessService/ListUsers", true, Needs::Inside),
    method(
        "/highwater.v1.AccessService/ChangeRight",
        "AccessService/ChangeRight",
        true,
        Needs::Inside,
    ),
    method("/highwater.v1.AccessService/CreateKey", "AccessService/CreateKey", true, Needs::Inside),
    method("/highwater.v1.AccessService/RevokeKey", "AccessService/RevokeKey", true, Needs::Inside),
    method("/highwater.v1.AccessService/SetQuota", "AccessService/SetQuota", true, Needs::Inside),
    method(
        "/highwater.v1.AccessService/ListQuotas",
        "AccessService/ListQuotas",
        true,
        Needs::Inside,
    ),
    method("/highwater.v1.AccessService/Explain", "AccessService/Explain", true, Needs::Proof),
    method("/highwater.v1.AclService/ListAcls", "AclService/ListAcls", true, Needs::Inside),
    method("/highwater.v1.AclService/CreateAcls", "AclService/CreateAcls", true, Needs::Inside),
    method("/highwater.v1.AclService/DeleteAcls", "AclService/DeleteAcls", true, Needs::Inside),
    method("/highwater.v1.AclService/CheckAcls", "AclService/CheckAcls", true, Needs::Inside),
    method("/highwater.v1.AuditService/FlushAudit", "AuditService/FlushAudit", true, Needs::Inside),
    method(
        "/grpc.reflection.v1.ServerReflection/ServerReflectionInfo",
        "ServerReflection/ServerReflectionInfo",
        false,
        Needs::Proof,
    ),
    method(
        "/grpc.reflection.v1alpha.ServerReflection/ServerReflectionInfo",
        "ServerReflection/ServerReflectionInfo",
        false,
        Needs::Proof,
    ),
];

/// The method at this path.
pub(super) fn find(path: &str) -> Option<&'static Method> {
    METHODS.iter().find(|method| method.path == path)
}
