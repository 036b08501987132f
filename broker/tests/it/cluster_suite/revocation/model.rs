//! A seeded model test: concurrent grants, revocations and changes of keys and passwords on three
//! nodes, of which one may be down or cut off. Once the documented delay has passed, every protocol
//! on every node must agree with the model or fail retriably; after the fault, it must agree.
//! So must the data that the broker moves on each user's behalf. One user has its permissions
//! only through the groups in its token.
//!
//! `HIGHWATER_ACCESS_SEEDS=100..200` chooses the seeds. A seed fixes the operations and faults, but
//! not how they interleave. The operations of one round give the same state in every order.

use futures::future::join_all;
use highwater_proto::v1;
use kafka_protocol::messages::ResponseKind;
use rand::rngs::SmallRng;
use rand::{RngExt, SeedableRng};
use tonic::{Code, Response, Status};

use super::groups::{GroupRules, member};
use super::indirect_flows::Flows;
use super::test_cluster::*;
use crate::harness::*;
use crate::kafka::credentials::{SHA_512, alter_scram_request};
use crate::oidc::Provider;

const USERS: usize = 2;
/// The rules for groups in each round after the first.
const ROUNDS: [GroupRules; 4] =
    [GroupRules::AllowAndDeny, GroupRules::Allow, GroupRules::None, GroupRules::Allow];
/// The user to whom revoked credentials try to grant a permission.
const ACCOMPLICE: &str = "accomplice";

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Fault {
    None,
    CutOff,
    /// The node is down during the round's changes, and is still cut off when it restarts.
    Restart,
}

#[derive(Clone, Debug)]
enum Change {
    AddUser(String),
    RemoveUser,
    AddKey,
    RevokeKey(String),
    SetPassword(String),
    SetPasswordThroughKafka(String),
    SetPermission(bool),
}

#[derive(Debug, Default)]
struct User {
    name: String,
    exists: bool,
    is_admin: bool,
    /// The valid password and API keys.
    password: Option<String>,
    keys: Vec<String>,
    /// The passwords and API keys revoked in the current round.
    revoked: Vec<String>,
}

impl User {
    fn plan(&self, random: &mut SmallRng) -> Vec<Change> {
        let password = format!("password-{}", random.random::<u64>());
        if !self.exists {
            return vec![Change::AddUser(password)];
        }
        let mut changes = vec![Change::AddKey; random.random_range(1..=3)];
        let revoked = self.keys.iter().filter(|_| random.random_bool(0.7));
        changes.extend(revoked.cloned().map(Change::RevokeKey));
        match random.random_range(0..8) {
            // Removing a user must leave nothing behind, even with concurrent changes to it.
            0 => changes.extend([Change::SetPassword(password), Change::RemoveUser]),
            1 | 2 => changes.push(Change::SetPassword(password)),
            3 | 4 => changes.push(Change::SetPasswordThroughKafka(password)),
            _ => {}
        }
        let is_removed = matches!(changes.last(), Some(Change::RemoveUser));
        if !is_removed && random.random_bool(if self.is_admin { 0.25 } else { 0.8 }) {
            changes.push(Change::SetPermission(!self.is_admin));
        }
        changes
    }

    /// Applies a change to the model. `new_key` is the key that an `AddKey` returned. `RemoveUser`
    /// must be applied last.
    fn apply(&mut self, change: Change, new_key: Option<String>) {
        match change {
            Change::AddUser(password) => {
                (self.exists, self.is_admin, self.password) = (true, true, Some(password));
            }
            Change::RemoveUser => {
                (self.exists, self.is_admin) = (false, false);
                self.revoked.extend(self.keys.drain(..).chain(self.password.take()));
            }
            Change::AddKey => self.keys.extend(new_key),
            Change::RevokeKey(key) => {
                self.keys.retain(|other| *other != key);
                self.revoked.push(key);
            }
            Change::SetPassword(new) | Change::SetPasswordThroughKafka(new) => {
                self.revoked.extend(self.password.replace(new));
            }
            Change::SetPermission(is_admin) => self.is_admin = is_admin,
        }
    }

    fn expectations(&self) -> impl Iterator<Item = (Credential, Outcome)> {
        let if_valid = if self.is_admin { Outcome::Accepted } else { Outcome::Denied };
        let valid = self.keys.iter().chain(&self.password).map(move |secret| (secret, if_valid));
        let all = valid.chain(self.revoked.iter().map(|secret| (secret, Outcome::Denied)));
        all.map(|(secret, outcome)| {
            (Credential { user: self.name.clone(), secret: secret.clone() }, outcome)
        })
    }
}

