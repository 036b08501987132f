//! Checks a peer's message against the replica's state, before raft sees it.

use highwater_storage::LogStart;
use raft::eraftpb::{Message, MessageType};

use super::agreement::LeaderDigests;
use super::{Core, Quarantine, remote};
use crate::replica::convert;
use crate::replica::raft_log::decode_snapshot;

impl Core {
    /// Rejects messages that would make the raft crate panic. Quarantines the replica if the
    /// message shows that the replica has lost entries that it acknowledged, or has others. Returns
    /// the digests that the message carries.
    #[inline]
    pub(super) fn check_message(
        &mut self,
        message: &Message,
    ) -> Result<Option<Box<LeaderDigests>>, String> {
        let last_index = self.raw.raft.raft_log.last_index();
        if message.to != self.replica {
            return Err(format!(
                "addressed to replica {}, but this is replica {}",
                message.to, self.replica
            ));
        }
        self.check_sender(message)?;
        if self.agreement.ignores(message.from) {
            return Err("its log conflicts with this one".into());
        }
        let current = message.term >= self.raw.raft.term;
        let leader = self.raw.raft.leader_id;
        let has_other_leader =
            message.term == self.raw.raft.term && ![0, message.from].contains(&leader);
        match message.get_msg_type() {
            // A restored voter has elected both. The one without a majority will step down.
            MessageType::MsgAppend | MessageType::MsgHeartbeat | MessageType::MsgSnapshot
                if has_other_leader =>
            {
                Err(format!("replica {leader} already leads term {}", message.term))
            }
            MessageType::MsgTimeoutNow if self.must_not_campaign() => {
                Err("a sole voter cannot campaign until its log is durable".into())
            }
            MessageType::MsgHeartbeat if current && message.commit > last_index => {
                let why = format!(
                    "the leader reports that entry {} was committed here, but the log ends at {last_index}",
                    message.commit
                );
                self.lost_commit = message.commit;
                self.enter_quarantine(Quarantine { why: why.clone(), is_damage: true });
                Err(why)
            }
            MessageType::MsgAppendResponse => {
                self.record_comparison(message);
                if !message.reject && message.index > last_index {
                    let index = message.index;
                    return Err(format!(
                        "acknowledges entry {index}, but the log ends at {last_index}"
                    ));
                }
                Ok(None)
            }
            MessageType::MsgAppend if current => self.check_append(message),
            MessageType::MsgSnapshot => self.check_snapshot(message).map(|()| None),
            _ => Ok(None),
        }
    }

    fn check_snapshot(&mut self, message: &Message) -> Result<(), String> {
        let checkpoint = decode_snapshot(message.get_snapshot())?;
        self.check_snapshot_digests(message, &checkpoint)?;
        let end = LogStart {
            first_index: checkpoint.index + 1,
            prev_term: checkpoint.term,
            next_offset: checkpoint.next_offset,
        };
        let Some(manifest) = checkpoint.compacted.as_ref().map(convert::manifest_from_wire) else {
            // An older release keeps leading without its manifest. Its snapshot would delete this
            // replica's compacted records.
            let missing =
                remote::offsets_before_log(checkpoint.log_start_offset, checkpoint.remote, end);
            let Some(offsets) = missing else { return Ok(()) };
            // The leader sends it again after every heartbeat.
            if std::mem::replace(&mut self.incomplete_snapshot_term, message.term) != message.term {
                tracing::warn!(
                    group = self.group,
                    "cannot catch up, because the leader has lost compacted records; move the \
                     leadership with 'broker-cli cluster transfer-leader'"
                );
            }
            return Err(format!("the snapshot lacks the offsets {offsets:?}"));
        };
        if !manifest.is_sound() || manifest.end != end {
            return Err("the snapshot's compacted segments do not end at its index".into());
        }
        Ok(())
    }
}
