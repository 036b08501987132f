//! The steps that create, change and delete queues, and that configure share groups.

use std::collections::{BTreeMap, BTreeSet};

use highwater_client::inspection::LossPreview;
use highwater_client::queue::{NewQueue, Queue};

use super::{Action, Change, Step};
use crate::deletion::Loss;

impl Step {
    pub(crate) fn create_queue(name: &str, topic: &str, set: BTreeMap<String, String>) -> Self {
        let settings = set.iter().map(|(key, value)| format!(", {key}: {value}"));
        let how = format!("topic {topic}{}", settings.collect::<String>());
        let action = Action::CreateQueue(NewQueue::new(name, topic).settings(set));
        Self::new(Change::Add, format!("queue {name}"), how, action)
    }

    /// Returns the step that changes a queue from `current` to `planned`, or `None` if their
    /// settings have the same values.
    pub(crate) fn alter_queue(current: &Queue, planned: &Queue) -> Option<Self> {
        let (mut set, mut unset, mut how) = (BTreeMap::new(), Vec::new(), Vec::new());
        for (key, value) in &planned.settings {
            let Some(before) = current.settings.get(key).filter(|it| *it != value) else {
                continue;
            };
            let [old, new] = [before, value].map(|it| if it.is_empty() { "none" } else { it });
            how.push(format!("{key}: {old} -> {new}"));
            match planned.overrides.contains_key(key) {
                true => _ = set.insert(key.clone(), value.clone()),
                false => unset.push(key.clone()),
            }
        }
        let name = current.name.clone();
        let (what, action) =
            (format!("queue {name}"), Action::AlterQueue { name, set, unset, waiting: None });
        (!how.is_empty()).then(|| Self::new(Change::Alter, what, how.join(", "), action))
    }

    /// Notes that the step destroys events or messages. `summary` starts with a verb.
    pub(crate) fn add_loss(&mut self, summary: String, records_deleted: Option<u64>) {
        self.how += &format!("; {summary}");
        self.loss = Some(Loss { records_deleted, summary, is_destructive: true });
    }

    /// Returns the step that changes the keys that are set for a share group from `current` to
    /// `planned`, or `None` if they are equal.
    pub(crate) fn configure_share_group(
        change: Change,
        name: &str,
        current: &BTreeMap<String, String>,
        planned: &BTreeMap<String, String>,
    ) -> Option<Self> {
        let (mut set, mut unset, mut how) = (BTreeMap::new(), Vec::new(), Vec::new());
        for key in current.keys().chain(planned.keys()).collect::<BTreeSet<_>>() {
            match planned.get(key) {
                value if value == current.get(key) => continue,
                Some(value) => _ = set.insert(key.clone(), value.clone()),
                None => unset.push(key.clone()),
            }
            let [before, after] =
                [current, planned].map(|it| it.get(key).map_or("the default", String::as_str));
            how.push(format!("{key}: {before} -> {after}"));
        }
        let action = Action::ConfigureShareGroup { name: name.to_owned(), set, unset };
        let what = format!("share group {name}");
        (!how.is_empty()).then(|| Self::new(change, what, how.join(", "), action))
    }

    /// Returns the step that deletes a queue. `unfinished` is `None` if a leader did not respond.
    pub(crate) fn delete_queue(queue: &Queue, preview: LossPreview) -> Self {
        let unfinished = match preview.losses.iter().find(|it| it.kind == "unfinished_messages") {
            Some(loss) => loss.count.filter(|_| !loss.is_lower_bound),
            None => preview.is_complete.then_some(0),
        };
        let count = unfinished.map_or("an unknown number of".to_owned(), |count| count.to_string());
        let how = format!("topic {}, {count} unfinished events", queue.topic);
        let action = Action::DeleteQueue(queue.name.clone());
        let step = Self::new(Change::Remove, format!("queue {}", queue.name), how, action);
        Self { preview: Some(preview), ..step }
    }
}
