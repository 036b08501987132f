//! Applies random files to one broker, so that each meets the state that earlier ones have left.
//!
//! The oracle is the difference between two exports, which do not use the planner.

use std::collections::{BTreeMap, BTreeSet};

use rand::rngs::SmallRng;
use rand::seq::IndexedRandom;
use rand::{RngExt, SeedableRng};
use serde_json::{Map, Value, json};

use super::write;
use crate::cluster::Cluster;
use crate::{stderr, stdout};

const ROUNDS: u64 = 40;
const TOPICS: [&str; 2] = ["t0", "t1"];
/// Files that must be rejected. Most fail only at a late step, or because of an earlier one.
const MISTAKES: [&str; 6] = [
    "topics: {bad: {config: {retention.ms:1d}}}",
    "topics: {bad: }\nqueues: {bad: {topic: bad, config: {ordr: }}}",
    "topics: {bad: {config: {cleanup.policy: compact}}}\nschedules: {bad: {topic: bad, every: 1h}}",
    "users: {bad: {password-file: missing}}",
    "users: {'b d': }",
    "auth: on",
];

/// The value of each field of each resource. Resources are named as in a plan.
type State = BTreeMap<String, BTreeMap<String, String>>;

/// Returns a map with some of these keys, each with one of its values.
fn some_of(rng: &mut SmallRng, choices: &Value) -> Value {
    let mut chosen = Map::new();
    for (key, values) in choices.as_object().unwrap() {
        if rng.random_bool(0.6) {
            chosen.insert(key.clone(), values.as_array().unwrap().choose(rng).unwrap().clone());
        }
    }
    chosen.into()
}

fn random_file(rng: &mut SmallRng) -> Value {
    let mut file = json!({"prune": {
        "topics": ["*"], "queues": ["*"], "schedules": ["*"], "share-groups": ["*"],
        "subjects": ["*"], "users": ["*"], "acls": ["*"],
    }});
    let topic_settings = json!({
        "retention.ms": ["1d", "30d", "60d", null], "segment.ms": ["1h", null],
        "cleanup.policy": ["compact,delete", null, null, null],
    });
    let limits =
        json!({"publish_bytes_per_s": [1_000_000, 1_000_001, null], "requests_per_s": [900, null]});
    for (index, topic) in TOPICS.into_iter().enumerate() {
        if rng.random_bool(0.2) {
            continue;
        }
        file["topics"][topic] = some_of(rng, &json!({"partitions": [1, 2, 2, 2]}));
        file["topics"][topic]["config"] = some_of(rng, &topic_settings);
        if rng.random_bool(0.7) {
            let settings = json!({
                "lock": ["1m", null], "retention": ["hold", null], "on_failure": ["drop", null],
                "filter": ["type=a", "type=b", null],
            });
            let config = some_of(rng, &settings);
            file["queues"][format!("q{index}")] = json!({"topic": topic, "config": config});
        }
        if rng.random_bool(0.3) {
            let config = some_of(rng, &json!({"retention.ms": ["2d", null]}));
            file["topics"][format!("q{index}.dead-letter")] = json!({"config": config});
        }
        if rng.random_bool(0.5) {
            let mut config = some_of(rng, &json!({"max_deliveries": [2, 3, null]}));
            config["on_failure"] = "keep".into();
            file["queues"][format!("g:{topic}")] = json!({"topic": topic, "config": config});
        }
        if rng.random_bool(0.7) {
            let fields = json!({
                "key": ["k1", "k2"], "value": ["v1", "v2"], "catch-up": ["5m"], "partition": [0],
                "headers": [{"h": "h1"}, {"h": "h2"}],
            });
            let mut schedule = some_of(rng, &fields);
            schedule["topic"] = topic.into();
            schedule["every"] = (*["100d", "200d"].choose(rng).unwrap()).into();
            file["schedules"][format!("s{index}")] = schedule;
        }
    }
    if rng.random_bool(0.6) {
        let config = some_of(rng, &json!({"share.delivery.count.limit": [3, 4, null]}));
        file["share-groups"]["g"] = json!({"config": config});
    }
    if rng.random_bool(0.5) {
        let versions = [json!({"type": "AVRO", "schema": {"type": "int"}})];
        file["subjects"]["n"] = some_of(rng, &json!({"compatibility": ["FULL", "NONE", null]}));
        file["subjects"]["n"]["versions"] = json!(versions);
    }
    for user in ["ada", "bob"] {
        if rng.random_bool(0.7) {
            let may = [json!([]), json!(["publish topic t0"]), json!(["consume group g"])];
            file["users"][user] = json!({
                "may": may.choose(rng), "quota": some_of(rng, &limits),
                "client-quotas": {"app": some_of(rng, &limits)},
            });
        }
    }
    if rng.random_bool(0.4) {
        file["client-quotas"]["etl"] = some_of(rng, &limits);
        file["acls"] = json!([
            {"principal": "*", "permission": "deny", "operation": "read", "resource": "topic", "name": "hr"},
        ]);
    }
    file
}

fn exported_state(cluster: &Cluster) -> State {
    let export: Value = serde_saphyr::from_str(&cluster.run_ok(&["export"])).unwrap();
    let mut state = State::new();
    for (section, entries) in export.as_object().unwrap() {
        if section == "acls" {
            for rule in entries.as_array().unwrap() {
                let user = rule["principal"].as_str().unwrap().replace("User:", "user ");
                let text = ["permission", "operation"].map(|key| rule[key].as_str().unwrap());
                state.entry(user).or_default().insert(text.join(" "), rule.to_string());
            }
            continue;
        }
        let kind = section.trim_end_matches("-quotas").trim_end_matches('s').replace('-', " ");
        for (name, entry) in entries.as_object().unwrap() {
            flatten(&mut state, &format!("{kind} {name}"), entry);
        }
    }
    state
}

