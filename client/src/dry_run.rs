//! Checks a sequence of administrative changes without making any, for `broker-cli`.

use std::collections::BTreeMap;
use std::fmt;

use highwater_wire::v1;
pub use highwater_wire::v1::SideEffect;
use highwater_wire::v1::dry_run_change::Request;
use prost::Message;

use crate::access::{Auth, Quota, Right};
use crate::acl::Acl;
use crate::admin::Admin;
use crate::error::{AdminError, Refusal};
use crate::producer::schedule::record_to_wire;
use crate::queue::NewQueue;
use crate::schedule::NewSchedule;
use crate::types::NewTopic;

/// The largest request that brokers accept.
pub const REQUEST_BYTES_MAX: usize = 8 << 20;

type Settings = BTreeMap<String, String>;

/// The changes of a dry run, in order. Each method adds the call of [`Admin`] with the same name.
#[derive(Clone, Default)]
pub struct DryRun(v1::DryRunRequest);

impl fmt::Debug for DryRun {
    /// Omits the changes, which may hold passwords.
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        formatter.debug_struct("DryRun").field("changes", &self.change_count()).finish()
    }
}

/// The result of a dry run.
#[derive(Debug)]
#[non_exhaustive]
pub struct Outcome {
    /// The position and the error of the first change that would fail.
    pub rejection: Option<(usize, AdminError)>,
    /// What the changes before that one do besides what they request.
    pub side_effects: Vec<SideEffect>,
    /// Whether a mirror controls the schema registry afterwards.
    pub mirrors_schemas: bool,
}

impl DryRun {
    /// Returns the number of changes, which is the position of the next.
    pub fn change_count(&self) -> usize {
        self.0.changes.len()
    }

    /// Whether the request is within [`REQUEST_BYTES_MAX`].
    pub fn fits(&self) -> bool {
        self.0.encoded_len() <= REQUEST_BYTES_MAX
    }

    /// States that schemas are registered before schedules are declared.
    pub fn register_schemas(&mut self) {
        self.0.registers_schemas = true;
    }

    /// Requires that topics have a setting with this name.
    pub fn check_topic_key(&mut self, key: &str) {
        self.push(Request::TopicKey(key.to_owned()));
    }

    /// Requires that queues have a setting with this name.
    pub fn check_queue_key(&mut self, key: &str) {
        self.push(Request::QueueKey(key.to_owned()));
    }

    /// Creates a topic.
    pub fn create_topic(&mut self, topic: NewTopic) {
        self.push(Request::CreateTopic(topic.into()));
    }

    /// Changes a topic's settings and, unless `partitions` is 0, its number of partitions.
    pub fn update_topic(&mut self, name: &str, set: &Settings, unset: &[String], partitions: u32) {
        let (name, set, unset) = (name.to_owned(), set.clone(), unset.to_vec());
        let request = v1::TopicServiceUpdateRequest { name, set, unset, partitions };
        self.push(Request::UpdateTopic(request));
    }

    /// Changes a topic's replication factor.
    pub fn set_replication_factor(&mut self, topic: &str, replication_factor: u32) {
        let (topic, validate_only) = (topic.to_owned(), false);
        let request = v1::SetReplicationFactorRequest { topic, replication_factor, validate_only };
        self.push(Request::SetReplicationFactor(request));
    }

    /// Deletes a topic.
    pub fn delete_topic(&mut self, name: &str) {
        self.push(Request::DeleteTopic(name.to_owned()));
    }

    /// Creates a queue.
    pub fn create_queue(&mut self, queue: NewQueue) {
        self.push(Request::CreateQueue(queue.0));
    }

    /// Changes a queue's settings.
    pub fn update_queue(&mut self, name: &str, set: &Settings, unset: &[String]) {
        let (name, set, unset) = (name.to_owned(), set.clone(), unset.to_vec());
        let request = v1::QueueServiceUpdateRequest { name, set, unset, validate_only: false };
        self.push(Request::UpdateQueue(request));
    }

    /// Deletes a queue.
    pub fn delete_queue(&mut self, name: &str) {
        self.push(Request::DeleteQueue(name.to_owned()));
    }

    /// Changes a share group's configuration.
    pub fn update_share_group_config(&mut self, group: &str, set: &Settings, unset: &[String]) {
        let (group, set, unset) = (group.to_owned(), set.clone(), unset.to_vec());
        let request =
            v1::ShareGroupServiceUpdateConfigRequest { group, set, unset, validate_only: false };
        self.push(Request::UpdateShareGroup(request));
    }

    /// Creates a mirror.
    pub fn create_mirror(&mut self, name: &str, patterns: &[String]) {
        let (name, patterns) = (name.to_owned(), patterns.to_vec());
        self.push(Request::CreateMirror(v1::CreateMirrorRequest { name, patterns }));
    }

    /// Changes a mirror's patterns.
    pub fn alter_mirror(&mut self, name: &str, patterns: &[String]) {
        let (name, patterns) = (name.to_owned(), patterns.to_vec());
        self.push(Request::AlterMirror(v1::AlterMirrorRequest { name, patterns }));
    }

