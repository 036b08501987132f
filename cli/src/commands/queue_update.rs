//! Previews and makes a change of a queue's settings, for `queue alter` and `apply`.
//!
//! A new filter keeps the waiting messages unless `--discard-waiting` is given. If the cluster
//! cannot keep them, the preview fails, so that nothing is changed.

use std::collections::BTreeMap;
use std::collections::BTreeSet;

use highwater_client::inspection::{Change, DEAD_LETTER_KEYS, DESTRUCTIVE_QUEUE_KEYS, LossPreview};
use highwater_client::queue::{Queue, WaitingMessages};
use highwater_client::{Admin, AdminError, escape};

use super::{Session, losses};
use crate::failure::{Exit, Failure};
use crate::output::{self, notice};

const FILTER: &str = "filter";
/// The kind of the finding that counts the messages which a new filter does not match.
const UNMATCHED_KIND: &str = "unmatched_messages";

/// The waiting messages that a new filter does not match. The default is exactly none.
#[derive(Clone, Copy, Debug, Default)]
struct Unmatched {
    count: u64,
    /// Whether there may be more.
    is_partial: bool,
}

impl Unmatched {
    const UNKNOWN: Self = Self { count: 0, is_partial: true };

    fn is_none(self) -> bool {
        self.count == 0 && !self.is_partial
    }

    fn describe(self, queue: &str) -> String {
        let counted = output::count(self.count, "waiting event");
        let messages = match (self.count, self.is_partial) {
            (0, true) => "an unknown number of waiting events".to_owned(),
            (_, true) => format!("at least {counted}"),
            (_, false) => counted,
        };
        format!("{messages} of queue '{}' that the new filter does not match", escape::line(queue))
    }
}

/// A previewed change of a queue's settings.
#[derive(Clone, Debug)]
pub(crate) struct QueueUpdate {
    name: String,
    set: Vec<(String, String)>,
    unset: Vec<String>,
    /// `None` if the change needs no decision.
    waiting: Option<WaitingMessages>,
    unmatched: Unmatched,
    /// The queue after the change, if the preview has needed that.
    planned: Option<Queue>,
    /// What the other settings destroy, if anything.
    other_losses: Option<LossPreview>,
}

fn is_destructive(key: &str) -> bool {
    DESTRUCTIVE_QUEUE_KEYS.contains(&key)
}

/// Returns an update without its filter if that keeps the waiting events.
pub(super) fn destructive_part(
    queue: &str,
    mut set: BTreeMap<String, String>,
    unset: &[String],
    waiting: Option<WaitingMessages>,
) -> Change {
    if waiting == Some(WaitingMessages::Keep) {
        set.remove(FILTER);
    }
    Change::UpdateQueue { queue: queue.to_owned(), set, unset: unset.to_vec() }
}

impl QueueUpdate {
    /// Counts what the change would destroy. It changes and prints nothing.
    pub(crate) async fn preview(
        session: &Session,
        admin: &Admin,
        name: &str,
        set: Vec<(String, String)>,
        unset: Vec<String>,
        discards_waiting: bool,
    ) -> Result<Self, Failure> {
        let keys: BTreeSet<String> =
            set.iter().map(|(key, _)| key).chain(&unset).cloned().collect();
        let unmatched = Unmatched::default();
        let mut update = Self {
            name: name.to_owned(),
            set,
            unset,
            waiting: None,
            unmatched,
            planned: None,
            other_losses: None,
        };
        if !keys.iter().any(|key| is_destructive(key)) {
            return Ok(update);
        }
        let planned = update.plan(session, admin).await?;
        let filter = planned.settings.get(FILTER).map_or("", String::as_str);
        let sets_filter = keys.contains(FILTER) && !filter.is_empty();

        let change = Change::UpdateQueue {
            queue: name.to_owned(),
            set: update.set.iter().cloned().collect(),
            unset: update.unset.clone(),
        };
        match losses::request(admin, &change).await {
            Ok(mut preview) => {
                for found in preview.losses.extract_if(.., |it| it.kind == UNMATCHED_KIND) {
                    let count = found.count.unwrap_or(0);
                    update.unmatched = Unmatched { count, is_partial: found.is_lower_bound };
                }
                update.other_losses = Some(preview).filter(losses::is_destructive);
            }
            Err(failure) => {
                if sets_filter {
                    update.unmatched = Unmatched::UNKNOWN;
                }
                if keys.iter().any(|key| key != FILTER && is_destructive(key)) {
                    update.other_losses = Some(losses::unchecked(&change, &failure));
                }
            }
        }
        if sets_filter {
            update.waiting = Some(match discards_waiting {
                true => WaitingMessages::Discard,
                false => WaitingMessages::Keep,
            });
        }
        Ok(Self { planned: Some(planned), ..update })
    }

