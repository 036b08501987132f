//! Reads and writes the frames of a link without copying their payloads, and notices a silent peer.

use std::collections::VecDeque;
use std::future::poll_fn;
use std::io::{self, IoSlice};
use std::pin::{Pin, pin};
use std::task::{Context, Poll, ready};

use bytes::{Buf, Bytes, BytesMut};
use highwater_transport::grpc::{EncodeBuffer, HEADER_BYTES};
use prost::Message;
use tokio::io::{AsyncReadExt, AsyncWrite};

use crate::rpc::peers::keepalive::Keepalive;
use crate::rpc::peers::routes::Wire;

/// The room for further frames in a new buffer. A payload keeps its whole buffer alive.
const READ_AHEAD_BYTES: usize = 16 << 10;
/// A read gets at least this much room.
const READ_BYTES_MIN: usize = 4 << 10;
const PIECES_PER_WRITE_MAX: usize = 32;

pub(super) struct Framed {
    wire: Box<dyn Wire>,
    received: BytesMut,
    encoder: EncodeBuffer,
    unwritten: VecDeque<Bytes>,
    pub(super) keepalive: Keepalive,
}

impl Framed {
    pub(super) fn new(wire: Box<dyn Wire>) -> Self {
        let (received, encoder, unwritten) = Default::default();
        Self { wire, received, encoder, unwritten, keepalive: Keepalive::new() }
    }

    /// Returns the next message, or `None` once the peer has closed the connection.
    pub(super) fn poll_receive<M: Message + Default>(
        &mut self,
        bytes_max: usize,
        context: &mut Context<'_>,
    ) -> Poll<io::Result<Option<M>>> {
        loop {
            let frame_bytes = HEADER_BYTES + self.next_message_bytes(bytes_max)?;
            let missing = frame_bytes.saturating_sub(self.received.len());
            if missing == 0 {
                let mut frame = self.received.split_to(frame_bytes).freeze();
                frame.advance(HEADER_BYTES);
                return Poll::Ready(Ok(Some(M::decode(frame)?)));
            }
            if self.received.capacity() - self.received.len() < missing.max(READ_BYTES_MIN) {
                self.received.reserve(missing + READ_AHEAD_BYTES);
            }
            if ready!(pin!(self.wire.read_buf(&mut self.received)).poll(context))? == 0 {
                return Poll::Ready(Ok(None));
            }
            self.keepalive.record_input();
        }
    }

    /// Returns 0 until the header has arrived.
    fn next_message_bytes(&self, bytes_max: usize) -> io::Result<usize> {
        let Some(&[flags, ref length @ ..]) = self.received.first_chunk::<HEADER_BYTES>() else {
            return Ok(0);
        };
        match (flags, u32::from_be_bytes(*length) as usize) {
            (0, bytes) if bytes <= bytes_max => Ok(bytes),
            (0, bytes) => Err(io::Error::other(format!(
                "a frame of {bytes} bytes is too large: the limit is {bytes_max}"
            ))),
            _ => Err(io::Error::other(format!("a frame has the unknown flags {flags:#x}"))),
        }
    }

    pub(super) async fn receive<M: Message + Default>(
        &mut self,
        bytes_max: usize,
    ) -> io::Result<M> {
        let message = poll_fn(|context| self.poll_receive(bytes_max, context)).await?;
        message.ok_or_else(|| io::Error::other("the peer closed the connection"))
    }

    /// Adds a frame to those that [`Self::poll_flush`] writes.
    pub(super) fn push(&mut self, message: &impl Message) {
        self.encoder.encode(message).expect("batches are split far below the limit of 4 GiB");
    }

    pub(super) fn poll_flush(&mut self, context: &mut Context<'_>) -> Poll<io::Result<()>> {
        self.unwritten.extend(std::iter::from_fn(|| self.encoder.next_piece()));
        while let Some(first) = self.unwritten.front() {
            let wire = Pin::new(&mut self.wire);
            let mut written = if self.unwritten.len() == 1 {
                ready!(wire.poll_write(context, first))?
            } else {
                let pieces = self.unwritten.iter().take(PIECES_PER_WRITE_MAX);
                let slices = Vec::from_iter(pieces.map(|piece| IoSlice::new(piece)));
                ready!(wire.poll_write_vectored(context, &slices))?
            };
            if written == 0 {
                return Poll::Ready(Err(io::ErrorKind::WriteZero.into()));
            }
            while let Some(piece) = self.unwritten.pop_front_if(|piece| piece.len() <= written) {
                written -= piece.len();
            }
            self.unwritten.front_mut().into_iter().for_each(|piece| piece.advance(written));
        }
        Pin::new(&mut self.wire).poll_flush(context)
    }

    pub(super) async fn send(&mut self, message: &impl Message) -> io::Result<()> {
        self.push(message);
        poll_fn(|context| self.poll_flush(context)).await
    }
}
