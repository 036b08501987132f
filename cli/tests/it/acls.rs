//! `acl`, and rules in `export` and `apply`.

use std::fs;

use highwater_client::{
    Acl, AclOperation, AclResourceType, Admin, Auth, Client, Quota, Right, User,
};
use rand::rngs::SmallRng;
use rand::seq::IndexedRandom;
use rand::{RngExt, SeedableRng};
use serde_json::json;

use crate::cluster::Cluster;
use crate::{cli, stderr, stdout};

const USERS: [&str; 5] = ["shop", "reports", "007", "null", "ünï"];
/// Principals that are valid in rules but not as user names.
const PRINCIPALS: [&str; 6] =
    ["*", "CN=app,OU=x", "system:serviceaccount:a:b", "User:twice", "a b", "anonymous"];
const TOPIC_NAMES: [&str; 5] = ["orders", "orders.", "*", "-1", "__audit"];
const NAMES: [&str; 14] = [
    "orders",
    "orders.",
    "orders*",
    "*",
    "**",
    "a b",
    " padded ",
    "it's \"x\"",
    "-1",
    "~",
    "#: [x",
    "line\nbreak",
    "\u{1b}[2J",
    "__audit",
];
const HOSTS: [&str; 5] = ["*", "*", "10.0.0.7", "0:0:0:0:0:0:0:1", "::1"];
const PERMISSIONS: [&str; 14] = [
    "see topic orders",
    "see group g*",
    "see cluster",
    "publish topic orders.*",
    "ask group orders",
    "consume topic *",
    "consume topic orders",
    "consume group orders",
    "admin topic orders",
    "admin group *",
    "admin cluster",
    "see transaction *",
    "publish transaction orders*",
    "admin transaction orders",
];

fn socket(cluster: &Cluster) -> String {
    format!("unix:{}", cluster.dir.path().join("data/admin.sock").display())
}

fn admin(cluster: &Cluster) -> Admin {
    cluster.runtime.block_on(Client::connect(&socket(cluster))).unwrap().admin()
}

/// Runs a command through the admin socket, asserts success, and returns its standard output.
fn run_ok(cluster: &Cluster, arguments: &[&str]) -> String {
    let server = socket(cluster);
    let arguments = [&["--server", &server, "--timeout", "30s"], arguments].concat();
    let output = cli(cluster.dir.path(), &arguments);
    assert!(output.status.success(), "{arguments:?}: {}", stderr(&output));
    stdout(&output)
}

fn file(cluster: &Cluster, text: &str) -> String {
    let path = cluster.dir.path().join("cluster.yaml");
    fs::write(&path, text).unwrap();
    path.to_str().unwrap().to_owned()
}

fn split_args(line: &str) -> Vec<&str> {
    line.split(' ').collect()
}

fn random_acl(random: &mut SmallRng) -> Acl {
    let user = [&USERS[..], &PRINCIPALS[..]].concat().choose(random).copied().unwrap();
    let operation = *AclOperation::VALUES.choose(random).unwrap();
    let resource_type = *AclResourceType::VALUES.choose(random).unwrap();
    let name = match resource_type {
        AclResourceType::Cluster => Acl::CLUSTER_NAME,
        AclResourceType::Topic | AclResourceType::Queue => TOPIC_NAMES.choose(random).unwrap(),
        _ => NAMES.choose(random).unwrap(),
    };
    let is_group = user != "*" && random.random_bool(0.1);
    let principal_type = if is_group { "Group" } else { "User" };
    let mut acl = Acl::allow(format!("{principal_type}:{user}"), operation, resource_type, name);
    // Brokers reject the deny rules that would mislead.
    let is_checked = matches!(operation, AclOperation::All | AclOperation::Describe);
    let is_plain =
        !name.contains('*') && name == name.trim() && (user == "*" || USERS.contains(&user));
    acl.is_deny = !is_group && is_checked && is_plain;
    // `ada` must stay an administrator.
    acl.is_deny &= (user, resource_type) != ("*", AclResourceType::Cluster);
    let is_all_topics = (resource_type, name) == (AclResourceType::Topic, "*");
    acl.prefixed(!is_all_topics && random.random_bool(0.3)).host(*HOSTS.choose(random).unwrap())
}

