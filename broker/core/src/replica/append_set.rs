//! Appends batches to many partitions with one submission to each worker, and one mailbox for all
//! their results.

use std::sync::Arc;
use std::task::{Context, Poll, ready};

use bytes::Bytes;
use highwater_wire::batch::BatchHeader;
use highwater_wire::v1::Acks;

use super::core::{Appended, Conditions, CoreResponse, Expectations, MirrorAppend, ProposalBody};
use super::handle::{PartitionHandle, unexpected};
use super::runtime::inbox::Inbox;
use super::runtime::input::{Input, MaySync};
use super::runtime::responder::Mailbox;
use crate::error::BrokerError;

/// A validated batch, and the terms on which it is appended.
#[derive(Debug)]
pub struct Append {
    /// The encoded batch.
    pub batch: Bytes,
    /// Its header.
    pub header: BatchHeader,
    /// The durability to wait for. Must not be `Unspecified`.
    pub acks: Acks,
    /// What the replica checks with the append.
    pub conditions: Conditions,
    /// Makes the append conditional on the log's state, and implies `quorum-fsync`.
    pub expected: Option<Box<Expectations>>,
}

/// Appends that have not been submitted yet. Each partition receives its batches in push order.
#[derive(Debug, Default)]
pub struct AppendSet {
    by_worker: Vec<(Arc<Inbox>, Vec<Input>)>,
    results: AppendResults,
}

impl AppendSet {
    /// Adds an append, whose result will carry `tag`. The caller must bound the bytes in flight.
    pub fn push(&mut self, tag: usize, partition: &PartitionHandle, append: Append) {
        let Append { batch, header, acks, conditions, expected } = append;
        let body = match expected {
            None => ProposalBody::Batch { batch, header, acks, conditions },
            Some(expected) => ProposalBody::Conditional { batch, header, conditions, expected },
        };
        self.push_body(tag, partition, body);
    }

    /// Like [`Self::push`], for a mirror's write.
    pub fn push_mirrored(&mut self, tag: usize, partition: &PartitionHandle, append: MirrorAppend) {
        self.push_body(tag, partition, ProposalBody::MirrorAppend(Box::new(append)));
    }

    #[inline]
    fn push_body(&mut self, tag: usize, partition: &PartitionHandle, body: ProposalBody) {
        let response = self.results.mailbox.responder(tag);
        self.results.outstanding += 1;
        if let Err(error) = partition.check_is_leader() {
            return response.send(Err(error));
        }
        let input = Input::Propose { group: partition.group(), body, response };
        match self.by_worker.iter_mut().find(|(inbox, _)| Arc::ptr_eq(inbox, &partition.inbox)) {
            Some((_, inputs)) => inputs.push(input),
            None => self.by_worker.push((Arc::clone(&partition.inbox), vec![input])),
        }
    }

    /// Queues the appends. `may_sync` specifies whether the calling thread may fsync inline.
    pub fn submit(self, may_sync: MaySync) -> AppendResults {
        for (inbox, inputs) in self.by_worker {
            inbox.submit_all(inputs, may_sync);
        }
        self.results
    }
}

/// The pending results of an [`AppendSet`]. Dropping them does not cancel the appends.
#[derive(Debug, Default)]
pub struct AppendResults {
    mailbox: Arc<Mailbox>,
    outstanding: usize,
}

impl AppendResults {
    /// Passes the available results and their tags to `receive`, once there are `wanted` of them
    /// or no further result is outstanding.
    pub fn poll_results(
        &mut self,
        context: &Context<'_>,
        wanted: usize,
        mut receive: impl FnMut(usize, Result<Appended, BrokerError>),
    ) -> Poll<()> {
        let responses = ready!(self.mailbox.poll_take(context, wanted.min(self.outstanding)));
        self.outstanding -= responses.len();
        for (tag, response) in responses {
            match response {
                Ok(CoreResponse::Appended(appended)) => receive(tag, Ok(appended)),
                other => receive(tag, Err(unexpected(Ok(other)))),
            }
        }
        Poll::Ready(())
    }
}