/// Adds an entry's fields, each under the words by which a plan must mention it.
fn flatten(state: &mut State, what: &str, entry: &Value) {
    state.entry(what.to_owned()).or_default();
    for (key, value) in entry.as_object().unwrap() {
        let words = match key.as_str() {
            "config" | "quota" => {
                flatten(state, what, value);
                continue;
            }
            "client-quotas" => {
                for (id, limits) in value.as_object().unwrap() {
                    flatten(state, &format!("client {id} of {what}"), limits);
                }
                continue;
            }
            "may" => value.as_array().unwrap().iter().map(|it| it.as_str().unwrap()).collect(),
            "partitions" => vec!["partition"],
            "replication-factor" => vec!["replica"],
            "versions" => vec!["version"],
            "publish_bytes_per_s" => vec!["publish rate"],
            "requests_per_s" => vec!["request rate"],
            // Every schedule has this default.
            "catch-up" if value == "1m" => vec![],
            key => vec![key],
        };
        let value = if key == "may" { String::new() } else { value.to_string() };
        let fields = state.get_mut(what).unwrap();
        fields.extend(words.into_iter().map(|word| (word.to_owned(), value.clone())));
    }
}

/// Asserts that the plan names exactly the resources that have changed, and each changed field.
fn assert_planned(steps: &[Value], before: &State, after: &State, context: &str) {
    let mut planned: BTreeMap<&str, String> = BTreeMap::new();
    let effects = steps.iter().filter_map(|step| step["side_effects"].as_array()).flatten();
    for change in steps.iter().chain(effects) {
        let text = planned.entry(change["what"].as_str().unwrap()).or_default();
        *text += &format!("{} {}\n", change["change"], change["how"].as_str().unwrap());
    }
    let no_fields = BTreeMap::new();
    for what in before.keys().chain(after.keys()).collect::<BTreeSet<_>>() {
        let text = planned.remove(what.as_str());
        let (old, new) = (before.get(what), after.get(what));
        if old == new {
            // A step may undo a side effect.
            assert!(
                text.is_none_or(|it| it.contains("as declared")),
                "{what} is unchanged: {context}"
            );
            continue;
        }
        // The export lists a user that has nothing but the quotas of its clients.
        let is_placeholder = old.or(new).is_some_and(BTreeMap::is_empty)
            && steps.iter().any(|step| step["what"] == format!("client app of {what}"));
        let text = text.or(is_placeholder.then(String::new));
        let text = text.unwrap_or_else(|| panic!("{what} has changed without a step: {context}"));
        let Some(new) = new else { continue };
        let old = old.unwrap_or(&no_fields);
        for field in old.keys().chain(new.keys()).filter(|key| old.get(*key) != new.get(*key)) {
            assert!(text.contains(field), "the plan hides {field} of {what}: {context}");
        }
    }
    assert!(planned.is_empty(), "{planned:?} never existed: {context}");
}

#[test]
fn applying_makes_exactly_the_planned_changes_or_none() {
    let cluster = Cluster::start_with(|config| config.schedules.partitions = 1);
    let seed = std::env::var("HIGHWATER_APPLY_SEED").map_or(0, |text| text.parse().unwrap());
    let mut rng = SmallRng::seed_from_u64(seed);
    let (mut before, mut accepted) = (exported_state(&cluster), 0);
    for round in 0..ROUNDS {
        let file = random_file(&mut rng).to_string();
        let mistake = MISTAKES.choose(&mut rng).filter(|_| round % 5 == 4);
        write(&cluster, "mistake.yaml", mistake.unwrap_or(&"{}"));
        let directory = write(&cluster, "random.json", &file);
        let mut command = vec!["apply", &directory, "--yes", "-o", "json"];
        let prunes = rng.random_bool(0.5);
        command.extend(prunes.then_some("--prune"));
        let plan = || cluster.cli(&[&command[..], &["--plan"]].concat());

        let (planned, applied) = (plan(), cluster.cli(&command));
        let after = exported_state(&cluster);
        let context = format!(
            "seed {seed}, round {round}, {command:?}\n{file}\n{mistake:?}\n{}{}",
            stdout(&planned),
            stderr(&applied)
        );
        if !matches!(planned.status.code(), Some(0 | 6)) {
            assert_eq!(applied.status.code(), planned.status.code(), "{context}");
            assert_eq!(after, before, "{context}");
            continue;
        }
        assert!(applied.status.success() && mistake.is_none(), "{context}");
        let mut steps: Vec<Value> = serde_json::from_str(&stdout(&planned)).unwrap();
        steps.retain(|step| prunes || step["change"] != "remove");
        let executed: Vec<Value> = serde_json::from_str(&stdout(&applied)).unwrap();
        assert_eq!(executed, steps, "{context}");
        assert_planned(&steps, &before, &after, &context);
        let again = plan();
        assert_eq!(again.status.code(), Some(0), "{}{}{context}", stdout(&again), stderr(&again));
        (before, accepted) = (after, accepted + 1);
    }
    assert!(accepted >= ROUNDS / 4, "only {accepted} files were valid");
}