fn key_id(key: &str) -> String {
    key.split('_').nth(1).unwrap().to_owned()
}

fn admin_right() -> v1::Right {
    let (word, kind) = (v1::RightWord::Admin.into(), v1::ResourceKind::Cluster.into());
    v1::Right { word, kind, name: String::new() }
}

fn set_permission(user: &str, is_admin: bool) -> v1::ChangeRightRequest {
    v1::ChangeRightRequest {
        user: user.into(),
        right: Some(admin_right()),
        is_withdrawn: !is_admin,
    }
}

struct Model {
    rig: TestCluster,
    root: Credential,
    users: Vec<User>,
    member: Credential,
    group_rules: GroupRules,
}

impl Model {
    /// Makes a change through one node, retrying as a client would. Returns the key that it added.
    async fn perform(&self, index: usize, user: &str, change: &Change) -> Option<String> {
        let attempts = async {
            loop {
                match self.attempt(index, user, change).await {
                    Ok(key) => return key,
                    // An earlier attempt took effect, or the user is gone. Later checks verify it.
                    Err(status) if status.code() == Code::InvalidArgument => return None,
                    Err(status) => assert_eq!(status.code(), Code::Unavailable, "{status}"),
                }
                tokio::time::sleep(DELAY / 30).await;
            }
        };
        soon(format!("{change:?} of {user}"), attempts).await
    }

    async fn attempt(
        &self,
        index: usize,
        user: &str,
        change: &Change,
    ) -> Result<Option<String>, Status> {
        fn done<T>(_: Response<T>) -> Option<String> {
            None
        }
        let (mut client, root, user) = (self.rig.access(index), &self.root, user.to_owned());
        let put = |password: &String, is_new: bool| {
            let rights = is_new.then(admin_right).into_iter().collect();
            let (name, password) = (user.clone(), password.clone());
            root.sign(v1::PutUserRequest { name, password, rights, is_new })
        };
        match change {
            Change::AddUser(password) => client.put_user(put(password, true)).await.map(done),
            Change::SetPassword(password) => client.put_user(put(password, false)).await.map(done),
            Change::RemoveUser => {
                client.remove_user(root.sign(v1::RemoveUserRequest { name: user })).await.map(done)
            }
            Change::AddKey => {
                let request = root.sign(v1::CreateKeyRequest { user, lifetime_ms: 0 });
                client.create_key(request).await.map(|response| Some(response.into_inner().key))
            }
            Change::RevokeKey(key) => {
                let request = root.sign(v1::RevokeKeyRequest { user, id: key_id(key) });
                client.revoke_key(request).await.map(done)
            }
            Change::SetPermission(is_admin) => {
                client.change_right(root.sign(set_permission(&user, *is_admin))).await.map(done)
            }
            Change::SetPasswordThroughKafka(password) => {
                let address = self.rig.nodes.broker(index).kafka_addr().unwrap();
                let (key, request) = alter_scram_request(&user, &[(SHA_512, password)], &[]);
                let call = async {
                    kafka_call(&mut kafka_login(address, root).await?, key, 0, request).await
                };
                match call.await {
                    Ok(ResponseKind::AlterUserScramCredentials(response))
                        if response.results[0].error_code == 0 =>
                    {
                        Ok(None)
                    }
                    other => Err(Status::unavailable(format!("{other:?}"))),
                }
            }
        }
    }

    fn expectations(&self) -> Vec<(Credential, Outcome)> {
        let member = (self.member.clone(), self.group_rules.outcome());
        self.users.iter().flat_map(User::expectations).chain([member]).collect()
    }

    /// Asserts that no response from the node contradicts the model. An unhealthy node may instead
    /// fail retriably; a healthy one must eventually return the expected outcome.
    async fn check(&self, index: usize, is_healthy: bool) {
        for (credential, expected) in &self.expectations() {
            for protocol in PROTOCOLS {
                let what = format!("{credential:?} through {protocol:?} on node {}", index + 1);
                until(&what, || async {
                    let outcome = self.rig.probe(index, protocol, credential).await;
                    if outcome != Outcome::Unavailable {
                        assert_eq!(outcome, *expected, "{what}");
                    }
                    outcome == *expected || !is_healthy
                })
                .await;
            }
        }
    }

