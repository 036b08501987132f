//! Consumer groups reveal and change only the topics that the caller has permission for.
//!
//! Every group here reads `orders` and `salaries`. Two tests run each operation of each protocol as
//! each combination of permissions, and compare the outcome with the rules in
//! `docs/reference/permissions.md`.

mod console;
mod kafka;
mod user;

use highwater_client::{GroupOffset, NewTopic, Record};
use highwater_proto::v1;
use v1::join_request::Message;

use self::kafka::{assignment, subscription};
use self::user::User;
use crate::access::SecuredBroker;
use crate::harness::*;

const ORDERS: &str = "orders";
const SALARIES: &str = "salaries";
const BOTH: [&str; 2] = [ORDERS, SALARIES];
/// The number of events in each topic.
const END: i64 = 5;
/// The offset that groups have committed in each topic when a test begins.
const COMMITTED: i64 = 2;

const UNKNOWN_TOPIC_OR_PARTITION: i16 = 3;
const TOPIC_AUTHORIZATION_FAILED: i16 = 29;
const GROUP_AUTHORIZATION_FAILED: i16 = 30;

/// Starts a broker with both topics. Returns it and an administrator.
async fn start() -> (SecuredBroker, User) {
    let secured =
        SecuredBroker::start_with(|config| config.groups.session_timeout_ms = 300_000).await;
    for topic in BOTH {
        secured.local.admin().create_topic(NewTopic::new(topic).partitions(1)).await.unwrap();
        let producer = secured.local.producer(topic).build();
        for _ in 0..END {
            producer.send("event").await.unwrap().await.unwrap();
        }
    }
    let admin = User::add(&secured, "root", &["admin cluster"]).await;
    (secured, admin)
}

/// Sets a group's offsets in both topics to [`COMMITTED`], creating the group if necessary.
async fn seed(secured: &SecuredBroker, group: &str) {
    let to = highwater_client::Start::Offset(COMMITTED);
    for topic in BOTH {
        secured.local.admin().reset_group_offsets(group, topic, &[], to, false).await.unwrap();
    }
}

/// Returns a group's committed offsets in both topics.
async fn committed(secured: &SecuredBroker, group: &str) -> [Option<i64>; 2] {
    let all: Vec<GroupOffset> = secured.local.admin().group_offsets(group).await.unwrap();
    BOTH.map(|topic| all.iter().find(|entry| entry.topic == topic).map(|entry| entry.offset))
}

/// A user's permission on all groups and its permission on `salaries`. Every user may consume
/// `orders`.
#[derive(Clone, Copy, Debug)]
struct Permissions {
    group: &'static str,
    salaries: &'static str,
}

impl Permissions {
    const NONE: &str = "none";

    fn on_topic(self, topic: &str) -> &'static str {
        if topic == ORDERS { "consume" } else { self.salaries }
    }

    fn sees(self, topic: &str) -> bool {
        self.on_topic(topic) != Self::NONE
    }

    fn consumes(self, topic: &str) -> bool {
        self.on_topic(topic) == "consume"
    }
}

async fn users_with_all_combinations(secured: &SecuredBroker) -> Vec<(Permissions, User)> {
    let mut users = Vec::new();
    for group in [Permissions::NONE, "see", "consume", "admin"] {
        for salaries in [Permissions::NONE, "see", "consume"] {
            let rules = [
                "consume topic orders".to_owned(),
                format!("{group} group *"),
                format!("{salaries} topic salaries"),
            ];
            let rules = rules.iter().map(String::as_str);
            let rules: Vec<&str> =
                rules.filter(|rule| !rule.starts_with(Permissions::NONE)).collect();
            let user = User::add(secured, &format!("{group}-{salaries}"), &rules).await;
            users.push((Permissions { group, salaries }, user));
        }
    }
    users
}

