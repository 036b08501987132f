//! Raft's message types, with the rust-protobuf accessors that the raft crate and the broker use.

use bytes::Bytes;

/// Defines an enum whose first variant is the default.
macro_rules! numbers {
    ($(#[$what:meta])* $name:ident { $first:ident, $($case:ident,)* }) => {
        $(#[$what])*
        #[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Hash)]
        #[expect(missing_docs, reason = "documented by the raft crate")]
        pub enum $name {
            #[default]
            $first,
            $($case,)*
        }

        impl From<i32> for $name {
            /// Maps unknown numbers to the first variant, as protobuf does.
            fn from(number: i32) -> Self {
                let mut cases = [Self::$first, $(Self::$case,)*].into_iter();
                cases.find(|case| *case as i32 == number).unwrap_or_default()
            }
        }
    };
}

numbers! {
    /// The type of a log entry.
    EntryType { EntryNormal, EntryConfChange, EntryConfChangeV2, }
}

numbers! {
    /// The type of a Raft message.
    MessageType {
        MsgHup, MsgBeat, MsgPropose, MsgAppend, MsgAppendResponse, MsgRequestVote, MsgRequestVoteResponse, MsgSnapshot, MsgHeartbeat,
        MsgHeartbeatResponse, MsgUnreachable, MsgSnapStatus, MsgCheckQuorum, MsgTransferLeader, MsgTimeoutNow, MsgReadIndex,
        MsgReadIndexResp, MsgRequestPreVote, MsgRequestPreVoteResponse,
    }
}

numbers! {
    /// How a joint configuration is left.
    ConfChangeTransition { Auto, Implicit, Explicit, }
}

numbers! {
    /// The type of a change to one replica.
    ConfChangeType { AddNode, RemoveNode, AddLearnerNode, }
}

/// One entry of the log.
#[derive(Clone, Debug, Default, PartialEq)]
#[expect(missing_docs, reason = "documented by the raft crate")]
pub struct Entry {
    pub entry_type: EntryType,
    pub term: u64,
    pub index: u64,
    pub data: Bytes,
    pub context: Bytes,
    pub sync_log: bool,
}

#[expect(missing_docs, reason = "plain accessors")]
impl Entry {
    #[inline]
    pub fn get_entry_type(&self) -> EntryType {
        self.entry_type
    }

    #[inline]
    pub fn get_term(&self) -> u64 {
        self.term
    }

    #[inline]
    pub fn get_index(&self) -> u64 {
        self.index
    }

    #[inline]
    pub fn get_data(&self) -> &[u8] {
        &self.data
    }

    #[inline]
    pub fn set_entry_type(&mut self, entry_type: EntryType) {
        self.entry_type = entry_type;
    }

    #[inline]
    pub fn take_data(&mut self) -> Bytes {
        std::mem::take(&mut self.data)
    }
}

/// The replicas of a group.
#[derive(Clone, Debug, Default, PartialEq)]
#[expect(missing_docs, reason = "documented by the raft crate")]
pub struct ConfState {
    pub voters: Vec<u64>,
    pub learners: Vec<u64>,
    pub voters_outgoing: Vec<u64>,
    pub learners_next: Vec<u64>,
    pub auto_leave: bool,
}

#[expect(missing_docs, reason = "plain accessors")]
impl ConfState {
    #[inline]
    pub fn get_voters(&self) -> &[u64] {
        &self.voters
    }

    #[inline]
    pub fn get_learners(&self) -> &[u64] {
        &self.learners
    }

    #[inline]
    pub fn get_voters_outgoing(&self) -> &[u64] {
        &self.voters_outgoing
    }

    #[inline]
    pub fn get_learners_next(&self) -> &[u64] {
        &self.learners_next
    }

    #[inline]
    pub fn set_voters(&mut self, voters: Vec<u64>) {
        self.voters = voters;
    }

    #[inline]
    pub fn set_learners(&mut self, learners: Vec<u64>) {
        self.learners = learners;
    }

    #[inline]
    pub fn set_voters_outgoing(&mut self, voters_outgoing: Vec<u64>) {
        self.voters_outgoing = voters_outgoing;
    }

    #[inline]
    pub fn set_learners_next(&mut self, learners_next: Vec<u64>) {
        self.learners_next = learners_next;
    }
}

/// The index, term and membership of a snapshot.
#[derive(Clone, Debug, Default, PartialEq)]
#[expect(missing_docs, reason = "documented by the raft crate")]
pub struct SnapshotMetadata {
    pub conf_state: ConfState,
    pub index: u64,
    pub term: u64,
}

#[expect(missing_docs, reason = "plain accessors")]
impl SnapshotMetadata {
    #[inline]
    pub fn get_conf_state(&self) -> &ConfState {
        &self.conf_state
    }

    #[inline]
    pub fn set_conf_state(&mut self, conf_state: ConfState) {
        self.conf_state = conf_state;
    }

    #[inline]
    pub fn take_conf_state(&mut self) -> ConfState {
        std::mem::take(&mut self.conf_state)
    }
}

/// A snapshot, which replaces all entries up to its index.
#[derive(Clone, Debug, Default, PartialEq)]
#[expect(missing_docs, reason = "documented by the raft crate")]
pub struct Snapshot {
    pub data: Bytes,
    pub metadata: SnapshotMetadata,
}

#[expect(missing_docs, reason = "plain accessors")]
impl Snapshot {
    #[inline]
    pub fn get_metadata(&self) -> &SnapshotMetadata {
        &self.metadata
    }

    #[inline]
    pub fn mut_metadata(&mut self) -> &mut SnapshotMetadata {
        &mut self.metadata
    }

    #[inline]
    pub fn take_metadata(&mut self) -> SnapshotMetadata {
        std::mem::take(&mut self.metadata)
    }

    pub fn is_empty(&self) -> bool {
        self.metadata.index == 0
    }
}

/// The empty snapshot returned for a message that has none.
static NO_SNAPSHOT: Snapshot = Snapshot {
    data: Bytes::new(),
    metadata: SnapshotMetadata {
        conf_state: ConfState {
            voters: Vec::new(),
            learners: Vec::new(),
            voters_outgoing: Vec::new(),
            learners_next: Vec::new(),
            auto_leave: false,
        },
        index: 0,
        term: 0,
    },
};

/// A Raft message to another replica, or a local one.
#[derive(Clone, Debug, Default, PartialEq)]
#[expect(missing_docs, reason = "documented by the raft crate")]
pub struct Message {
    pub msg_type: MessageType,
    pub to: u64,
    pub from: u64,
    pub term: u64,
    pub log_term: u64,
    pub index: u64,
    pub entries: Vec<Entry>,
    pub commit: u64,
    pub commit_term: u64,
    /// Boxed, because messages are moved often and most have no snapshot.
    pub snapshot: Option<Box<Snapshot>>,
    pub request_snapshot: u64,
    pub reject: bool,
    pub reject_hint: u64,
    pub context: Bytes,
    pub deprecated_priority: u64,
    pub priority: i64,
}

#[expect(missing_docs, reason = "plain accessors")]
impl Message {
    #[inline]
    pub fn get_msg_type(&self) -> MessageType {
        self.msg_type
    }

    #[inline]
    pub fn get_index(&self) -> u64 {
        self.index
    }

    #[inline]
    pub fn set_msg_type(&mut self, msg_type: MessageType) {
        self.msg_type = msg_type;
    }

    #[inline]
    pub fn set_entries(&mut self, entries: Vec<Entry>) {
        self.entries = entries;
    }

    #[inline]
    pub fn set_snapshot(&mut self, snapshot: Snapshot) {
        self.snapshot = Some(Box::new(snapshot));
    }

    #[inline]
    pub fn set_index(&mut self, index: u64) {
        self.index = index;
    }

    #[inline]
    pub fn set_commit(&mut self, commit: u64) {
        self.commit = commit;
    }

    #[inline]
    pub fn mut_entries(&mut self) -> &mut Vec<Entry> {
        &mut self.entries
    }

    #[inline]
    pub fn take_entries(&mut self) -> Vec<Entry> {
        std::mem::take(&mut self.entries)
    }

    #[inline]
    pub fn take_context(&mut self) -> Bytes {
        std::mem::take(&mut self.context)
    }

    #[inline]
    pub fn has_snapshot(&self) -> bool {
        self.snapshot.is_some()
    }

    #[inline]
    pub fn get_snapshot(&self) -> &Snapshot {
        self.snapshot.as_deref().unwrap_or(&NO_SNAPSHOT)
    }

    #[inline]
    pub fn mut_snapshot(&mut self) -> &mut Snapshot {
        self.snapshot.get_or_insert_default()
    }

    #[inline]
    pub fn take_snapshot(&mut self) -> Snapshot {
        self.snapshot.take().map(|snapshot| *snapshot).unwrap_or_default()
    }
}

/// The state that a replica must persist.
#[derive(Clone, Debug, Default, PartialEq)]
#[expect(missing_docs, reason = "documented by the raft crate")]
pub struct HardState {
    pub term: u64,
    pub vote: u64,
    pub commit: u64,
}

/// A legacy (V1) configuration change, which affects one replica.
#[derive(Clone, Debug, Default, PartialEq)]
#[expect(missing_docs, reason = "documented by the raft crate")]
pub struct ConfChange {
    pub change_type: ConfChangeType,
    pub node_id: u64,
    pub context: Bytes,
    pub id: u64,
}

/// A change to one replica.
#[derive(Clone, Debug, Default, PartialEq)]
#[expect(missing_docs, reason = "documented by the raft crate")]
pub struct ConfChangeSingle {
    pub change_type: ConfChangeType,
    pub node_id: u64,
}

#[expect(missing_docs, reason = "plain accessors")]
impl ConfChangeSingle {
    #[inline]
    pub fn get_change_type(&self) -> ConfChangeType {
        self.change_type
    }
}

/// A configuration change, which may affect several replicas.
#[derive(Clone, Debug, Default, PartialEq)]
#[expect(missing_docs, reason = "documented by the raft crate")]
pub struct ConfChangeV2 {
    pub transition: ConfChangeTransition,
    pub changes: Vec<ConfChangeSingle>,
    pub context: Bytes,
}

#[expect(missing_docs, reason = "plain accessors")]
impl ConfChangeV2 {
    #[inline]
    pub fn mut_changes(&mut self) -> &mut Vec<ConfChangeSingle> {
        &mut self.changes
    }
}
