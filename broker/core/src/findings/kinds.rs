//! The kinds of findings. `docs/reference/findings.md` describes them.

use highwater_wire::v1::FindingSeverity as Severity;

macro_rules! kinds {
    ($($kind:ident = $name:literal, $severity:ident;)*) => {
        /// What a finding reports. A sorted report lists the kinds in this order.
        #[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
        pub enum Kind { $($kind),* }

        impl Kind {
            /// Returns the name that clients receive.
            pub const fn name(self) -> &'static str {
                match self { $(Self::$kind => $name),* }
            }

            pub const fn severity(self) -> Severity {
                match self { $(Self::$kind => Severity::$severity),* }
            }
        }
    };
}

kinds! {
    // The nodes and the network.
    NodeDown = "node_down", Problem;
    NodeNotJoined = "node_not_joined", Problem;
    NodeUnresponsive = "node_unresponsive", Problem;
    NodeCutOff = "node_cut_off", Problem;
    LinkBroken = "link_broken", Problem;
    LinkSlow = "link_slow", Problem;
    NoMajority = "no_majority", Problem;
    TlsModeMismatch = "tls_mode_mismatch", Problem;

    // What a node finds about itself.
    NodeNotReady = "node_not_ready", Problem;
    DiskFull = "disk_full", Problem;
    DiskStalled = "disk_stalled", Problem;
    NodeStarved = "node_starved", Problem;
    LeadershipUnstable = "leadership_unstable", Problem;
    ForwardingStalled = "forwarding_stalled", Problem;
    ClockWrong = "clock_wrong", Problem;
    CannotCreateReplicas = "cannot_create_replicas", Problem;
    WritesFailing = "writes_failing", Problem;
    CertificateInvalid = "certificate_invalid", Problem;
    NextStartFails = "next_start_fails", Problem;
    ConnectionsRejected = "connections_rejected", Problem;
    JoinsRejected = "joins_rejected", Problem;
    AuthorizationBypassed = "authorization_bypassed", Problem;
    CertificateWarning = "certificate_warning", Notice;
    SetAsideCopies = "set_aside_copies", Notice;
    LogMaintenanceFailing = "log_maintenance_failing", Notice;
    RemoteReadsFailing = "remote_reads_failing", Notice;
    AuditFailing = "audit_failing", Notice;
    IdentityProviderUnreachable = "identity_provider_unreachable", Notice;
    ControllerFailing = "controller_failing", Notice;

    // The Raft groups.
    MetadataLeaderless = "metadata_leaderless", Problem;
    MetadataBehind = "metadata_behind", Problem;
    PartitionLost = "partition_lost", Problem;
    PartitionLeaderless = "partition_leaderless", Problem;
    PartitionUnderReplicated = "partition_under_replicated", Problem;
    ReplicaQuarantined = "replica_quarantined", Problem;
    ReplicasMissing = "replicas_missing", Problem;
    LeaderUnfit = "leader_unfit", Problem;
    MoreProblems = "more_problems", Problem;
    NeededForQuorum = "needed_for_quorum", Problem;

    // Repairs and balance.
    WideOutage = "wide_outage", Problem;
    RepairBlocked = "repair_blocked", Problem;
    MoveStalled = "move_stalled", Problem;
    NodeLeaving = "node_leaving", InProgress;
    NodeAwaited = "node_awaited", InProgress;
    MetadataChanging = "metadata_changing", InProgress;
    PartitionMoving = "partition_moving", InProgress;
    TopicGrowing = "topic_growing", InProgress;
    BalanceUnchecked = "balance_unchecked", InProgress;
    NodeReplaced = "node_replaced", Notice;
    NodeUnfit = "node_unfit", Notice;
    BalancingOff = "balancing_off", Notice;
    NodeDrained = "node_drained", Notice;
    MovesThrottled = "moves_throttled", Notice;
    RackNames = "rack_names", Notice;
    RackMajority = "rack_majority", Notice;
    DiskFilling = "disk_filling", Notice;

    // Only `cluster balance` shows these.
    BalancingWaits = "balancing_waits", Unspecified;

    // Other notices.
    OtherCluster = "other_cluster", Notice;
    TopicsFragile = "topics_fragile", Notice;
    CleanupPaused = "cleanup_paused", Notice;
    SchedulesPaused = "schedules_paused", Notice;
    HiddenTransactionOpen = "hidden_transaction_open", Notice;
    GroupsNearLimit = "groups_near_limit", Notice;
    UpgradeUnfinalized = "upgrade_unfinalized", Notice;
    InternalPlaintext = "internal_plaintext", Notice;
    UnmatchedPrincipals = "unmatched_principals", Notice;
    DeadLetterNotice = "dead_letter_notice", Notice;
    AuthorizationOff = "authorization_off", Notice;

    // Applications and features, the most urgent first.
    SharedKafkaAddress = "shared_kafka_address", Critical;
    ObjectsDamaged = "objects_damaged", Critical;
    RemoteNotOwned = "remote_not_owned", Critical;
    RemoteProblem = "remote_problem", Critical;
    UploadsStalled = "uploads_stalled", Critical;
    MirrorDegraded = "mirror_degraded", Critical;
    SchemaMissing = "schema_missing", Critical;
    QueueWithoutTopic = "queue_without_topic", Critical;
    QueueStuck = "queue_stuck", Critical;
    GroupStuck = "group_stuck", Critical;
    SchedulesLate = "schedules_late", Critical;
    UnmirroredOffsets = "unmirrored_offsets", Warning;
    SkippedOffsets = "skipped_offsets", Warning;
    RetentionSuspended = "retention_suspended", Warning;
    MirrorBehind = "mirror_behind", Warning;
    TransactionOpen = "transaction_open", Warning;
    GroupBlocked = "group_blocked", Warning;
    QueueBlocked = "queue_blocked", Warning;
    QueueStalled = "queue_stalled", Warning;
    QueueHoldsEvents = "queue_holds_events", Warning;
    QueueWithoutWorkers = "queue_without_workers", Warning;
    GroupBeforeGap = "group_before_gap", Warning;
    GroupStopped = "group_stopped", Warning;
    GroupFallingBehind = "group_falling_behind", Warning;
    QueueDeadLetters = "queue_dead_letters", Warning;
    GroupDeadLetters = "group_dead_letters", Warning;
    MessagesExpired = "messages_expired", Warning;
    SchedulesFailed = "schedules_failed", Warning;
    UnknownObjects = "unknown_objects", Warning;
    QueuePaused = "queue_paused", Warning;

    // What a change would destroy.
    UnfinishedMessages = "unfinished_messages", Warning;
    UnmatchedMessages = "unmatched_messages", Warning;
    FailingMessages = "failing_messages", Warning;
    UnconsumedEvents = "unconsumed_events", Warning;
    CommittedOffsets = "committed_offsets", Warning;
    WaitingDeadLetters = "waiting_dead_letters", Warning;
    PendingSchedules = "pending_schedules", Warning;
    OpenTransactions = "open_transactions", Warning;
    KeyOrder = "key_order", Warning;

    Unchecked = "unchecked", Unknown;
}
