//! Instances that answer questions through this node.
//!
//! Owns: who of them has room for another question, and whose answer is whose. Never: other nodes (`ask` asks those), or a protocol's streams.

use std::collections::HashMap;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use highwater_proto::v1;
use parking_lot::Mutex;
use prost::Message;
use tokio::sync::{Notify, OwnedSemaphorePermit, Semaphore, mpsc, oneshot};
use v1::serve_response::Message as Told;

use crate::error::BrokerError;
use crate::sorting::sort_by_key;

/// Largest question and largest answer, with what goes along.
const BYTES_MAX: usize = 1 << 20;
/// What is added to one of that size around it.
const ROUND_IT: usize = 4 << 10;

/// What an instance says to a question, or why that does not count.
type Said = Result<v1::Answer, BrokerError>;

/// The instances whose streams this node has.
#[derive(Debug, Default)]
pub(crate) struct Responders {
    services: Mutex<HashMap<String, Vec<Arc<Responder>>>>,
    /// For each service that somebody waits for: told when an instance has room again, or comes.
    waits: Mutex<HashMap<String, Arc<Notify>>>,
}

/// One instance.
#[derive(Debug)]
struct Responder {
    id: String,
    room: Arc<Semaphore>,
    /// As many as it has room for, and a withdrawal for each.
    told: mpsc::UnboundedSender<ForResponder>,
    questions: AtomicU64,
}

/// What goes to an instance's stream.
#[derive(Debug)]
enum ForResponder {
    Question(v1::Question, Open),
    Withdrawn(u64),
}

/// A question that an instance has got.
#[derive(Debug)]
struct Open {
    answer: oneshot::Sender<Said>,
    _room: Room,
}

/// Room for one question, told to who waits for it when this is dropped.
#[derive(Debug)]
struct Room {
    permit: Option<OwnedSemaphorePermit>,
    freed: Arc<Notify>,
}

impl Drop for Room {
    fn drop(&mut self) {
        // Who is told looks at once: there must be room by then.
        drop(self.permit.take());
        self.freed.notify_one();
    }
}

/// What came of a question that was to be given to any instance here.
#[derive(Debug)]
pub(super) enum Given {
    To(Pending),
    /// All have as many as they take.
    AllBusy,
    Nobody,
}

impl Responders {
    /// Takes in an instance that answers through a stream here, in the place of one of the same id.
    pub(super) fn enter(self: &Arc<Self>, service: &str, id: &str, questions_max: usize) -> Line {
        let (told, inbox) = mpsc::unbounded_channel();
        let room = Arc::new(Semaphore::new(questions_max));
        let questions = AtomicU64::new(1);
        let responder = Arc::new(Responder { id: id.to_owned(), room, told, questions });
        let mut services = self.services.lock();
        let there = services.entry(service.to_owned()).or_default();
        there.retain(|it| it.id != id);
        there.push(Arc::clone(&responder));
        drop(services);
        self.freed(service).notify_waiters();
        Line {
            responders: Arc::clone(self),
            service: service.to_owned(),
            responder,
            inbox,
            open: HashMap::new(),
        }
    }

    /// Told when there may be room with an instance of a service.
    pub(super) fn freed(&self, service: &str) -> Arc<Notify> {
        let mut waits = self.waits.lock();
        if let Some(freed) = waits.get(service) {
            return Arc::clone(freed);
        }
        // Only this list holds those that nobody waits for any more.
        waits.retain(|_, freed| Arc::strong_count(freed) > 1);
        Arc::clone(waits.entry(service.to_owned()).or_default())
    }

    /// Gives a question to the instance here that has the most room.
    pub(super) fn give(&self, question: &v1::AskRequest, left: Duration) -> Given {
        let there = self.services.lock().get(&question.service).cloned().unwrap_or_default();
        if there.is_empty() {
            return Given::Nobody;
        }
        let freed = self.freed(&question.service);
        let mut by_room = there;
        // Room changes meanwhile: a sort that asked for it at each comparison could panic.
        sort_by_key(&mut by_room, |it| std::cmp::Reverse(it.room.available_permits()));
        for responder in by_room {
            let Ok(permit) = Arc::clone(&responder.room).try_acquire_owned() else { continue };
            let room = Room { permit: Some(permit), freed: Arc::clone(&freed) };
            if let Some(pending) = responder.take(question, left, room) {
                return Given::To(pending);
            }
        }
        Given::AllBusy
    }

    /// Gives a question to one instance, once it has room; `None` if it is not here.
    pub(super) async fn give_to(
        &self,
        id: &str,
        question: &v1::AskRequest,
        left: impl Fn() -> Duration,
    ) -> Option<Pending> {
        let responder = {
            let services = self.services.lock();
            services.get(&question.service)?.iter().find(|it| it.id == id).cloned()?
        };
        let freed = self.freed(&question.service);
        // It is closed when the instance goes.
        let permit = Arc::clone(&responder.room).acquire_owned().await.ok()?;
        responder.take(question, left(), Room { permit: Some(permit), freed })
    }

