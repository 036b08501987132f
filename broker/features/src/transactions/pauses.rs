//! Pauses and resumes the commits of this node's coordinators for a backup (ADR 25).

use std::time::Duration;

use highwater_wire::v1;

use super::Transactions;
use super::machine::PAUSE_MAX;
use super::shard::Command;
use crate::coordinator::call;
use crate::error::BrokerError;

/// How often a pause checks whether the markers of earlier commits are written.
const POLL_INTERVAL: Duration = Duration::from_millis(5);

impl Transactions {
    pub async fn pause_commits(
        &self,
        v1::PauseCommitsRequest { pause_id, coordinator }: v1::PauseCommitsRequest,
    ) -> Result<v1::PauseCommitsResponse, BrokerError> {
        let coordinators = self.confirmed_partition_count().await?;
        if coordinators == 0 {
            return Ok(v1::PauseCommitsResponse::default());
        }
        let queue = self.coordinators.queue(coordinator)?;
        let deadline = self.deps.clock.monotonic() + PAUSE_MAX;
        while self.deps.clock.monotonic() < deadline {
            let pause = |reply_to| Command::PauseCommits(pause_id, reply_to);
            if let Some(commit_version) = call(&queue, pause).await? {
                return Ok(v1::PauseCommitsResponse { coordinators, commit_version });
            }
            tokio::time::sleep(POLL_INTERVAL).await;
        }
        let why = "a committed transaction has not reached all of its partitions".to_owned();
        Err(BrokerError::NotReady { why })
    }

    pub async fn resume_commits(
        &self,
        v1::ResumeCommitsRequest { pause_id, coordinator }: v1::ResumeCommitsRequest,
    ) -> Result<v1::ResumeCommitsResponse, BrokerError> {
        let coordinators = self.confirmed_partition_count().await?;
        if coordinators == 0 {
            return Ok(v1::ResumeCommitsResponse::default());
        }
        let resume = |reply_to| Command::ResumeCommits(pause_id, reply_to);
        let commit_version = call(&self.coordinators.queue(coordinator)?, resume).await?;
        Ok(v1::ResumeCommitsResponse { coordinators, commit_version })
    }

    /// Returns the number of coordinators, even if another node has only just created them.
    async fn confirmed_partition_count(&self) -> Result<u32, BrokerError> {
        if self.partition_count()? == 0 {
            self.deps.node.confirm_metadata().await?;
        }
        self.partition_count()
    }
}
