//! Users, their keys and their rights, as administrators change them.
//!
//! Owns: what a change must be, and that nobody locks everybody out. Never: decides who may do it; doors ask before.

use highwater_proto::internal::metadata_command::Command;
use highwater_proto::internal::{ChangeAccess, RightImage, ScramImage, UserImage};
use highwater_proto::v1::{self, AuthState};

use super::Service;
use crate::access::rights::{self, CLUSTER, Operation};
use crate::access::{NAME_BYTES_MAX, Principal, Proof, Resource, is_user_name, secrets};
use crate::cluster;
use crate::error::BrokerError;

/// API keys of one user: the next one goes out before the old one ends.
const KEYS_MAX: usize = 8;
/// How often Kafka's tools stretch a password.
const ITERATIONS: std::ops::RangeInclusive<u32> = 4_096..=16_384;
const PASSWORD_BYTES: std::ops::RangeInclusive<usize> = 8..=1_024;

fn refuse<T>(field: &str, why: impl Into<String>) -> Result<T, BrokerError> {
    Err(BrokerError::InvalidArgument { field: field.to_owned(), why: why.into() })
}

impl Service {
    pub(super) async fn change_access(&self, change: ChangeAccess) -> Result<(), BrokerError> {
        self.node.propose_metadata(cluster::command(Command::ChangeAccess(change))).await.map(drop)
    }

    fn user(&self, name: &str) -> Result<UserImage, BrokerError> {
        let view = self.node.shared_member_view()?;
        let has_rights = !view.access.rights.of(&format!("User:{name}")).is_empty();
        match view.access.users.get(name) {
            Some(user) => Ok(user.clone()),
            // Known by a certificate, or by Kafka's tools.
            None if has_rights => Ok(UserImage { name: name.to_owned(), ..Default::default() }),
            None => refuse(
                "user",
                format!("there is no user '{name}'; 'broker-cli user list' shows them"),
            ),
        }
    }

    pub(crate) fn auth_state(&self) -> AuthState {
        self.node.shared_view().access.state()
    }

    /// Turns rights on or off. On is refused while it would lock everybody out, or while who reaches the nodes' own port could pass by it.
    pub(crate) async fn set_auth(&self, state: AuthState) -> Result<(), BrokerError> {
        let view = self.node.shared_member_view()?;
        if state == AuthState::On && !view.access.rights.has_master() {
            return refuse(
                "state",
                "nobody could change anything any more: first give somebody 'admin' on the cluster (broker-cli user add NAME --may 'admin cluster')",
            );
        }
        let is_alone = view.nodes.len() == 1 && self.config.is_internal_loopback();
        if state == AuthState::On && self.config.internal_tls.cert_file.is_none() && !is_alone {
            return refuse(
                "state",
                "whoever reaches the nodes' own port could do everything: first set internal_tls on every node (docs/security.md)",
            );
        }
        self.change_access(ChangeAccess { state: state.into(), ..Default::default() }).await
    }

    pub(crate) async fn put_user(&self, request: v1::PutUserRequest) -> Result<(), BrokerError> {
        let v1::PutUserRequest { name, password, rights, is_new } = request;
        if !is_user_name(&name) {
            return refuse(
                "user",
                format!(
                    "a name has 1 to {NAME_BYTES_MAX} bytes, without spaces, quotes, '*', ':', ',' and '='; 'anonymous' and 'local' are the broker's own words for callers"
                ),
            );
        }
        if !password.is_empty() && !PASSWORD_BYTES.contains(&password.len()) {
            return refuse("password", "takes 8 to 1024 bytes");
        }
        let view = self.node.shared_member_view()?;
        let known = view.access.users.get(&name);
        if is_new && known.is_some() {
            return refuse("user", format!("'{name}' exists already"));
        }
        let mut user = known
            .cloned()
            .unwrap_or_else(|| UserImage { name: name.clone(), ..Default::default() });
        if !password.is_empty() {
            let kept = move || Ok(secrets::keep(&password));
            user.scram = self.run_blocking("keeping a password", kept).await?;
        }
        let mut tuples = Vec::new();
        for right in &rights {
            tuples.extend(tuples_of(&name, right)?);
        }
        let new_users = if known.is_none() { vec![name] } else { Vec::new() };
        let change =
            ChangeAccess { users: vec![user], rights: tuples, new_users, ..Default::default() };
        self.change_access(change).await
    }