    /// Asserts that no denied API key or token can grant a permission. Administrative requests have
    /// no grace period: they must fail as soon as the revocation call has returned.
    async fn abuse_revoked_keys(&self, index: usize) {
        let denied =
            self.expectations().into_iter().filter(|expectation| expectation.1 == Outcome::Denied);
        let keys = denied.filter(|(credential, _)| {
            credential.secret.starts_with("hwk_") || credential.is_token()
        });
        join_all(keys.map(|(credential, _)| async move {
            let request = credential.sign(set_permission(ACCOMPLICE, true));
            let granted = self.rig.access(index).change_right(request).await;
            assert!(granted.is_err(), "{credential:?} granted a permission on node {}", index + 1);
        }))
        .await;
    }

    async fn round(&mut self, random: &mut SmallRng) {
        let fault = [Fault::None, Fault::CutOff, Fault::Restart][random.random_range(0..3)];
        let victim = random.random_range(0..3);
        let healthy: Vec<usize> =
            (0..3).filter(|index| fault == Fault::None || *index != victim).collect();
        let mut changes = Vec::new();
        for (number, user) in self.users.iter_mut().enumerate() {
            user.revoked.clear();
            for change in user.plan(random) {
                changes.push((healthy[random.random_range(0..healthy.len())], number, change));
            }
        }
        println!("fault {fault:?} of node {}; (node index, user, change): {changes:?}", victim + 1);

        if fault == Fault::Restart {
            self.rig.nodes.stop(victim).await;
        }
        self.rig.set_reachable(victim, fault == Fault::None);
        let calls = changes
            .iter()
            .map(|(index, number, change)| self.perform(*index, &self.users[*number].name, change));
        let new_keys = join_all(calls).await;
        self.group_rules.store(&self.rig, healthy[0], &self.root).await;
        for ((_, number, change), new_key) in changes.into_iter().zip(new_keys) {
            self.users[number].apply(change, new_key);
        }
        if fault == Fault::Restart {
            self.rig.nodes.run(victim).await;
            self.check(victim, false).await;
        }

        // Reconnect the faulty node while those requests may still be pending on it.
        let heal = async {
            tokio::time::sleep(DELAY).await;
            self.check(victim, false).await;
            self.rig.set_reachable(victim, true);
        };
        futures::join!(self.abuse_revoked_keys(victim), heal);
        join_all((0..3).map(|index| self.check(index, true))).await;

        let listed = self.rig.socket(healthy[0]).await.users().await.unwrap();
        let listed: Vec<&str> = listed.iter().map(|user| user.name.as_str()).collect();
        let existing = self.users.iter().filter(|user| user.exists).map(|user| user.name.as_str());
        assert_eq!(listed, ["root"].into_iter().chain(existing).collect::<Vec<_>>());
    }
}

#[test]
fn no_node_accepts_a_revoked_credential_after_the_delay() {
    let seeds = std::env::var("HIGHWATER_ACCESS_SEEDS").unwrap_or_else(|_| "0..1".to_owned());
    let (first, end) = seeds.split_once("..").expect("a range such as 100..200");
    let seeds = first.parse::<u64>().unwrap()..end.parse().unwrap();
    assert!(!seeds.is_empty());
    for seed in seeds {
        println!("HIGHWATER_ACCESS_SEEDS={seed}..{}", seed + 1);
        tokio::runtime::Runtime::new().unwrap().block_on(run_seed(seed));
    }
}

async fn run_seed(seed: u64) {
    let mut random = SmallRng::seed_from_u64(seed);
    let provider = Provider::start().await;
    let mut rig = TestCluster::start(|config| {
        config.schedules.partitions = 1;
        provider.configure_groups(config);
    })
    .await;
    let root = rig.enable_auth("root").await;
    // Wait until the administrator has propagated to every node.
    tokio::time::sleep(DELAY).await;
    let user = |number| User { name: format!("user-{number}"), ..User::default() };
    let mut world = Model {
        rig,
        root,
        users: (0..USERS).map(user).collect(),
        member: member(&provider),
        group_rules: GroupRules::Allow,
    };
    // The first round adds every user as an administrator.
    world.round(&mut random).await;
    let mut flows = Vec::new();
    for user in &world.users {
        let credential =
            Credential { user: user.name.clone(), secret: user.password.clone().unwrap() };
        flows.push(Flows::configure(&world.rig, &world.root, &credential).await);
    }
    flows.push(Flows::configure(&world.rig, &world.root, &world.member).await);
    for group_rules in ROUNDS {
        world.group_rules = group_rules;
        world.round(&mut random).await;
        let allowed = world.users.iter().map(|user| user.is_admin);
        let pairs = flows.iter_mut().zip(allowed.chain([group_rules == GroupRules::Allow]));
        join_all(pairs.map(|(flows, is_allowed)| flows.check(&world.rig, is_allowed))).await;
    }
    world.rig.nodes.stop_all().await;
}
