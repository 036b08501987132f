//! The methods of a partition's handle that its mirror uses, besides `AppendSet::push_mirrored`.

use std::sync::atomic::Ordering;

use tokio::sync::oneshot;

use super::{PartitionHandle, unexpected};
use crate::error::BrokerError;
use crate::replica::core::{CoreResponse, MirrorPosition, ProposalBody};
use crate::replica::runtime::input::{Input, MaySync, Queue};
use crate::replica::state::mirror::MirrorStatus;

impl PartitionHandle {
    /// Confirms leadership, and returns where the mirror continues after all earlier proposals.
    pub async fn mirror_position(&self) -> Result<MirrorPosition, BrokerError> {
        let confirmed = self.read_index().await?;
        let position = self.unconfirmed_mirror_position().await?;
        match position.leader_epoch == confirmed.term {
            true => Ok(position),
            false => Err(BrokerError::NotLeader { leader: None }),
        }
    }

    /// Returns the status after the last appended entry, without waking the Raft group.
    pub async fn mirror_status(&self) -> Result<Option<MirrorStatus>, BrokerError> {
        Ok(self.unconfirmed_mirror_position().await?.status)
    }

    async fn unconfirmed_mirror_position(&self) -> Result<MirrorPosition, BrokerError> {
        let (sender, response) = oneshot::channel();
        self.inbox.push(Input::MirrorPosition { group: self.shared.group, response: sender });
        response.await.map_err(|_| BrokerError::NotLeader { leader: None })
    }

    /// Hands the partition over to clients. Once that is committed, returns the offset after the
    /// mirror's records. It can be repeated.
    pub async fn stop_mirror(&self) -> Result<u64, BrokerError> {
        Ok(self.submit_append(ProposalBody::MirrorStop, MaySync::No)?.await?.base_offset)
    }

    /// Advances the log start offset to the source's, at most to the end of the log. Fails once the
    /// mirror has stopped, because clients' records may then have those offsets.
    pub async fn trim_mirrored(&self, to_offset: u64) -> Result<u64, BrokerError> {
        self.check_is_leader()?;
        match self.propose(ProposalBody::MirrorTrim(to_offset), MaySync::No).await {
            Ok(Ok(CoreResponse::LogStart(start))) => Ok(start),
            other => Err(unexpected(other)),
        }
    }

    /// Sets whether the metadata lets clients write to the topic. If so, a leader stops any mirror
    /// that its log still shows, as happens when a recovery loses the entry that stopped it.
    pub(crate) fn set_writable(&self, is_writable: bool) {
        self.shared.is_writable.store(is_writable, Ordering::Relaxed);
    }
}
