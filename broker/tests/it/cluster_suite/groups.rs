//! Consumer groups on three nodes: coordinator hints and coordinator failover.

use highwater_proto::v1;

use super::nodes::Nodes;
use crate::harness::*;

fn init(member: &str) -> v1::JoinInit {
    v1::JoinInit {
        group: "billing".into(),
        member_id: member.into(),
        topics: vec!["orders".into()],
        session_timeout_ms: 60_000,
        ..Default::default()
    }
}

/// Joins at the coordinator. Returns its node index and the member.
async fn join(
    clients: impl Fn(usize) -> Clients,
    indexes: &[usize],
    member: &str,
) -> (usize, Member) {
    soon("joining", async {
        loop {
            for &index in indexes {
                match clients(index).try_join(init(member)).await {
                    Ok(joined) => return (index, joined),
                    Err(status) => assert!(
                        ["NOT_COORDINATOR", "NOT_READY", "UNKNOWN_TOPIC"]
                            .contains(&reason(&status).as_str())
                            || status.code() == tonic::Code::Unavailable,
                        "{status}"
                    ),
                }
            }
            tokio::time::sleep(std::time::Duration::from_millis(20)).await;
        }
    })
    .await
}

#[tokio::test(flavor = "multi_thread")]
async fn group_keeps_its_state_when_its_coordinator_stops() {
    let nodes = Nodes::start(|_| {}).await;
    nodes.clients(0).create_topic("orders", 4).await;
    let (index, mut a) = join(|index| nodes.clients(index), &[0, 1, 2], "a").await;
    let before = a.assigned(4, 0).await;
    a.commit(&before[0], 3).await;
    let other = (index + 1) % 3;
    until("the coordinator hint", || async {
        let status = nodes.clients(other).try_join(init("b")).await.map(drop).unwrap_err();
        reason(&status) == "NOT_COORDINATOR"
            && error_metadata(&status, "leader_address")
                == Some(nodes.broker(index).client_addr().to_string())
    })
    .await;
    soon("stopping", nodes.broker(index).stop()).await;
    let status = a.wait_closed().await.unwrap();
    assert_eq!(reason(&status), "NOT_COORDINATOR");
    let indexes: Vec<usize> = (0..3).filter(|node| *node != index).collect();
    let (_, mut a) = join(|index| nodes.clients(index), &indexes, "a").await;
    let after = a.assignment().await;
    assert_eq!(after[0].committed_offset, Some(3));
    let epochs = |all: &[v1::AssignedPartition]| -> Vec<u64> {
        all.iter().map(|partition| partition.epoch).collect()
    };
    assert_eq!(epochs(&after), epochs(&before), "nothing moved");
    assert_eq!(a.commit(&before[1], 1).await.fenced, []);
}

#[tokio::test(flavor = "multi_thread")]
async fn every_node_lists_the_groups_it_coordinates() {
    let nodes = Nodes::start(|config| {
        super::nodes::stable_leaders(config);
        // Enough that one unexpected election leaves no node without a group.
        config.groups.offsets_partitions = 16;
    })
    .await;
    nodes.clients(0).create_topic("orders", 1).await;
    let mut commits = Vec::new();
    for number in 0..12 {
        let request = v1::CommitOffsetsRequest {
            group: format!("group-{number}"),
            offsets: vec![v1::CommittedOffset { topic: "orders".into(), ..Default::default() }],
        };
        commits.push(request);
    }
    for request in &commits {
        let stored = || async {
            for index in 0..3 {
                if nodes.clients(index).groups().commit_offsets(request.clone()).await.is_ok() {
                    return true;
                }
            }
            false
        };
        until("a commit", stored).await;
    }
    let mut all = Vec::new();
    for index in 0..3 {
        let mut list = tonic::Request::new(v1::GroupServiceListRequest {});
        list.metadata_mut().insert("highwater-scope", "node".parse().unwrap());
        let listed = nodes.clients(index).groups().list(list).await.unwrap().into_inner();
        assert!(!listed.groups.is_empty(), "coordinators are spread");
        all.extend(listed.groups);
    }
    all.sort();
    all.dedup();
    assert_eq!(all.len(), 12);
}

#[tokio::test(flavor = "multi_thread")]
async fn coordinator_without_a_majority_rejects_heartbeats() {
    // The node stays leader for at least six seconds after it loses contact with the others.
    let mut nodes = Nodes::start(|config| config.raft.election_ticks = 200).await;
    nodes.clients(0).create_topic("orders", 1).await;
    let (index, mut a) = join(|index| nodes.clients(index), &[0, 1, 2], "a").await;
    a.assigned(1, 0).await;
    let heartbeat = |sequence| {
        let heartbeat = v1::MemberHeartbeat { sequence, ..Default::default() };
        v1::join_request::Message::Heartbeat(heartbeat)
    };
    a.send(heartbeat(1)).await;
    assert!(matches!(a.next().await, Some(Ok(v1::join_response::Message::Heartbeat(_)))));
    for other in (0..3).filter(|node| *node != index) {
        nodes.stop(other).await;
    }
    // Wait until the last confirmation by a majority has expired.
    tokio::time::sleep(std::time::Duration::from_millis(2_500)).await;
    a.send(heartbeat(2)).await;
    match a.next().await {
        Some(Err(status)) => assert_eq!(reason(&status), "NOT_COORDINATOR"),
        other => panic!("{other:?}"),
    }
}