    /// Fails if the broker would reject the update. Returns the dead-letter topic that it creates.
    pub(crate) async fn validate(
        &self,
        session: &Session,
        admin: &Admin,
    ) -> Result<Option<String>, Failure> {
        let Some(planned) = &self.planned else {
            return self.plan(session, admin).await.map(|_| None);
        };
        let Some(topic) = planned.dead_letter_topic() else { return Ok(None) };
        if !self.set.iter().any(|(key, _)| DEAD_LETTER_KEYS.contains(&key.as_str())) {
            let current = session.with_timeout("looking up the queue", admin.get_queue(&self.name));
            if current.await?.dead_letter_topic() == Some(topic) {
                return Ok(None);
            }
        }
        let context = format!("this may create the dead-letter topic '{topic}'");
        match session.with_timeout(&context, admin.get_topic(topic)).await {
            Ok(_) => {}
            Err(it) if it.exit_code() == Exit::NotFound as u8 => return Ok(Some(topic.to_owned())),
            Err(failure) => notice(&format!("warning: {}", failure.message())),
        }
        Ok(None)
    }

    async fn plan(&self, session: &Session, admin: &Admin) -> Result<Queue, Failure> {
        let planned = admin.plan_queue_update(&self.name, self.set.clone(), self.unset.clone());
        session.with_timeout(&format!("changing '{}'", self.name), planned).await
    }

    /// What happens to the waiting messages, if the change needs a decision.
    pub(crate) fn waiting(&self) -> Option<WaitingMessages> {
        self.waiting
    }

    /// What the settings other than the filter destroy, if anything.
    pub(crate) fn other_losses(&self) -> Option<&LossPreview> {
        self.other_losses.as_ref()
    }

    /// Describes the messages that are kept although the new filter does not match them.
    pub(crate) fn kept(&self) -> Option<String> {
        let is_kept = !self.unmatched.is_none() && self.discarded().is_none();
        let messages = self.unmatched.describe(&self.name);
        is_kept.then(|| {
            format!("keeps {messages}; 'queue alter --filter ... --discard-waiting' discards them")
        })
    }

    fn discarded(&self) -> Unmatched {
        match self.waiting {
            Some(WaitingMessages::Keep) => Unmatched::default(),
            _ => self.unmatched,
        }
    }

    /// Describes what the change destroys. Each loss starts with a verb.
    pub(crate) fn losses(&self) -> Vec<String> {
        let discarded = Some(self.discarded()).filter(|it| !it.is_none());
        let discarded = discarded.map(|it| format!("discards {}", it.describe(&self.name)));
        let others = self.other_losses().map(|it| escape::line(&it.summary).into_owned());
        discarded.into_iter().chain(others).collect()
    }

    /// Counts the discarded messages and the deleted events, if both numbers are known.
    pub(crate) fn lost_events(&self) -> Option<u64> {
        let deleted = self.other_losses().map_or(Some(0), |preview| preview.events)?;
        let Unmatched { count, is_partial } = self.discarded();
        (!is_partial).then_some(count + deleted)
    }

    /// Prints what the change keeps, and the details of what it destroys. Returns the losses to
    /// confirm.
    pub(crate) fn report(&self) -> Vec<String> {
        if let Some(kept) = self.kept() {
            notice(&format!("note: this {kept}"));
        }
        self.other_losses().into_iter().for_each(losses::warn);
        self.losses()
    }

    /// Reports the change. If it destroys anything, asks for confirmation.
    pub(crate) async fn confirm(&self, session: &Session) -> Result<(), Failure> {
        let to_confirm = self.report();
        match to_confirm.is_empty() {
            true => Ok(()),
            false => {
                let change = destructive_part(
                    &self.name,
                    self.set.iter().cloned().collect(),
                    &self.unset,
                    self.waiting,
                );
                losses::confirm(session, &[change], &to_confirm.join(", and ")).await
            }
        }
    }

    /// Makes the change.
    pub(crate) async fn apply(&self, admin: &Admin) -> Result<Queue, AdminError> {
        let (set, unset) = (self.set.clone(), self.unset.clone());
        match self.waiting {
            Some(waiting) => admin.update_queue_with(&self.name, set, unset, waiting).await,
            None => admin.update_queue(&self.name, set, unset).await,
        }
    }
}