fn join(group: &str, member_id: &str, topics: &[&str]) -> v1::JoinInit {
    v1::JoinInit {
        group: group.to_owned(),
        member_id: member_id.to_owned(),
        topics: topics.iter().map(|topic| (*topic).to_owned()).collect(),
        ..Default::default()
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn responses_include_a_topic_only_if_the_caller_may_see_group_and_topic() {
    let (secured, mut admin) = start().await;
    let users = users_with_all_combinations(&secured).await;
    let groups = ["idle", "stream", "classic", "kip-848"];
    for group in groups {
        seed(&secured, group).await;
    }
    let mut member = admin.join(join("stream", "member", &BOTH)).await.unwrap();
    member.assigned(2, 0).await;
    admin.lead_classic("classic", &BOTH).await;
    assert_eq!(admin.consumer_heartbeat("kip-848", "member", 0, Some(&BOTH)).await.error_code, 0);

    for (permissions, mut user) in users {
        let sees_groups = permissions.group != Permissions::NONE;
        for group in groups {
            let page = user.http("GET", &format!("/groups/{group}"), "").await.1;
            let mut responses = vec![
                ("Describe", format!("{:?}", user.describe(group).await)),
                ("FetchOffsets", format!("{:?}", user.fetch_offsets(group).await)),
                ("client", format!("{:?}", user.client.admin().describe_group(group).await)),
                ("console", page.clone()),
                ("OffsetFetch", format!("{:?}", user.kafka_fetch(7, group, None).await)),
                ("OffsetFetch v9", format!("{:?}", user.kafka_fetch(9, group, None).await)),
            ];
            if group != "idle" {
                let described = user.kafka_describe(group, false).await;
                responses.push(("DescribeGroups", format!("{described:?}")));
            }
            for (operation, response) in responses {
                for topic in BOTH {
                    assert_eq!(
                        response.contains(topic),
                        sees_groups && permissions.sees(topic),
                        "{topic} in {operation} of {group} with {permissions:?}: {response}"
                    );
                }
            }
            if !sees_groups {
                continue;
            }
            // Totals count only the visible topics, which have one partition each.
            let visible = BOTH.iter().filter(|topic| permissions.sees(topic)).count();
            let lag = (END - COMMITTED) * i64::try_from(visible).unwrap();
            assert!(page.contains(&format!("{lag} events")), "{permissions:?}: {page}");
            for member in user.describe(group).await.unwrap().members {
                assert_eq!(member.partitions as usize, visible, "{group} with {permissions:?}");
            }
        }
        let lists = [
            user.http("GET", "/groups", "").await.1,
            user.http("GET", "/topics/orders/groups", "").await.1,
            format!("{:?}", user.client.admin().list_groups().await.unwrap()),
            format!("{:?}", user.kafka_list().await),
        ];
        for list in lists {
            assert_eq!(list.contains("kip-848"), sees_groups, "{permissions:?}: {list}");
            assert!(permissions.sees(SALARIES) || !list.contains(SALARIES), "{list}");
        }
    }
}

/// An operation that changes a group's offset in one topic.
#[derive(Clone, Copy, Debug)]
enum Change {
    Commit,
    CommitAsMember,
    CommitOverHttp,
    Reset,
    ResetInConsole,
    KafkaCommit,
    KafkaDelete,
}

impl Change {
    const ALL: [Self; 7] = [
        Self::Commit,
        Self::CommitAsMember,
        Self::CommitOverHttp,
        Self::Reset,
        Self::ResetInConsole,
        Self::KafkaCommit,
        Self::KafkaDelete,
    ];

    fn is_allowed(self, permissions: Permissions, topic: &str) -> bool {
        match self {
            Self::Commit | Self::CommitAsMember | Self::CommitOverHttp | Self::KafkaCommit => {
                permissions.group == "consume" && permissions.consumes(topic)
            }
            Self::Reset | Self::ResetInConsole => {
                permissions.group == "admin" && permissions.sees(topic)
            }
            Self::KafkaDelete => permissions.group == "admin" && permissions.consumes(topic),
        }
    }

    /// Moves the offset to [`END`] or deletes it. Returns whether the broker reported success; the
    /// only accepted failure is a missing permission.
    async fn apply(self, user: &mut User, group: &str, topic: &str, end_cursor: &str) -> bool {
        let grpc = |outcome: Result<(), tonic::Status>| {
            outcome.inspect_err(|status| assert_eq!(reason(status), "NOT_ALLOWED")).is_ok()
        };
        let http = |(code, body): (u16, String)| {
            assert!([204, 303, 403].contains(&code), "{code}: {body}");
            code != 403
        };
        let kafka = |code: i16| {
            let expected = [0, TOPIC_AUTHORIZATION_FAILED, GROUP_AUTHORIZATION_FAILED];
            assert!(expected.contains(&code), "{code}");
            code == 0
        };
        match self {
            Self::Commit => grpc(user.commit(group, topic, END).await),
            Self::CommitAsMember => {
                let mut member = match user.join(join(group, "member", &[topic])).await {
                    Ok(member) => member,
                    Err(status) => return grpc(Err(status)),
                };
                let partition = member.assigned(1, 0).await.remove(0);
                let outcome = member.commit(&partition, END).await;
                member.send(Message::Leave(v1::LeaveGroup {})).await;
                assert!(member.wait_closed().await.is_none());
                outcome.error.is_none()
            }
            Self::CommitOverHttp => {
                let body = serde_json::json!({ "group": group, "next": end_cursor }).to_string();
                http(user.http("POST", &format!("/v1/topics/{topic}/progress"), &body).await)
            }
            Self::Reset => grpc(user.reset_to_end(group, topic, false).await),
            Self::ResetInConsole => {
                let form = format!("topic={topic}&to=end");
                http(user.http("POST", &format!("/groups/{group}/reset"), &form).await)
            }
            Self::KafkaCommit => kafka(user.kafka_commit(group, &[topic], END).await[0]),
            Self::KafkaDelete => match user.kafka_delete_offsets(group, &[topic]).await {
                Ok(codes) => kafka(codes[0]),
                Err(code) => kafka(code),
            },
        }
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn changing_an_offset_requires_permission_on_group_and_topic() {
    let (secured, admin) = start().await;
    let mut users = users_with_all_combinations(&secured).await;
    seed(&secured, "billing").await;
    for (index, topic) in BOTH.into_iter().enumerate() {
        let (_, page) =
            admin.http("GET", &format!("/v1/topics/{topic}/events?from=start"), "").await;
        let page: serde_json::Value = serde_json::from_str(&page).unwrap();
        let end_cursor = page["next"].as_str().unwrap();
        for (permissions, user) in &mut users {
            for change in Change::ALL {
                let case = format!("{change:?} in {topic} with {permissions:?}");
                let is_allowed = change.is_allowed(*permissions, topic);
                let succeeded = change.apply(user, "billing", topic, end_cursor).await;
                assert_eq!(succeeded, is_allowed, "{case}");
                let mut expected = [Some(COMMITTED); 2];
                if is_allowed {
                    expected[index] = (!matches!(change, Change::KafkaDelete)).then_some(END);
                }
                assert_eq!(committed(&secured, "billing").await, expected, "{case}");
                if is_allowed {
                    seed(&secured, "billing").await;
                }
            }
        }
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn dry_run_reveals_neither_the_offsets_nor_the_existence_of_a_hidden_topic() {
    let (secured, _) = start().await;
    seed(&secured, "billing").await;
    let user = User::add(&secured, "support", &["admin group billing", "see topic orders"]).await;
    let preview = async |topic: &str| {
        let grpc = user.reset_to_end("billing", topic, true).await;
        let path = format!("/groups/billing/reset?topic={topic}&to=end");
        let (code, page) = user.http("GET", &path, "").await;
        let error = grpc.err().map(|status| status.message().replace(topic, "TOPIC"));
        (error, code, page.replace(topic, "TOPIC"))
    };
    assert!(matches!(preview(ORDERS).await, (None, 200, _)));
    let hidden = preview(SALARIES).await;
    assert!(matches!(hidden, (Some(_), 403, _)), "{hidden:?}");
    assert_eq!(hidden, preview("no-such-topic").await);
}

#[tokio::test(flavor = "multi_thread")]
async fn member_that_replaces_another_does_not_inherit_hidden_topics() {
    let (secured, admin) = start().await;
    seed(&secured, "billing").await;
    let user = User::add(&secured, "shop", &["consume group *", "consume topic orders"]).await;
    let mut first = admin.join(join("billing", "member", &BOTH)).await.unwrap();
    let owned = first.assigned(2, 0).await;
    let mut payroll = admin.join(join("billing", "payroll", &[SALARIES])).await.unwrap();

    let mut second = user.join(join("billing", "member", &[ORDERS])).await.unwrap();
    let inherited = second.assignment().await;
    assert!(inherited.iter().all(|partition| partition.topic == ORDERS), "{inherited:?}");
    let salaries = owned.iter().find(|partition| partition.topic == SALARIES).unwrap();
    assert_eq!(second.commit(salaries, END).await.error.unwrap().reason, "NOT_ALLOWED");
    // The broker has released the `salaries` partition, which the new member may not see.
    assert_eq!(payroll.assigned(1, 0).await[0].committed_offset, Some(COMMITTED));
}

#[tokio::test(flavor = "multi_thread")]
async fn kafka_offset_requests_are_authorized_per_topic() {
    let (secured, _) = start().await;
    let rules = ["consume group billing", "admin group billing", "consume topic orders*"];
    let mut user = User::add(&secured, "shop", &rules).await;
    // A commit that stores nothing does not create the group.
    assert_eq!(user.kafka_commit("billing", &[SALARIES], END).await, [TOPIC_AUTHORIZATION_FAILED]);
    assert!(secured.local.admin().list_groups().await.unwrap().is_empty());
    seed(&secured, "billing").await;

    let topics = [SALARIES, ORDERS, "orders.missing", "hidden.missing"];
    let denied = TOPIC_AUTHORIZATION_FAILED;
    let codes = [denied, 0, UNKNOWN_TOPIC_OR_PARTITION, denied];
    assert_eq!(user.kafka_commit("billing", &topics, END).await, codes);
    assert_eq!(committed(&secured, "billing").await, [Some(END), Some(COMMITTED)]);
    assert_eq!(user.kafka_commit("other", &topics, END).await, [GROUP_AUTHORIZATION_FAILED; 4]);

    for version in [1, 2, 7, 8, 9] {
        let (code, rows) = user.kafka_fetch(version, "billing", Some(&topics)).await;
        let rows: Vec<(i64, i16)> = rows.into_iter().map(|(_, at, code)| (at, code)).collect();
        assert_eq!((code, rows), (0, vec![(-1, denied), (END, 0), (-1, 0), (-1, denied)]));
        let expected = match version {
            1 => (0, vec![(ORDERS.to_owned(), -1, GROUP_AUTHORIZATION_FAILED)]),
            _ => (GROUP_AUTHORIZATION_FAILED, Vec::new()),
        };
        assert_eq!(user.kafka_fetch(version, "other", Some(&[ORDERS])).await, expected);
    }

    assert_eq!(user.kafka_delete_offsets("billing", &topics).await.unwrap(), codes);
    assert_eq!(committed(&secured, "billing").await, [None, Some(COMMITTED)]);
    assert_eq!(user.kafka_delete_offsets("other", &topics).await, Err(GROUP_AUTHORIZATION_FAILED));
}

#[tokio::test(flavor = "multi_thread")]
async fn each_kafka_request_needs_the_group_operation_that_kafka_checks() {
    let (secured, _) = start().await;
    // Bits 3, 6 and 8 stand for READ, DELETE and DESCRIBE.
    for (permission, operations) in [("see", 0x100), ("consume", 0x108), ("admin", 0x140)] {
        seed(&secured, "billing").await;
        let mut user =
            User::add(&secured, permission, &[&format!("{permission} group billing")]).await;
        assert_eq!(user.kafka_describe("billing", true).await.authorized_operations, operations);
        assert_eq!(user.kafka_describe("billing", false).await.authorized_operations, i32::MIN);
        let other = user.kafka_describe("other", true).await;
        assert_eq!(other.error_code, GROUP_AUTHORIZATION_FAILED);
        assert_eq!((other.group_state.as_str(), other.authorized_operations), ("", i32::MIN));
        assert_eq!(user.find_coordinator("billing").await, 0);
        assert_eq!(user.find_coordinator("other").await, GROUP_AUTHORIZATION_FAILED);
        for (request, code) in user.requests_of_an_unknown_member("billing").await {
            let is_denied = code == GROUP_AUTHORIZATION_FAILED;
            assert_eq!(is_denied, permission != "consume", "{request} with {permission}: {code}");
        }
        let expected = if permission == "admin" { 0 } else { GROUP_AUTHORIZATION_FAILED };
        assert_eq!(user.kafka_delete_groups(&["billing", "billing"]).await, [expected]);
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn describe_on_the_cluster_lists_all_groups_to_kafka_clients() {
    let (secured, _) = start().await;
    seed(&secured, "billing").await;
    let mut user = User::add(&secured, "monitor", &["see cluster"]).await;
    assert_eq!(user.kafka_list().await, ["billing"]);
    assert_eq!(user.kafka_describe("billing", false).await.error_code, GROUP_AUTHORIZATION_FAILED);
    // The gRPC list stays empty, because a backup must be able to read every group in it.
    assert!(user.client.admin().list_groups().await.unwrap().is_empty());
}

#[tokio::test(flavor = "multi_thread")]
async fn classic_member_is_not_sent_the_hidden_topics_of_other_members() {
    let (secured, mut admin) = start().await;
    seed(&secured, "billing").await;
    let mut user = User::add(&secured, "shop", &["consume group *", "consume topic orders"]).await;

    // As the only member, the user can lead even with a subscription to a hidden topic, since it
    // supplied that name itself.
    let first = user.join_classic("billing", "", &BOTH).await;
    assert_eq!((first.error_code, &first.leader), (0, &first.member_id));
    let (rejoined, joined) = tokio::join!(
        async {
            let is_waiting = || async {
                let described = secured.local.admin().describe_group("billing").await.unwrap();
                described.members.len() == 2
            };
            until("the second member's join", is_waiting).await;
            user.join_classic("billing", &first.member_id, &[ORDERS]).await
        },
        admin.join_classic("billing", "", &BOTH),
    );
    assert_eq!((rejoined.error_code, rejoined.members.len()), (TOPIC_AUTHORIZATION_FAILED, 0));

    // The other member takes over, so its topics are still assigned.
    let leader = admin.join_classic("billing", &joined.member_id, &BOTH).await;
    assert_eq!((leader.error_code, &leader.leader), (0, &leader.member_id));
    let synced = admin.sync_classic("billing", &leader, &BOTH).await;
    assert_eq!(synced, assignment(&BOTH, true));
    assert_eq!(user.sync_classic("billing", &leader, &[]).await, assignment(&[ORDERS], false));

    let complete = admin.kafka_describe("billing", false).await.members.remove(0);
    assert_eq!(complete.member_metadata, subscription(&BOTH, true));
    assert_eq!(complete.member_assignment, synced);
    let filtered = user.kafka_describe("billing", false).await.members.remove(0);
    assert_eq!(filtered.member_metadata, subscription(&[ORDERS], false));
    assert_eq!(filtered.member_assignment, assignment(&[ORDERS], false));
}

#[tokio::test(flavor = "multi_thread")]
async fn consumer_heartbeat_needs_see_on_every_subscribed_topic() {
    let (secured, mut admin) = start().await;
    seed(&secured, "billing").await;
    let mut user = User::add(&secured, "shop", &["consume group *", "see topic orders"]).await;
    let denied = user.consumer_heartbeat("billing", "shop", 0, Some(&BOTH)).await;
    assert_eq!(denied.error_code, TOPIC_AUTHORIZATION_FAILED);
    assert!(admin.describe("billing").await.unwrap().members.is_empty());

    let joined = admin.consumer_heartbeat("billing", "member", 0, Some(&BOTH)).await;
    assert_eq!(joined.assignment.unwrap().topic_partitions.len(), 2);
    let resumed = user.consumer_heartbeat("billing", "member", joined.member_epoch, None).await;
    assert_eq!((resumed.error_code, resumed.assignment), (TOPIC_AUTHORIZATION_FAILED, None));
}

#[tokio::test(flavor = "multi_thread")]
async fn requeuing_dead_letters_needs_all_permissions_and_hidden_topics_hide_their_group() {
    const TOPIC: &str = "payroll.dead-letter";
    const GROUP: &str = "payroll.dead-letter.returned";
    let (secured, mut admin) = start().await;
    secured.local.admin().create_topic(NewTopic::new(TOPIC).partitions(1)).await.unwrap();
    let producer = secured.local.producer(TOPIC).build();
    for origin in BOTH {
        let record = Record::new("failed")
            .with_header("dead-letter-topic", origin)
            .with_header("dead-letter-partition", "0")
            .with_header("dead-letter-offset", "1");
        producer.send(record).await.unwrap().await.unwrap();
    }
    let events_in = async |topic: &str| {
        secured.local.admin().get_complete_topic(topic).await.unwrap().records().unwrap()
    };
    let (before, path) = (events_in(ORDERS).await, format!("/topics/{TOPIC}/return"));

    let needed = [
        "consume topic payroll.dead-letter",
        "consume group payroll.dead-letter.returned",
        "publish topic orders",
        "publish topic salaries",
    ];
    for (number, missing) in needed.into_iter().enumerate() {
        let rules: Vec<&str> = needed.into_iter().filter(|rule| *rule != missing).collect();
        let user = User::add(&secured, &format!("user-{number}"), &rules).await;
        assert_eq!(user.http("POST", &path, "").await.0, 403, "without {missing}");
        if [needed[0], needed[3]].contains(&missing) {
            let second = format!("/topics/{TOPIC}/0/1/return");
            assert_eq!(user.http("POST", &second, "").await.0, 403, "without {missing}");
        }
        assert_eq!([events_in(ORDERS).await, events_in(SALARIES).await], [before; 2]);
    }
    let user = User::add(&secured, "operator", &needed).await;
    assert_eq!(user.http("POST", &path, "").await.0, 303);
    assert_eq!([events_in(ORDERS).await, events_in(SALARIES).await], [before + 1; 2]);

    let mut monitor = User::add(&secured, "monitor", &["see group *", "see cluster"]).await;
    for (user, is_listed) in [(&mut admin, true), (&mut monitor, false)] {
        let lists = [
            user.http("GET", "/groups", "").await.1,
            format!("{:?}", user.client.admin().list_groups().await.unwrap()),
            format!("{:?}", user.kafka_list().await),
        ];
        for list in lists {
            assert_eq!(list.contains(GROUP), is_listed, "{list}");
        }
    }
}
