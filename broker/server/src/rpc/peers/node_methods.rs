//! The method paths of the services between nodes, shared by client and server.

pub(super) const FORWARD_FILTERED_FETCH: &str = "/highwater.internal.v1.FilterService/ForwardFetch";
pub(super) const FORWARD_CALL: &str = "/highwater.internal.v1.ForwardingService/Call";
pub(super) const FORWARD_BATCHES: &str = "/highwater.internal.v1.ProduceNodeService/ForwardBatches";
pub(super) const RESOLVE_PARTITIONS: &str =
    "/highwater.internal.v1.CursorNodeService/ResolvePartitions";
pub(super) const READ_PARTITIONS: &str = "/highwater.internal.v1.CursorNodeService/ReadPartitions";
pub(super) const CALL_MIRROR: &str = "/highwater.internal.v1.MirrorNodeService/Call";
pub(super) const CALL_REMOTE: &str = "/highwater.internal.v1.RemoteNodeService/Call";
pub(super) const TUNNEL: &str = "/highwater.internal.v1.RelayService/Tunnel";
pub(super) const WORK: &str = "/highwater.internal.v1.QueueNodeService/Work";

macro_rules! node_methods {
    ($($name:ident = $method:literal,)*) => {
        $(pub(super) const $name: &str = concat!("/highwater.internal.v1.NodeService/", $method);)*
    };
}

node_methods! {
    GET_FOUNDING_STATE = "GetFoundingState",
    PROMISE_FOUNDING = "PromiseFounding",
    CONFIRM_FOUNDING = "ConfirmFounding",
    JOIN_CLUSTER = "JoinCluster",
    PROPOSE_METADATA = "ProposeMetadata",
    FETCH_ENTRIES = "FetchEntries",
    GET_PARTITIONS = "GetPartitions",
    FORWARD_PRODUCE = "ForwardProduce",
    FORWARD_CONDITIONAL_PRODUCE = "ForwardConditionalProduce",
    FORWARD_CLAIM_FENCE = "ForwardClaimFence",
    FORWARD_FETCH = "ForwardFetch",
    FORWARD_UNCOMMITTED_FETCH = "ForwardUncommittedFetch",
    MEASURE_BACKLOGS = "MeasureBacklogs",
    LIST_PENDING_OFFSETS = "ListPendingOffsets",
    FORWARD_FIND_EPOCH = "ForwardFindEpoch",
    CALL_QUEUE = "CallQueue",
    FORWARD_TRIM = "ForwardTrim",
    FORWARD_RESTORE = "ForwardRestore",
    FORWARD_RENEW = "ForwardRenew",
    READ_COMPACTED = "ReadCompacted",
    TRANSFER_GROUP = "TransferGroup",
    GET_COPIES = "GetCopies",
    INSPECT_SET_ASIDE = "InspectSetAside",
    RECOVER_GROUP = "RecoverGroup",
    GET_MEMBERS = "GetMembers",
    DESCRIBE_QUORUM = "DescribeQuorum",
    LIST_GROUPS = "ListGroups",
    DESCRIBE_GROUPS = "DescribeGroups",
    PREVIEW_RETENTION = "PreviewRetention",
    GET_STATISTICS = "GetStatistics",
    CALL_TRANSACTION_COORDINATOR = "CallTransactionCoordinator",
    WRITE_MARKERS = "WriteMarkers",
    CALL_SCHEDULE_COORDINATOR = "CallScheduleCoordinator",
    CALL_SCHEMA_REGISTRY = "CallSchemaRegistry",
    APPEND_RELAYED = "AppendRelayed",
    FORWARD_DELETE_GROUP = "ForwardDeleteGroup",
    FORWARD_RESET_OFFSETS = "ForwardResetOffsets",
    FORWARD_COMMIT_OFFSETS = "ForwardCommitOffsets",
    FORWARD_TRANSACTION_OFFSETS = "ForwardTransactionOffsets",
    FORWARD_FETCH_OFFSETS = "ForwardFetchOffsets",
    FORWARD_ASK = "ForwardAsk",
}