    /// Deletes a mirror.
    pub fn delete_mirror(&mut self, name: &str) {
        self.push(Request::DeleteMirror(name.to_owned()));
    }

    /// Declares a recurring schedule.
    pub fn declare_schedule(&mut self, topic: &str, schedule: NewSchedule) {
        self.push(Request::DeclareSchedule(v1::DeclareScheduleRequest {
            topic: topic.to_owned(),
            id: schedule.id.unwrap_or_default(),
            recurrence: schedule.recurrence.map(|rule| rule.0),
            partition: schedule.record.partition,
            record: Some(record_to_wire(schedule.record)),
            ..Default::default()
        }));
    }

    /// Adds a user.
    pub fn add_user(&mut self, name: &str, password: Option<&str>, rights: &[Right]) {
        let (name, password) = (name.to_owned(), password.unwrap_or_default().to_owned());
        let rights = rights.iter().map(|right| right.0.clone()).collect();
        self.push(Request::PutUser(v1::PutUserRequest { name, password, rights, is_new: true }));
    }

    /// Sets a user's password.
    pub fn set_password(&mut self, name: &str, password: &str) {
        let (name, password) = (name.to_owned(), password.to_owned());
        self.push(Request::PutUser(v1::PutUserRequest { name, password, ..Default::default() }));
    }

    /// Removes a user.
    pub fn remove_user(&mut self, name: &str) {
        self.push(Request::RemoveUser(name.to_owned()));
    }

    /// Grants a permission.
    pub fn grant(&mut self, user: &str, right: &Right) {
        self.change_right(user, right, false);
    }

    /// Withdraws a permission.
    pub fn withdraw(&mut self, user: &str, right: &Right) {
        self.change_right(user, right, true);
    }

    /// Adds rules.
    pub fn create_acls(&mut self, acls: &[Acl]) {
        let acls = acls.iter().map(Acl::to_wire).collect();
        self.push(Request::CreateAcls(v1::CreateAclsRequest { acls }));
    }

    /// Removes rules.
    pub fn delete_acls(&mut self, acls: &[Acl]) {
        let acls = acls.iter().map(Acl::to_wire).collect();
        self.push(Request::DeleteAcls(v1::DeleteAclsRequest { acls }));
    }

    /// Replaces a quota.
    pub fn set_quota(&mut self, quota: &Quota) {
        let limits = Some(quota.limits_to_wire());
        self.push(match quota.client_id.clone() {
            None => Request::SetQuota(v1::SetQuotaRequest { quota: limits }),
            Some(client_id) => Request::SetClientQuota(v1::SetClientQuotaRequest {
                quota: Some(v1::ClientQuota { client_id, quota: limits }),
            }),
        });
    }

    /// Sets the authorization state.
    pub fn set_auth(&mut self, auth: Auth) {
        self.push(Request::SetAuth(auth.to_request()));
    }

    /// Removes a node.
    pub fn remove_node(&mut self, node_id: u64) {
        self.push(Request::RemoveNode(v1::RemoveNodeRequest { node_id }));
    }

    /// Assigns a partition's replicas to nodes, or replaces some of them.
    pub fn reassign_partition(
        &mut self,
        topic: &str,
        partition: u32,
        node_ids: &[u64],
        replace_node_ids: &[u64],
    ) {
        self.push(Request::ReassignPartition(v1::ReassignPartitionRequest {
            topic: topic.to_owned(),
            partition,
            node_ids: node_ids.to_vec(),
            replace_node_ids: replace_node_ids.to_vec(),
        }));
    }

    fn change_right(&mut self, user: &str, right: &Right, is_withdrawn: bool) {
        let (user, right) = (user.to_owned(), Some(right.0.clone()));
        self.push(Request::ChangeRight(v1::ChangeRightRequest { user, right, is_withdrawn }));
    }

    fn push(&mut self, request: Request) {
        let index = self.change_count();
        self.0.changes.push(v1::DryRunChange::default());
        self.0.changes[index].request = Some(request);
    }
}

impl Admin {
    /// Checks each change against the result of those before it, and makes none.
    #[doc(hidden)]
    pub async fn dry_run(&self, DryRun(request): DryRun) -> Result<Outcome, AdminError> {
        let changes = request.changes.len();
        // Checking a new mirror waits for its source.
        let response = self.call_waiting(request).await?;
        let accepted = response.accepted as usize;
        let is_complete = match response.rejection {
            Some(_) => accepted < changes,
            None => accepted == changes,
        };
        let mut causes = response.side_effects.iter().map(|effect| effect.change_index);
        if !is_complete || causes.any(|index| index >= response.accepted) {
            let what = format!("the outcome does not fit a dry run of {changes} changes");
            return Err(AdminError::Malformed { what });
        }
        let rejection = response.rejection.as_ref().map(Refusal::from_detail);
        Ok(Outcome {
            rejection: rejection.map(|refusal| (accepted, AdminError::Refused(refusal))),
            side_effects: response.side_effects,
            mirrors_schemas: response.mirrors_schemas,
        })
    }
}