    /// Changes what is kept of a user's password, as Kafka's tools have made it. A user that is not there yet comes without rights.
    pub(crate) async fn change_kept_password(
        &self,
        name: &str,
        change: impl FnOnce(&mut UserImage),
    ) -> Result<(), BrokerError> {
        if !is_user_name(name) {
            return refuse("user", "takes a name without spaces, quotes, '*', ':', ',' and '='");
        }
        let view = self.node.shared_member_view()?;
        let known = view.access.users.get(name).cloned();
        let new_users = if known.is_none() { vec![name.to_owned()] } else { Vec::new() };
        let mut user =
            known.unwrap_or_else(|| UserImage { name: name.to_owned(), ..Default::default() });
        let before = user.scram.clone();
        change(&mut user);
        if user.scram == before {
            return refuse("user", format!("'{name}' has no such password"));
        }
        let is_sound = |it: &ScramImage| {
            ITERATIONS.contains(&it.iterations) && !it.salt.is_empty() && !it.stored_key.is_empty()
        };
        if !user.scram.iter().all(is_sound) {
            return refuse("iterations", "takes 4096 to 16384");
        }
        self.change_access(ChangeAccess { users: vec![user], new_users, ..Default::default() })
            .await
    }

    pub(crate) async fn remove_user(&self, name: String) -> Result<(), BrokerError> {
        self.user(&name)?;
        self.check_master_left(|it| it.principal != format!("User:{name}"))?;
        self.change_access(ChangeAccess { removed_users: vec![name], ..Default::default() }).await
    }

    pub(crate) async fn change_right(
        &self,
        user: &str,
        right: &v1::Right,
        is_withdrawn: bool,
    ) -> Result<(), BrokerError> {
        let tuples = tuples_of(user, right)?;
        let change = match is_withdrawn {
            true => {
                self.check_master_left(|it| !tuples.contains(it))?;
                ChangeAccess { removed_rights: tuples, ..Default::default() }
            }
            // A client certificate may name somebody who has neither a password nor a key.
            false => ChangeAccess { rights: tuples, ..Default::default() },
        };
        self.change_access(change).await
    }

    /// While rights count somebody must be left who may change them. The administrators' socket would be the only way back.
    fn check_master_left(&self, stays: impl Fn(&RightImage) -> bool) -> Result<(), BrokerError> {
        let view = self.node.shared_member_view()?;
        let mut left = rights::Rights::default();
        view.access.rights.iter().filter(|it| stays(it)).for_each(|it| left.add(it.clone()));
        match view.access.state() == AuthState::On && !left.has_master() {
            true => {
                refuse("user", "nobody else has 'admin' on the cluster: give it to somebody first")
            }
            false => Ok(()),
        }
    }

    /// Gives rights as Kafka's tools say them.
    pub(crate) async fn add_tuples(
        &self,
        principal: &Principal,
        rights: Vec<RightImage>,
    ) -> Result<(), BrokerError> {
        self.authorize_admin(principal, Operation::ALTER, Resource::Cluster).await?;
        let is_known = |it: &RightImage| {
            (rights::TOPIC..=rights::TRANSACTIONAL_ID).contains(&it.kind)
                && (2..=12).contains(&it.operation)
                && it.principal.strip_prefix("User:").is_some_and(|name| !name.is_empty())
                && !it.name.is_empty()
                && !it.host.is_empty()
        };
        if !rights.iter().all(is_known) {
            return refuse(
                "acl",
                "takes a topic, group, cluster or transactional id, a known operation and a principal 'User:NAME'",
            );
        }
        self.change_access(ChangeAccess { rights: rights.clone(), ..Default::default() }).await?;
        self.note_tuples(principal, &rights, "given");
        Ok(())
    }

    /// Takes such rights away.
    pub(crate) async fn remove_tuples(
        &self,
        principal: &Principal,
        rights: Vec<RightImage>,
    ) -> Result<(), BrokerError> {
        self.authorize_admin(principal, Operation::ALTER, Resource::Cluster).await?;
        self.check_master_left(|it| !rights.contains(it))?;
        let change = ChangeAccess { removed_rights: rights.clone(), ..Default::default() };
        self.change_access(change).await?;
        self.note_tuples(principal, &rights, "taken away");
        Ok(())
    }

    fn note_tuples(&self, principal: &Principal, tuples: &[RightImage], what: &str) {
        for tuple in tuples {
            let change = format!("{what}: {}", rights::plain(tuple));
            self.note_change(principal, tuple.principal.clone(), change);
        }
    }

