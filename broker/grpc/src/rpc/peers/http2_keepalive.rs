//! Applies [`Keepalive`] to an HTTP/2 connection between nodes, underneath h2.
//!
//! Pings give an idle connection input. They do not suffice on a slow network, where a ping or its
//! acknowledgement waits behind a large message. An end that receives data and has nothing to send
//! therefore sends a frame that HTTP/2 ignores.

use std::io::{self, IoSlice};
use std::pin::{Pin, pin};
use std::task::{Context, Poll, ready};
use std::time::Duration;

use bytes::{Buf, BytesMut};
use tokio::io::{AsyncRead, AsyncReadExt, AsyncWrite, ReadBuf};

use super::keepalive::{self, Keepalive};
use super::routes::Wire;
use crate::rpc::CONNECTION_WINDOW_BYTES;

/// How long a connection may be idle before the dialing node pings. Older nodes and HTTP/2 proxies
/// send no keepalive frames, but they acknowledge pings.
pub(super) const PING_INTERVAL: Duration = keepalive::INTERVAL.saturating_mul(2);

/// An empty frame of an unassigned type, which every receiver must discard (RFC 9113, section 5.5).
const KEEPALIVE_FRAME: &[u8] = &[0, 0, 0, 0xf0, 0, 0, 0, 0, 0];

/// Returns a connection that fails with `TimedOut` once the peer is silent. It logs that if this node
/// has `dialed` the peer's address.
pub(in crate::rpc) fn with_http2_keepalive(
    wire: Box<dyn Wire>,
    dialed: Option<String>,
) -> Box<dyn Wire> {
    let (read_ahead, unwritten, has_output, is_between_frames) = Default::default();
    let keepalive = Keepalive::new();
    Box::new(KeptAlive {
        wire,
        dialed,
        keepalive,
        read_ahead,
        unwritten,
        has_output,
        is_between_frames,
    })
}

struct KeptAlive {
    wire: Box<dyn Wire>,
    dialed: Option<String>,
    keepalive: Keepalive,
    /// Input that h2 has not read yet.
    read_ahead: BytesMut,
    /// The rest of a keepalive frame, which precedes h2's next bytes.
    unwritten: &'static [u8],
    /// Whether this interval has had a write.
    has_output: bool,
    /// h2 flushes only after a whole frame, and never within a header block.
    is_between_frames: bool,
}

impl KeptAlive {
    /// Handles the intervals that have ended. Returns whether there were any.
    fn end_intervals(&mut self, context: &mut Context<'_>) -> io::Result<bool> {
        let mut has_ended = false;
        while let Poll::Ready(had_input) = self.keepalive.poll_interval(context) {
            let had_input = had_input.inspect_err(|_| {
                self.dialed.take().inspect(|address| keepalive::warn_of_silence(address));
            })?;
            let had_output = std::mem::take(&mut self.has_output);
            if had_input && !had_output && self.is_between_frames && self.unwritten.is_empty() {
                // h2 flushes whenever it runs out of input, which sends the frame.
                (self.unwritten, self.has_output) = (KEEPALIVE_FRAME, true);
            }
            has_ended = true;
        }
        Ok(has_ended)
    }

    /// Performs `operation` after the keepalive frame, and watches the peer while either blocks.
    fn poll_output<T>(
        &mut self,
        context: &mut Context<'_>,
        operation: impl FnOnce(Pin<&mut dyn Wire>, &mut Context<'_>) -> Poll<io::Result<T>>,
    ) -> Poll<io::Result<T>> {
        if self.poll_unwritten(context)?.is_ready()
            && let Poll::Ready(outcome) = operation(Pin::new(&mut *self.wire), context)
        {
            return Poll::Ready(outcome);
        }
        if self.end_intervals(context)? {
            self.read_ahead(context)?;
        }
        Poll::Pending
    }

    fn poll_write_with(
        &mut self,
        context: &mut Context<'_>,
        write: impl FnOnce(Pin<&mut dyn Wire>, &mut Context<'_>) -> Poll<io::Result<usize>>,
    ) -> Poll<io::Result<usize>> {
        let written = ready!(self.poll_output(context, write));
        (self.has_output, self.is_between_frames) = (true, false);
        Poll::Ready(written)
    }

    fn poll_unwritten(&mut self, context: &mut Context<'_>) -> Poll<io::Result<()>> {
        while !self.unwritten.is_empty() {
            match ready!(Pin::new(&mut self.wire).poll_write(context, self.unwritten))? {
                0 => return Poll::Ready(Err(io::ErrorKind::WriteZero.into())),
                written => self.unwritten.advance(written),
            }
        }
        Poll::Ready(Ok(()))
    }

    /// h2 stops reading while it cannot write a ping or an acknowledgement, which would look like
    /// silence.
    fn read_ahead(&mut self, context: &mut Context<'_>) -> io::Result<()> {
        while self.read_ahead.len() < CONNECTION_WINDOW_BYTES as usize
            && let Poll::Ready(1..) =
                pin!(self.wire.read_buf(&mut self.read_ahead)).poll(context)?
        {
            self.keepalive.record_input();
            context.waker().wake_by_ref();
        }
        Ok(())
    }
}

impl AsyncRead for KeptAlive {
    fn poll_read(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
        buffer: &mut ReadBuf<'_>,
    ) -> Poll<io::Result<()>> {
        if !self.read_ahead.is_empty() {
            let count = self.read_ahead.len().min(buffer.remaining());
            buffer.put_slice(&self.read_ahead[..count]);
            self.read_ahead.advance(count);
            return Poll::Ready(Ok(()));
        }
        let read = Pin::new(&mut self.wire).poll_read(context, buffer);
        match read {
            Poll::Ready(_) => self.keepalive.record_input(),
            Poll::Pending => _ = self.end_intervals(context)?,
        }
        read
    }
}

impl AsyncWrite for KeptAlive {
    fn poll_write(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
        bytes: &[u8],
    ) -> Poll<io::Result<usize>> {
        self.poll_write_with(context, |wire, context| wire.poll_write(context, bytes))
    }

    fn poll_write_vectored(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
        parts: &[IoSlice<'_>],
    ) -> Poll<io::Result<usize>> {
        self.poll_write_with(context, |wire, context| wire.poll_write_vectored(context, parts))
    }

    fn is_write_vectored(&self) -> bool {
        self.wire.is_write_vectored()
    }

    fn poll_flush(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<io::Result<()>> {
        self.is_between_frames = true;
        self.poll_output(context, |wire, context| wire.poll_flush(context))
    }

    fn poll_shutdown(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<io::Result<()>> {
        self.is_between_frames = false;
        self.poll_output(context, |wire, context| wire.poll_shutdown(context))
    }
}

#[cfg(test)]
mod tests;
