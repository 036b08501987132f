//! The model's indirect flows: what the broker does for a user after the user's request has ended.
//!
//! The dead letters of a queue and of a share group flow exactly while the user has permission, and
//! are kept otherwise. A schedule stays pending, and can be found by its user.

use std::time::Duration;

use futures::future::join_all;
use highwater_client::queue::NewQueue;
use highwater_client::{
    AdminError, Client, FetchOptions, NewSchedule, NewTopic, ScheduleFilter, Start,
};
use highwater_proto::v1;
use highwater_proto::v1::queue_service_client::QueueServiceClient;
use tonic::Code;

use super::test_cluster::{Credential, TestCluster};
use crate::harness::*;
use crate::queues::client::map;

/// The flows of one user, whose topic, queue and share group have the user's name.
pub(super) struct Flows {
    user: String,
    root: Credential,
    published: usize,
    /// The number of events that each of the two queues must have dead-lettered.
    copied: usize,
}

async fn connect(rig: &TestCluster, credential: &Credential) -> Client {
    let builder = Client::builder().servers(rig.nodes.broker(0).client_addr().to_string());
    if credential.is_token() {
        return builder.api_key(&credential.secret).connect().await.unwrap();
    }
    builder.user(&credential.user, &credential.secret).connect().await.unwrap()
}

/// Repeats a change until it has been applied. On a busy machine, a node can miss this test's short
/// `auth.metadata_age_ms_max` for longer than the client retries.
async fn apply<T, F: Future<Output = Result<T, AdminError>>>(change: impl Fn() -> F) {
    until("a change being applied", || async {
        let Err(error) = change().await else { return true };
        let was_applied = error.code() == Code::AlreadyExists;
        assert!(was_applied || error.is_retriable(), "{error}");
        was_applied
    })
    .await;
}

impl Flows {
    pub(super) async fn configure(rig: &TestCluster, root: &Credential, user: &Credential) -> Self {
        let flows = Self { user: user.user.clone(), root: root.clone(), published: 0, copied: 0 };
        let (client, name, target) = (connect(rig, user).await, &*flows.user, &flows.target());
        let admin = client.admin();
        apply(|| admin.create_topic(NewTopic::new(name).partitions(1))).await;
        // Every message fails as soon as its first lock expires.
        let failing =
            map(&[("lock", "100ms"), ("max_deliveries", "1"), ("dead_letter_topic", target)]);
        let [native, shared] =
            flows.queues().map(|queue| NewQueue::new(queue, name).settings(failing.clone()));
        apply(|| admin.create_queue(native.clone())).await;
        let config = map(&[("errors.deadletterqueue.topic.name", target)]);
        apply(|| admin.update_share_group_config(name, config.clone(), [])).await;
        // The group's configuration decides the owner, not the user who creates its queue.
        let root_admin = connect(rig, root).await.admin();
        apply(|| root_admin.create_queue(shared.clone())).await;
        let schedule = NewSchedule::new(Duration::from_secs(86_400), "later").id(name);
        client.producer(name).build().schedule_all(vec![schedule]).await.unwrap();
        flows
    }

    fn target(&self) -> String {
        format!("{}.failed", self.user)
    }

    fn queues(&self) -> [String; 2] {
        [self.user.clone(), format!("{0}:{0}", self.user)]
    }

    /// Lets one more event fail in both queues, and accounts for all events so far.
    pub(super) async fn check(&mut self, rig: &TestCluster, is_allowed: bool) {
        println!("flows of {}: allowed {is_allowed}", self.user);
        let client = connect(rig, &self.root).await;
        let (admin, producer) = (client.admin(), client.producer(&*self.user).build());
        producer.send("secret").await.unwrap().await.unwrap();
        self.published += 1;
        if is_allowed {
            self.copied = self.published;
        }
        join_all(self.queues().iter().map(|queue| self.fail_all(rig, queue, is_allowed))).await;
        until("the dead letters", || async {
            let from_start = FetchOptions { start: Start::Earliest, ..FetchOptions::default() };
            let Ok(page) = admin.fetch(&self.target(), 0, from_start).await else { return false };
            assert!(page.events.len() <= 2 * self.copied, "events were copied for {}", self.user);
            page.events.len() == 2 * self.copied
        })
        .await;

        let page = admin.list_schedules(ScheduleFilter::default().user(&self.user)).await.unwrap();
        assert!(page.schedules.iter().map(|it| it.id()).eq([&*self.user]), "{page:?}");
    }

    /// Takes messages without settling them, until only those that may not be copied are left.
    async fn fail_all(&self, rig: &TestCluster, name: &str, retries_stuck: bool) {
        let step = || async {
            let mut client = QueueServiceClient::new(rig.nodes.clients(0).channel());
            if retries_stuck {
                let selection = Some(v1::QueueSelection { all_stuck: true, ..Default::default() });
                let retry = v1::QueueServiceRetryRequest { queue: name.into(), selection };
                client.retry(self.root.sign(retry)).await.ok()?;
            }
            let receive =
                v1::QueueServiceReceiveRequest { queue: name.into(), ..Default::default() };
            client.receive(self.root.sign(receive)).await.ok()?;
            let get = v1::QueueServiceGetRequest { name: name.into(), ..Default::default() };
            let partition =
                client.get(self.root.sign(get)).await.ok()?.into_inner().partitions.pop()?;
            Some((partition.ack_floor.cast_unsigned(), partition.counts?.stuck))
        };
        let expected = (self.copied as u64, (self.published - self.copied) as u64);
        let what = format!("{expected:?} finished and stuck messages in queue {name}");
        until(&what, || async { step().await == Some(expected) }).await;
    }
}