async fn fill(admin: &Admin, random: &mut SmallRng) {
    admin.add_user("ada", None, &["admin cluster".parse().unwrap()]).await.unwrap();
    admin.add_user("idle", None, &[]).await.unwrap();
    for user in USERS {
        let count = random.random_range(0..4);
        let may = PERMISSIONS.sample(random, count).map(|text| text.parse().unwrap());
        admin.add_user(user, None, &may.collect::<Vec<Right>>()).await.unwrap();
    }
    let mut acls: Vec<Acl> = (0..random.random_range(0..150)).map(|_| random_acl(random)).collect();
    for user in PRINCIPALS {
        acls.extend(PERMISSIONS.choose(random).unwrap().parse::<Right>().unwrap().acls(user));
    }
    admin.create_acls(&acls).await.unwrap();
    for user in ["idle", "shop", "*", "CN=app,OU=x", "unknown"] {
        let mut quota = Quota::new(user);
        quota.publish_bytes_per_s =
            random.random_bool(0.5).then(|| random.random_range(1..1 << 50));
        quota.connections = random.random_bool(0.5).then(|| random.random_range(1..100));
        admin.set_quota(&quota).await.unwrap();
    }
    for _ in 0..4 {
        let user = *["", "*", "shop", "007", "absent"].choose(random).unwrap();
        let mut quota = Quota::for_client(user, *NAMES.choose(random).unwrap());
        quota.consume_bytes_per_s = Some(random.random_range(1..1 << 50));
        quota.requests_per_s = random.random_bool(0.5).then(|| random.random_range(1..100));
        admin.set_quota(&quota).await.unwrap();
    }
    admin.set_auth(*[Auth::Open, Auth::Observe, Auth::On].choose(random).unwrap()).await.unwrap();
}

fn state(cluster: &Cluster) -> (Vec<Acl>, Vec<String>, Vec<Quota>, Auth) {
    let admin = admin(cluster);
    cluster.runtime.block_on(async {
        let users = admin.users().await.unwrap().into_iter().map(|user: User| user.name);
        let (acls, mut quotas) = (admin.acls().await.unwrap(), admin.quotas().await.unwrap());
        quotas.extend(admin.client_quotas().await.unwrap());
        (acls, users.collect(), quotas, admin.auth().await.unwrap().0)
    })
}

#[test]
fn random_rules_survive_export_and_apply() {
    check_export_and_apply(0..2);
}

#[test]
#[ignore = "needs more time"]
fn more_random_rules_survive_export_and_apply() {
    check_export_and_apply(2..12);
}

fn check_export_and_apply(seeds: std::ops::Range<u64>) {
    for seed in seeds {
        let (source, target) = (Cluster::start(), Cluster::start());
        let mut random = SmallRng::seed_from_u64(seed);
        let source_admin = admin(&source);
        source.runtime.block_on(fill(&source_admin, &mut random));
        let exported = run_ok(&source, &["export"]);
        let path = file(&source, &exported);
        assert_eq!(run_ok(&source, &["apply", "--plan", &path]), "", "seed {seed}");

        let applied = run_ok(&target, &["apply", &path]);
        assert_eq!(state(&target), state(&source), "seed {seed}");
        assert_eq!(run_ok(&target, &["export"]), exported, "seed {seed}");
        assert!(!applied.contains('\u{1b}'), "seed {seed}");
        let mut after_denials = applied.lines().skip_while(|line| line.contains("  deny "));
        assert!(!after_denials.any(|line| line.contains("  deny ")), "seed {seed}: {applied}");

        // Pruning removes what was added since, and nothing else.
        let extra: Vec<Acl> = (0..30).map(|_| random_acl(&mut random)).collect();
        let target_admin = admin(&target);
        target.runtime.block_on(target_admin.create_acls(&extra)).unwrap();
        let path = file(&source, &(exported + "prune: {users: ['*'], acls: ['*']}\n"));
        run_ok(&target, &["apply", "--prune", "--yes", &path]);
        assert_eq!(state(&target), state(&source), "seed {seed}");
    }
}

#[test]
fn the_client_expands_permissions_as_the_broker_does() {
    let cluster = Cluster::start();
    let admin = admin(&cluster);
    cluster.runtime.block_on(async {
        for (number, permission) in PERMISSIONS.iter().enumerate() {
            let (user, right) = (format!("u{number}"), permission.parse::<Right>().unwrap());
            admin.grant(&user, &right).await.unwrap();
            let mut stored = admin.acls().await.unwrap();
            stored.retain(|acl| acl.principal == format!("User:{user}"));
            let mut expanded = right.acls(&user);
            expanded.sort();
            assert_eq!(stored, expanded, "{permission}");
        }
    });
}

