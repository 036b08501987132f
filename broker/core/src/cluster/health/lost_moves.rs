//! Finds the partitions that were moved after the copy from which the metadata was recovered.
//!
//! Such a partition keeps working on its new nodes, but neither a move nor a repair can change its
//! replicas until `cluster recover` has assigned them again.

use highwater_wire::internal::GroupMembers;
use highwater_wire::{shell, v1};

use super::reports::RESPONSE_TIMEOUT;
use super::{Health, Survey};
use crate::cluster::NodeId;
use crate::cluster::membership::majority::{MemberReports, voters_of};
use crate::cluster::node::Node;
use crate::findings::{Kind, Step, format_list};

pub(super) struct LostMove {
    pub(super) topic: String,
    pub(super) partition: u32,
    leader: NodeId,
    /// The nodes on which it runs.
    nodes: Vec<NodeId>,
}

impl Node {
    /// Fetches the members of the partitions whose last move the metadata may lack.
    pub async fn fetch_unconfirmed_members(&self) -> MemberReports {
        let metadata = self.metadata();
        let unconfirmed = metadata.topics.partitions().filter(|it| metadata.may_lack_move(it));
        let groups = Vec::from_iter(unconfirmed.map(|it| it.group));
        match groups.is_empty() {
            true => MemberReports::default(),
            false => self.members().fetch_member_reports(groups, RESPONSE_TIMEOUT).await,
        }
    }
}

impl Survey {
    /// Also describes those partitions by their actual members, on which their availability depends.
    pub(super) fn find_lost_moves(
        &mut self,
        partitions: &mut [(String, v1::Partition)],
        reports: &MemberReports,
    ) {
        if reports.groups.is_empty() {
            return;
        }
        for (topic, partition) in partitions.iter_mut().filter(|(_, it)| it.leader != 0) {
            if let Some(placement) = self.placement(topic, partition)
                && let Some(report) = reports.groups.get(&placement.group)
                && self.viewpoint.state.metadata.lacks_move(placement, &voters_of(report))
            {
                adopt_members(partition, report);
                let (topic, nodes) = (topic.clone(), partition.replicas.clone());
                let v1::Partition { partition, leader, .. } = *partition;
                self.lost_moves.push(LostMove { topic, partition, leader, nodes });
            }
        }
    }

    pub(super) fn report_lost_moves(&self, name: impl Fn(&str) -> String, health: &mut Health) {
        for LostMove { topic, partition, leader, nodes } in &self.lost_moves {
            let shown = name(topic);
            let cause = format!(
                "{shown}/{partition} has moved to node {}, and the recovered metadata lacks that move",
                format_list(nodes)
            );
            let finding = Kind::PartitionLost.of_topic(&shown, cause).needs_operator(true);
            health.push(if shown == *topic {
                let options = format!(" -p {partition} --from {leader}");
                let recover = shell::command("cluster recover", topic, &options);
                let advice = format!("stop its producers, and run 'broker-cli {recover}'");
                finding.advise(advice).remedy([Step::Run(&recover)])
            } else {
                finding.advise("check the health as a user who may see the topic")
            });
        }
    }
}

fn adopt_members(partition: &mut v1::Partition, report: &GroupMembers) {
    let voters = report.members.iter().filter(|it| it.is_voter);
    partition.replicas = voters.clone().map(|it| it.node_id).collect();
    partition.in_sync = voters.filter(|it| it.is_complete).map(|it| it.node_id).collect();
    partition.set_state(match partition.in_sync == partition.replicas {
        true => v1::PartitionState::Healthy,
        false => v1::PartitionState::UnderReplicated,
    });
}
