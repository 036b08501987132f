//! Distinguishes a client that closed its connection from one that stopped responding.
//!
//! h2 ends a connection's streams in the same way in both cases, so the socket's reads are
//! observed instead.

use std::io;
use std::pin::Pin;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, OnceLock};
use std::task::{Context, Poll, ready};
use std::time::Duration;

use parking_lot::Mutex;
use tokio::io::{AsyncRead, AsyncWrite, ReadBuf};

use super::peers::Wire;
use crate::env::Clock;

/// The interval between a server's pings. A subscriber's events return
/// long before its connection is closed, so its silence must be noticed early.
pub(super) const PING_INTERVAL: Duration = Duration::from_secs(4);
/// How long a server waits for the acknowledgement before it closes the connection.
pub(super) const PING_TIMEOUT: Duration = Duration::from_secs(16);
/// A client that has sent nothing for this long has ignored a ping.
const SILENT_AFTER: Duration = Duration::from_secs(5);
const CHECK_INTERVAL: Duration = Duration::from_secs(1);

/// The time of a connection's last input: data, its end, or a reset. It is in each request's
/// extensions, and reads no clock until it is started.
#[derive(Clone, Default)]
pub(super) struct SilenceTimer(Arc<OnceLock<Started>>);

struct Started {
    clock: Arc<dyn Clock>,
    last_input_at: Mutex<Duration>,
    is_reported: AtomicBool,
}

impl SilenceTimer {
    pub(super) fn start(&self, clock: &Arc<dyn Clock>) {
        self.0.get_or_init(|| Started {
            clock: Arc::clone(clock),
            last_input_at: Mutex::new(clock.monotonic()),
            is_reported: AtomicBool::new(false),
        });
    }

    /// Whether the client has been silent for too long to have caused what just happened.
    pub(super) fn is_silent(&self) -> bool {
        let is_reported = self.0.get().is_some_and(|it| it.is_reported.load(Ordering::Acquire));
        is_reported || self.silence() > SILENT_AFTER
    }

    /// Completes once the client has sent nothing for `time`, and so has ignored a ping. It counts
    /// intervals, so that a pause of this node is not blamed on the client.
    pub(super) async fn wait_for_silence(&self, time: Duration) {
        debug_assert!(time > PING_INTERVAL, "an idle client is silent between two pings");
        let mut silence = Duration::ZERO;
        while silence < time {
            tokio::time::sleep(CHECK_INTERVAL).await;
            silence = self.silence().min(silence + CHECK_INTERVAL);
        }
    }

    fn silence(&self) -> Duration {
        self.0.get().map_or(Duration::ZERO, |Started { clock, last_input_at, .. }| {
            clock.monotonic().saturating_sub(*last_input_at.lock())
        })
    }

    /// Records that the node which forwards this connection's calls has found its client silent.
    pub(super) fn mark_silent(&self) {
        if let Some(started) = self.0.get() {
            started.is_reported.store(true, Ordering::Release);
        }
    }

    fn reset(&self) {
        if let Some(Started { clock, last_input_at, .. }) = self.0.get() {
            *last_input_at.lock() = clock.monotonic();
        }
    }

    /// A write can be the first to notice that the client has closed the connection. A timeout is
    /// no input, but the result of silence.
    fn reset_on_error<T>(&self, outcome: Poll<io::Result<T>>) -> Poll<io::Result<T>> {
        if matches!(&outcome, Poll::Ready(Err(error)) if error.kind() != io::ErrorKind::TimedOut) {
            self.reset();
        }
        outcome
    }
}

/// A socket that resets a [`SilenceTimer`].
pub(super) struct TimedSocket {
    pub(super) socket: Box<dyn Wire>,
    pub(super) timer: SilenceTimer,
    /// Set by each read.
    pub(super) has_input: Arc<AtomicBool>,
}

impl AsyncRead for TimedSocket {
    fn poll_read(
        self: Pin<&mut Self>,
        context: &mut Context<'_>,
        buffer: &mut ReadBuf<'_>,
    ) -> Poll<io::Result<()>> {
        let Self { socket, timer, has_input } = self.get_mut();
        ready!(timer.reset_on_error(Pin::new(socket).poll_read(context, buffer)))?;
        has_input.store(true, Ordering::Relaxed);
        timer.reset();
        Poll::Ready(Ok(()))
    }
}

impl AsyncWrite for TimedSocket {
    fn poll_write(
        self: Pin<&mut Self>,
        context: &mut Context<'_>,
        bytes: &[u8],
    ) -> Poll<io::Result<usize>> {
        let Self { socket, timer, .. } = self.get_mut();
        timer.reset_on_error(Pin::new(socket).poll_write(context, bytes))
    }

    fn poll_write_vectored(
        self: Pin<&mut Self>,
        context: &mut Context<'_>,
        parts: &[io::IoSlice<'_>],
    ) -> Poll<io::Result<usize>> {
        let Self { socket, timer, .. } = self.get_mut();
        timer.reset_on_error(Pin::new(socket).poll_write_vectored(context, parts))
    }

    fn is_write_vectored(&self) -> bool {
        self.socket.is_write_vectored()
    }

    fn poll_flush(self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<io::Result<()>> {
        let Self { socket, timer, .. } = self.get_mut();
        timer.reset_on_error(Pin::new(socket).poll_flush(context))
    }

    fn poll_shutdown(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.socket).poll_shutdown(context)
    }
}

#[cfg(test)]
mod tests {
    use futures::FutureExt;

    use super::*;
    use crate::env::ManualClock;

    #[tokio::test(start_paused = true)]
    async fn pause_of_the_node_is_not_silence_of_the_client() {
        let (clock, timer) = (Arc::<ManualClock>::default(), SilenceTimer::default());
        timer.start(&(clock.clone() as Arc<dyn Clock>));
        let mut silent = std::pin::pin!(timer.wait_for_silence(Duration::from_secs(10)));
        let mut is_silent_after = async |seconds| {
            *clock.0.lock() += Duration::from_secs(seconds);
            tokio::time::advance(Duration::from_secs(seconds)).await;
            silent.as_mut().now_or_never().is_some()
        };
        for seconds in [0, 60, 1, 1, 1, 1, 1, 1, 1, 1] {
            assert!(!is_silent_after(seconds).await);
        }
        assert!(is_silent_after(1).await);
    }
}
