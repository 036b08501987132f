//! `export`: prints topics, queues, subjects, users, rules, quotas and the authorization state as a
//! file for `apply`.

mod schedules;
mod subjects;

use std::collections::BTreeSet;

use highwater_client::schema::Compatibility;
use highwater_client::{Auth, Client, Quota, Right};

use super::Session;
use super::apply::users::access_state;
use super::balance;
use super::mirror::list_active;
use super::queue::{definitions, share_group_configs};
use super::quota::all_quotas;
use super::schema::read::{self, registry_settings};
use crate::acl::{self, AclEntry};
use crate::args::BalanceMode;
use crate::failure::Failure;
use crate::manifest::{
    Manifest, MirrorEntry, QueueEntry, RightText, Setting, ShareGroupEntry, TopicEntry, UserEntry,
};
use crate::output::{self, Format, notice};
use crate::plan::AccessState;

pub(crate) async fn run(session: &Session) -> Result<(), Failure> {
    let manifest = read(session, &session.connect().await?).await?;
    let format = match session.format() {
        Format::Json => Format::Json,
        Format::Table | Format::Yaml => Format::Yaml,
    };
    let text = output::render(format, &manifest, |_| String::new())?;
    if let Err(cause) = Manifest::check_size(&text) {
        notice(&format!("warning: split this file before passing it to 'apply': {cause}"));
    }
    output::print(&text)
}

async fn read(session: &Session, client: &Client) -> Result<Manifest, Failure> {
    let (admin, schemas) = (&client.admin(), client.schemas());
    let mut manifest = Manifest::default();
    let access = access_state(session, admin).await?;
    let setting = |(key, value)| (key, Setting(Some(value)));
    for mirror in list_active(session, admin).await? {
        manifest.mirrors.insert(mirror.name, MirrorEntry { topics: mirror.patterns });
    }
    for topic in session.with_timeout("listing topics", admin.list_topics(false)).await? {
        let entry = TopicEntry {
            partitions: Some(topic.partitions),
            replication_factor: (!topic.follows_default_replicas)
                .then_some(topic.replication_factor),
            config: topic.config.into_iter().map(setting).collect(),
        };
        manifest.topics.insert(topic.name, entry);
    }
    for queue in definitions(session, admin).await? {
        if queue.is_topic_deleted {
            notice(&format!("warning: queue '{}' is omitted: its topic was deleted", queue.name));
            continue;
        }
        let config = queue.overrides.into_iter().map(setting).collect();
        manifest.queues.insert(queue.name, QueueEntry { topic: queue.topic, config });
    }
    for (group, config) in share_group_configs(session, admin).await? {
        let config = config.into_iter().map(setting).collect();
        manifest.share_groups.insert(group, ShareGroupEntry { config });
    }
    schedules::add(session, admin, &mut manifest).await?;
    let registry = read::registry(&schemas).await?;
    if !registry.is_empty() {
        let settings = session.with_timeout("reading schema settings", registry_settings(&schemas));
        let level = settings.await?.map_or(Compatibility::Backward, |it| it.compatibility);
        subjects::add(&mut manifest, &registry, level);
    }
    add_users_and_rules(&mut manifest, &access);
    for quota in all_quotas(session, admin).await? {
        add_quota(&mut manifest, quota);
    }
    let (auth, _) = session.with_timeout("reading the authorization state", admin.auth()).await?;
    // Omit `open`: it is the default for a new cluster, and applying it would turn authorization
    // off on an existing one.
    manifest.auth = (auth != Auth::Open).then(|| auth.into());
    // A new cluster has it on.
    let mode = balance::mode(session, admin).await?;
    manifest.balancing = Some(mode).filter(|it| *it == BalanceMode::Off);
    Ok(manifest)
}

/// Writes rules as permissions under `may` where that is exact, and all others under `acls`.
fn add_users_and_rules(manifest: &mut Manifest, access: &AccessState) {
    let mut remaining: BTreeSet<_> = access.acls.iter().collect();
    for user in access.users.values() {
        let is_exact = |right: &&Right| {
            // In another cluster, `may` would grant such a user's permissions to a group.
            !user.name.starts_with(acl::GROUP_PREFIX)
                && right.to_string().parse().as_ref() == Ok(*right)
                && access.has(&user.name, right)
        };
        let may: Vec<&Right> = user.rights.iter().filter(is_exact).collect();
        for acl in may.iter().flat_map(|right| right.acls(&user.name)) {
            remaining.remove(&acl);
        }
        let may: Vec<_> = may.into_iter().cloned().map(RightText).collect();
        let entry = UserEntry { may: (!may.is_empty()).then_some(may), ..UserEntry::default() };
        manifest.users.insert(user.name.clone(), entry);
    }
    manifest.acls = remaining.into_iter().cloned().map(AclEntry).collect();
}

fn add_quota(manifest: &mut Manifest, quota: Quota) {
    let limits = [
        ("publish_bytes_per_s", quota.publish_bytes_per_s),
        ("consume_bytes_per_s", quota.consume_bytes_per_s),
        ("requests_per_s", quota.requests_per_s),
        ("connections", quota.connections),
    ];
    let limits = limits
        .into_iter()
        .filter_map(|(name, limit)| Some((name.to_owned(), Setting(Some(limit?.to_string())))))
        .collect();
    match quota.client_id {
        Some(id) if quota.user.is_empty() => _ = manifest.client_quotas.insert(id, limits),
        Some(id) => _ = user_entry(manifest, quota.user).client_quotas.insert(id, limits),
        None => user_entry(manifest, quota.user).quota = limits,
    }
}

/// Returns the entry to which a quota of `user` is added.
fn user_entry(manifest: &mut Manifest, user: String) -> &mut UserEntry {
    // Give an existing user an empty `may`, because `apply` does not create a user whose entry has
    // only quotas.
    let entry = manifest.users.entry(user).and_modify(|user| {
        if !user.is_quota_only() {
            user.may.get_or_insert_default();
        }
    });
    entry.or_default()
}