#[test]
fn pruning_users_keeps_deny_rules_until_acls_are_pruned_too() {
    let cluster = Cluster::start();
    for command in [
        "user add named",
        "user may named consume topic *",
        "user may named publish topic old",
        "user add gone",
        "user key add gone",
        "user may gone publish topic old",
        "acl add --principal named --deny read --topic salaries",
        "acl add --principal gone --deny read --topic salaries",
        "acl add --principal User:* --deny write --allow describe --topic salaries",
    ] {
        cluster.run_ok(&split_args(command));
    }
    // A file written for a release that could not express deny rules.
    let released = "users: {named: {may: [consume topic *]}}\nprune: {users: ['*']}\n";
    let path = file(&cluster, released);
    insta::assert_snapshot!(cluster.run_ok(&["apply", "--prune", "--yes", &path]), @r"
    - user *      allow describe on topic salaries
    - user gone   may publish topic old; keeps: deny read on topic salaries
    - user named  may publish topic old
    ");
    insta::assert_snapshot!(cluster.run_ok(&["acl", "list"]), @r"
    PRINCIPAL   PERMISSION  OPERATION  RESOURCE  NAME      PATTERN  HOST
    User:*      deny        write      topic     salaries  literal  *
    User:gone   deny        read       topic     salaries  literal  *
    User:named  allow       read       topic     *         literal  *
    User:named  deny        read       topic     salaries  literal  *
    ");
    assert_eq!(cluster.json(&split_args("user key list gone -o json")), json!([]));
    assert_eq!(cluster.run_ok(&["apply", "--plan", "--prune", &path]), "");

    let path = file(&cluster, &released.replace("prune: {", "prune: {acls: [gone], "));
    let pruned = cluster.run_ok(&["apply", "--prune", "--yes", &path]);
    assert!(pruned.contains("deny read on topic salaries") && pruned.lines().count() == 1);
    assert_eq!(cluster.json(&split_args("acl list --principal gone -o json")), json!([]));
}

#[test]
fn weakening_authorization_needs_confirmation() {
    let cluster = Cluster::start();
    cluster.run_ok(&["auth", "observe"]);
    let path = file(&cluster, "auth: open\n");
    let unconfirmed = cluster.cli(&["apply", &path]);
    assert_eq!(unconfirmed.status.code(), Some(2), "{}", stderr(&unconfirmed));
    assert_eq!(cluster.run_ok(&["apply", "--yes", &path]), "~ authorization  observe -> open\n");
}

#[test]
fn rules_are_added_explained_and_removed() {
    let cluster = Cluster::start();
    let rule =
        "--principal User:CN=app,OU=x --deny DescribeConfigs --topic hr. --prefixed --host ::1";
    let expected = json!([{
        "principal": "User:CN=app,OU=x", "permission": "deny", "operation": "describe-configs",
        "resource": "topic", "name": "hr.", "pattern": "prefixed", "host": "::1",
    }]);
    assert_eq!(cluster.json(&split_args(&format!("acl add {rule} -o json"))), expected);
    cluster.run_ok(&split_args("acl add --principal User:* --allow all --topic *"));
    cluster.run_ok(&split_args("acl add --principal ops --allow alter,describe --cluster"));
    assert_eq!(cluster.json(&split_args("acl list --topic hr. -o json")), expected);

    let explain =
        |rest: &str| cluster.run_ok(&split_args(&format!("auth explain CN=app,OU=x {rest}")));
    assert!(explain("describe-configs topic hr.pay").starts_with("yes"));
    assert!(explain("consume topic hr.pay --host ::1").starts_with("yes"));
    assert_eq!(
        explain("describe-configs topic hr.pay --host 0:0:0:0:0:0:0:1"),
        "no: User:CN=app,OU=x: deny describe-configs on topic prefix hr. from ::1\n"
    );

    let remove = format!("acl remove {rule}");
    cluster.run_ok(&split_args(&remove));
    for (command, exit_code) in [
        (remove.as_str(), 3),
        ("acl add --principal a --topic t", 2),
        ("acl add --principal a --allow read", 2),
        ("acl add --principal a --allow read --topic t --group g", 2),
        ("acl add --principal a --allow raed --topic t", 2),
        ("acl add --principal a --allow read --topic=", 2),
    ] {
        let failed = cluster.cli(&split_args(command));
        assert_eq!(failed.status.code(), Some(exit_code), "{command}: {}", stderr(&failed));
    }
    assert_eq!(cluster.json(&split_args("acl list -o json")).as_array().unwrap().len(), 3);
}

#[test]
fn client_quotas_are_set_listed_applied_and_removed() {
    let cluster = Cluster::start();
    let quota = |arguments: &[&str]| run_ok(&cluster, &[&["quota"], arguments].concat());
    let listed = || -> serde_json::Value {
        serde_json::from_str(&quota(&["client", "list", "-o", "json"])).unwrap()
    };
    quota(&["client", "set", "etl", "publish_bytes_per_s=1KiB"]);
    quota(&["client", "set", "etl", "requests_per_s=5"]);
    quota(&["client", "set", "*", "--for-user", "shop", "consume_bytes_per_s=7"]);
    let expected = json!([
        {"client_id": "etl", "user": null, "publish_bytes_per_s": 1024,
         "consume_bytes_per_s": null, "requests_per_s": 5},
        {"client_id": "*", "user": "shop", "publish_bytes_per_s": null,
         "consume_bytes_per_s": 7, "requests_per_s": null},
    ]);
    assert_eq!(listed(), expected);
    assert_eq!(quota(&["list", "-o", "json"]).trim(), "[]");

    let exit_code = |arguments: &[&str]| cluster.cli(arguments).status.code();
    assert_eq!(exit_code(&["quota", "client", "set", "etl", "connections=1"]), Some(2));
    assert_eq!(exit_code(&["quota", "client", "unset", "*"]), Some(3));
    quota(&["client", "unset", "*", "--for-user", "shop"]);
    let path = file(&cluster, "client-quotas: {etl: {publish_bytes_per_s: , requests_per_s: 0}}");
    assert!(run_ok(&cluster, &["apply", &path]).starts_with("~ client etl  publish rate: 1.0 KiB"));
    assert_eq!(listed(), json!([]));
}

#[test]
fn rules_that_cannot_match_are_rejected_except_early_allow_rules_for_groups() {
    let cluster = Cluster::start();
    let path = file(&cluster, "users: {'Group:c': {may: [see cluster]}}\n");
    for (command, code, expected) in [
        ("user may Group:a see cluster", 0, "groups_claim is not set"),
        (&format!("apply {path}"), 0, "Group:c match no client"),
        ("acl add --principal Group:b --deny read --topic t", 2, "groups_claim is not set"),
        ("acl add --principal group:b --deny read --topic t", 2, "must start with"),
        ("acl add --principal Group:* --allow read --topic t", 2, "no wildcard"),
        ("acl add --principal b --deny read --topic a,b", 2, "can match nothing"),
    ] {
        let output = cluster.cli(&split_args(command));
        assert_eq!(output.status.code(), Some(code), "{output:?}");
        assert!(stderr(&output).contains(expected), "{output:?}");
    }
    assert!(run_ok(&cluster, &["auth", "explain", "Group:a", "see", "cluster"]).starts_with("no"));
}

#[test]
fn permissions_of_a_group_are_applied_pruned_and_exported() {
    let (source, target) = (Cluster::start(), Cluster::start());
    run_ok(&source, &["user", "may", "Group:ops", "admin", "cluster"]);
    let path =
        file(&source, "users: {'Group:ops': {may: [consume topic t]}}\nprune: {users: ['*']}\n");
    run_ok(&source, &["apply", "--prune", "--yes", &path]);
    assert_eq!(run_ok(&source, &["apply", "--plan", &path]), "");
    let read = |principal| Acl::allow(principal, AclOperation::Read, AclResourceType::Topic, "t");
    // A user with such a name must not turn into a group.
    run_ok(&source, &["user", "add", "Group:odd"]);
    run_ok(&source, &["user", "may", "Group:odd", "consume", "topic", "t"]);
    run_ok(&target, &["apply", &file(&source, &run_ok(&source, &["export"]))]);
    assert_eq!(state(&target).0, [read("Group:ops"), read("User:Group:odd")]);
}