    /// Ids of the instances here.
    pub(super) fn ids(&self, service: &str) -> Vec<String> {
        let services = self.services.lock();
        services.get(service).into_iter().flatten().map(|it| it.id.clone()).collect()
    }

    fn leave(&self, service: &str, gone: &Arc<Responder>) {
        gone.room.close();
        let mut services = self.services.lock();
        let Some(there) = services.get_mut(service) else { return };
        there.retain(|it| !Arc::ptr_eq(it, gone));
        if there.is_empty() {
            services.remove(service);
        }
        drop(services);
        self.freed(service).notify_waiters();
    }
}

impl Responder {
    /// Takes a question, unless its stream has just ended.
    fn take(&self, asked: &v1::AskRequest, left: Duration, room: Room) -> Option<Pending> {
        let id = self.questions.fetch_add(1, Ordering::Relaxed);
        let question = v1::Question {
            id,
            value: asked.value.clone(),
            headers: asked.headers.clone(),
            timeout_ms: millis(left),
        };
        let (answer, said) = oneshot::channel();
        let open = Open { answer, _room: room };
        self.told.send(ForResponder::Question(question, open)).ok()?;
        Some(Pending { instance_id: self.id.clone(), id, said, told: self.told.clone() })
    }
}

/// A question that an instance has got. Dropped before there is an answer, it is withdrawn.
#[derive(Debug)]
pub(super) struct Pending {
    instance_id: String,
    id: u64,
    said: oneshot::Receiver<Said>,
    told: mpsc::UnboundedSender<ForResponder>,
}

impl Pending {
    /// Waits for the answer; `None` if the instance went away.
    pub(super) async fn answer(mut self) -> Option<Result<v1::AskResponse, BrokerError>> {
        let said = (&mut self.said).await.ok()?;
        let instance_id = self.instance_id.clone();
        Some(said.map(|answer| v1::AskResponse { instance_id, answer: Some(answer) }))
    }
}

impl Drop for Pending {
    fn drop(&mut self) {
        if !self.said.is_terminated() {
            // If the stream has ended, there is nobody to tell.
            _ = self.told.send(ForResponder::Withdrawn(self.id));
        }
    }
}

/// The stream's side of an instance: what it is to be told, and what it says. Its end takes the instance out.
#[derive(Debug)]
pub(crate) struct Line {
    responders: Arc<Responders>,
    service: String,
    responder: Arc<Responder>,
    inbox: mpsc::UnboundedReceiver<ForResponder>,
    open: HashMap<u64, Open>,
}

impl Line {
    /// The next word for the instance. Cancel safe.
    pub(crate) async fn next(&mut self) -> Told {
        loop {
            match self.inbox.recv().await {
                Some(ForResponder::Question(question, open)) => {
                    self.open.insert(question.id, open);
                    return Told::Question(question);
                }
                // It may have been answered meanwhile.
                Some(ForResponder::Withdrawn(question_id)) => {
                    if self.open.contains_key(&question_id) {
                        return Told::Withdrawn(v1::Withdrawn { question_id });
                    }
                }
                // This holds a sender itself.
                None => std::future::pending().await,
            }
        }
    }

    /// Takes an answer, whoever still waits for it: the instance has room again.
    pub(crate) fn answered(&mut self, said: v1::ServeAnswer) {
        let Some(Open { answer, .. }) = self.open.remove(&said.question_id) else { return };
        let said = said.answer.unwrap_or_default();
        let size = said.encoded_len();
        let said = match &said.outcome {
            Some(_) => check_size("answer", size).map(|()| said),
            None => Err(BrokerError::Internal("the instance's answer is empty".to_owned())),
        };
        _ = answer.send(said);
    }

    /// Nobody gives it another question.
    pub(crate) fn leave(&self) {
        self.responders.leave(&self.service, &self.responder);
    }

    /// Whether all questions that it was given are answered.
    pub(crate) fn is_done(&self) -> bool {
        self.open.is_empty() && self.inbox.is_empty()
    }
}

impl Drop for Line {
    fn drop(&mut self) {
        self.leave();
    }
}

/// Milliseconds as messages have them.
pub(super) fn millis(time: Duration) -> u32 {
    u32::try_from(time.as_millis()).unwrap_or(u32::MAX)
}

/// Refuses a question or an answer that is too large.
pub(super) fn check_size(what: &'static str, size: usize) -> Result<(), BrokerError> {
    if size <= BYTES_MAX + ROUND_IT {
        return Ok(());
    }
    let (bytes, bytes_max) = (size as u64, BYTES_MAX as u64);
    Err(BrokerError::TooLarge { what, bytes, bytes_max, setting: "fixed" })
}

#[cfg(test)]
mod tests {
    use futures::FutureExt;

