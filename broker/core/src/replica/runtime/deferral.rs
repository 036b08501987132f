//! Lets a task submit every request that has already arrived before the worker runs once for all
//! of them. Linux's block layer calls this technique plugging.
//!
//! Without it, the first request of a pipeline, or the first partition of a request, would be
//! appended, replicated and synced on its own.

use std::cell::RefCell;
use std::future::poll_fn;
use std::pin::pin;
use std::sync::Arc;

use super::inbox::Inbox;
use super::input::MaySync;

tokio::task_local! {
    /// The inboxes that this task has added to, and must still process.
    static DEFERRED: RefCell<Vec<(Arc<Inbox>, MaySync)>>;
}

/// Runs `work`, and defers the inputs that it submits until it waits or finishes. Deferred inputs
/// are already queued, so their order is unaffected.
pub async fn with_deferred_inputs<T>(work: impl Future<Output = T>) -> T {
    let mut work = pin!(work);
    let work = poll_fn(|context| {
        let outcome = work.as_mut().poll(context);
        process_deferred_inputs();
        outcome
    });
    DEFERRED.scope(RefCell::default(), work).await
}

/// Processes the inputs that this task has deferred so far. One worker may run and sync on this
/// thread. The others are woken first, so that all of them work in parallel.
pub fn process_deferred_inputs() {
    let pop = || DEFERRED.try_with(|all| all.borrow_mut().pop()).ok().flatten();
    while let Some((inbox, may_sync)) = pop() {
        std::iter::from_fn(pop).for_each(|(other, _)| other.process_on_own_thread());
        inbox.process(may_sync);
    }
}

/// Notes that `inbox` must be processed. Returns false outside [`with_deferred_inputs`].
pub(crate) fn try_defer(inbox: &Arc<Inbox>, may_sync: MaySync) -> bool {
    let defer = |all: &RefCell<Vec<(Arc<Inbox>, MaySync)>>| {
        let mut all = all.borrow_mut();
        match all.iter_mut().find(|(known, _)| Arc::ptr_eq(known, inbox)) {
            Some((_, allowed)) => *allowed = may_sync.min(*allowed),
            None => all.push((Arc::clone(inbox), may_sync)),
        }
    };
    DEFERRED.try_with(defer).is_ok()
}
