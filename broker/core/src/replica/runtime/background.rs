//! A background thread with interruptible sleeps and a stop signal.

use std::sync::Arc;
use std::thread::JoinHandle;
use std::time::Duration;

use parking_lot::{Condvar, Mutex};

use crate::env;

/// A handle to a background thread, which is started at most once.
#[derive(Debug, Default)]
pub(crate) struct BackgroundThread {
    stopping: StopSignal,
    thread: Mutex<Option<JoinHandle<()>>>,
}

/// The stop signal, as seen by the thread.
#[derive(Clone, Debug, Default)]
pub(crate) struct StopSignal(Arc<(Mutex<bool>, Condvar)>);

impl BackgroundThread {
    /// Starts the thread. `body` must return soon after [`StopSignal::wait`] returns true.
    pub(crate) fn start(
        &self,
        name: &str,
        body: impl FnOnce(StopSignal) + Send + 'static,
    ) -> std::io::Result<()> {
        let stopping = self.stopping.clone();
        *self.thread.lock() = Some(env::spawn_thread(name, move || body(stopping))?);
        Ok(())
    }

    /// Signals the thread to stop and joins it.
    pub(crate) fn stop(&self) {
        let (stopping, condvar) = &*self.stopping.0;
        *stopping.lock() = true;
        condvar.notify_all();
        if let Some(thread) = self.thread.lock().take()
            && thread.join().is_err()
        {
            tracing::error!("a background thread panicked");
        }
    }
}

impl StopSignal {
    /// Sleeps for up to `timeout`. Returns true if the thread should stop.
    pub(crate) fn wait(&self, timeout: Duration) -> bool {
        let (stopping, condvar) = &*self.0;
        let mut stopping = stopping.lock();
        if !*stopping {
            condvar.wait_for(&mut stopping, timeout);
        }
        *stopping
    }
}