    /// Every user, without secrets; also who has rights only, as those do who come with a certificate.
    pub(crate) fn users(&self) -> Result<Vec<v1::User>, BrokerError> {
        let view = self.node.shared_member_view()?;
        let access = &view.access;
        let principals = access.rights.iter().filter_map(|it| it.principal.strip_prefix("User:"));
        let mut names: Vec<&str> =
            access.users.keys().map(String::as_str).chain(principals).collect();
        names.sort_unstable();
        names.dedup();
        let user = |name: &str| {
            let known = access.users.get(name);
            let (rights, other_rights) =
                rights::in_words(access.rights.of(&format!("User:{name}")));
            let key = |key: &highwater_proto::internal::KeyImage| v1::ApiKey {
                id: key.id.clone(),
                created_at_ms: key.created_at_ms,
                expires_at_ms: key.expires_at_ms,
            };
            v1::User {
                name: name.to_owned(),
                has_password: known.is_some_and(|it| !it.scram.is_empty()),
                keys: known.map(|it| it.keys.iter().map(key).collect()).unwrap_or_default(),
                rights,
                other_rights,
            }
        };
        Ok(names.into_iter().map(user).collect())
    }

    /// Makes an API key; answers with its id and the key, which is not kept.
    pub(crate) async fn create_key(
        &self,
        user: &str,
        lifetime_ms: i64,
    ) -> Result<v1::CreateKeyResponse, BrokerError> {
        let now_ms = self.clock.wall_ms();
        let mut user = self.user(user)?;
        user.keys.retain(|key| secrets::lasts(key, now_ms));
        if user.keys.len() >= KEYS_MAX {
            return refuse("user", format!("it has {KEYS_MAX} keys already; revoke one first"));
        }
        let expires_at_ms = match lifetime_ms {
            0 => 0,
            1.. => now_ms.saturating_add(lifetime_ms),
            _ => return refuse("lifetime", "cannot be negative"),
        };
        let (key, kept) = secrets::new_key(now_ms, expires_at_ms);
        let id = kept.id.clone();
        user.keys.push(kept);
        self.change_access(ChangeAccess { users: vec![user], ..Default::default() }).await?;
        Ok(v1::CreateKeyResponse { id, key })
    }

    pub(crate) async fn revoke_key(&self, user: &str, id: &str) -> Result<(), BrokerError> {
        let mut user = self.user(user)?;
        let before = user.keys.len();
        user.keys.retain(|key| key.id != id);
        if user.keys.len() == before {
            return refuse("key", format!("user '{}' has no key '{id}'", user.name));
        }
        self.change_access(ChangeAccess { users: vec![user], ..Default::default() }).await
    }

    /// Whether a right in words is given, and by which tuple.
    pub(crate) fn explain(
        &self,
        principal: &Principal,
        right: &v1::Right,
    ) -> Result<v1::ExplainResponse, BrokerError> {
        let Some((word, kind)) = rights::read(right) else { return Err(meaningless()) };
        let resource = match kind {
            rights::TOPIC => Resource::Topic(&right.name),
            CLUSTER => Resource::Cluster,
            _ => Resource::Group(&right.name),
        };
        if *principal.proof() == Proof::Socket {
            let why = "the admin socket has every permission".to_owned();
            return Ok(v1::ExplainResponse { is_allowed: true, why });
        }
        let view = self.node.shared_member_view()?;
        let (name, host) = (principal.to_string(), principal.host());
        let (is_allowed, why) = match view.access.rights.decide(&name, host, word.needs(), resource)
        {
            Ok(tuple) => (true, rights::plain(tuple)),
            Err(Some(tuple)) => (false, rights::plain(tuple)),
            Err(None) => (false, format!("nothing allows {name} to {} {resource}", word.word())),
        };
        Ok(v1::ExplainResponse { is_allowed, why })
    }
}

fn tuples_of(user: &str, right: &v1::Right) -> Result<Vec<RightImage>, BrokerError> {
    let tuples = rights::tuples(user, right);
    if tuples.is_empty() {
        return Err(meaningless());
    }
    if right.kind() != v1::ResourceKind::Cluster && right.name.is_empty() {
        return refuse("right", "name the topic or group, or write '*' for all");
    }
    Ok(tuples)
}

fn meaningless() -> BrokerError {
    BrokerError::InvalidArgument {
        field: "right".to_owned(),
        why: "takes see|publish|consume|admin and topic|group|cluster where that means something: topics are published to and consumed, groups consumed, the cluster seen and administered".to_owned(),
    }
}