    use super::*;

    const LEFT: Duration = Duration::from_secs(5);

    fn question(value: &'static str) -> v1::AskRequest {
        v1::AskRequest { service: "pricing".into(), value: value.into(), ..Default::default() }
    }

    fn reply(question_id: u64, value: &'static str) -> v1::ServeAnswer {
        let reply = v1::Reply { value: value.into(), headers: Vec::new() };
        let outcome = Some(v1::answer::Outcome::Reply(reply));
        v1::ServeAnswer { question_id, answer: Some(v1::Answer { outcome }) }
    }

    fn given(responders: &Responders, value: &'static str) -> Pending {
        match responders.give(&question(value), LEFT) {
            Given::To(pending) => pending,
            other => panic!("{other:?}"),
        }
    }

    fn told(line: &mut Line) -> Option<Told> {
        line.next().now_or_never()
    }

    #[test]
    fn an_instance_gets_no_more_than_it_takes_and_its_answers_make_room() {
        let responders = Arc::new(Responders::default());
        assert!(matches!(responders.give(&question("?"), LEFT), Given::Nobody));
        let mut line = responders.enter("pricing", "a", 1);
        let first = given(&responders, "1");
        assert!(matches!(responders.give(&question("2"), LEFT), Given::AllBusy));
        let freed = responders.freed("pricing");
        let mut waits = Box::pin(freed.notified());
        assert!(waits.as_mut().now_or_never().is_none());
        let Some(Told::Question(asked)) = told(&mut line) else { panic!("no question") };
        assert_eq!((&asked.value[..], asked.timeout_ms), (&b"1"[..], 5_000));
        line.answered(reply(asked.id, "7"));
        let answer = first.answer().now_or_never().unwrap().unwrap().unwrap();
        assert_eq!(answer.instance_id, "a");
        assert_eq!(answer.answer, reply(0, "7").answer);
        assert!(waits.now_or_never().is_some(), "who waits is told");
        assert!(told(&mut line).is_none() && line.is_done());
        assert!(matches!(responders.give(&question("2"), LEFT), Given::To(_)));
    }

    #[test]
    fn a_question_that_nobody_waits_for_is_withdrawn_and_keeps_its_room_until_it_is_answered() {
        let responders = Arc::new(Responders::default());
        let mut line = responders.enter("pricing", "a", 1);
        let first = given(&responders, "1");
        let Some(Told::Question(asked)) = told(&mut line) else { panic!("no question") };
        drop(first);
        let withdrawn = v1::Withdrawn { question_id: asked.id };
        assert_eq!(told(&mut line), Some(Told::Withdrawn(withdrawn)));
        assert!(matches!(responders.give(&question("2"), LEFT), Given::AllBusy));
        line.answered(reply(asked.id, "late"));
        assert!(matches!(responders.give(&question("2"), LEFT), Given::To(_)));
    }

    #[test]
    fn who_asked_an_instance_that_goes_away_hears_of_it() {
        let responders = Arc::new(Responders::default());
        let mut line = responders.enter("pricing", "a", 2);
        let (taken, on_its_way) = (given(&responders, "1"), given(&responders, "2"));
        assert!(told(&mut line).is_some());
        drop(line);
        assert!(taken.answer().now_or_never().unwrap().is_none());
        assert!(on_its_way.answer().now_or_never().unwrap().is_none());
        assert!(matches!(responders.give(&question("3"), LEFT), Given::Nobody));
        assert_eq!(responders.ids("pricing"), [""; 0]);
    }

    #[test]
    fn an_instance_that_comes_back_under_its_id_takes_its_own_place() {
        let responders = Arc::new(Responders::default());
        let old = responders.enter("pricing", "a", 1);
        let mut new = responders.enter("pricing", "a", 1);
        drop(old);
        assert_eq!(responders.ids("pricing"), ["a"]);
        let asked = responders.give_to("a", &question("1"), || LEFT).now_or_never().unwrap();
        assert!(asked.is_some() && told(&mut new).is_some());
        assert!(responders.give_to("b", &question("1"), || LEFT).now_or_never().unwrap().is_none());
    }

    #[test]
    fn an_answer_that_is_too_large_is_an_error_that_says_so() {
        let responders = Arc::new(Responders::default());
        let mut line = responders.enter("pricing", "a", 1);
        let asked = given(&responders, "1");
        let Some(Told::Question(question)) = told(&mut line) else { panic!("no question") };
        let reply = v1::Reply { value: vec![7; 2 << 20].into(), headers: Vec::new() };
        let outcome = Some(v1::answer::Outcome::Reply(reply));
        let answer = Some(v1::Answer { outcome });
        line.answered(v1::ServeAnswer { question_id: question.id, answer });
        let refused = asked.answer().now_or_never().unwrap().unwrap().unwrap_err();
        assert_eq!(refused.reason(), "TOO_LARGE");
    }
}
