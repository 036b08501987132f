//! The kinds of background task, and what happens when each one dies.
//!
//! A task dies when its runtime shuts down or it panics. Every caller waiting on it must then get
//! an error, and the next operation must work again, on the runtime from which it is called. This
//! module's tests abort each kind of task and check the behaviour documented here.

/// A kind of task.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Task {
    /// Drives one HTTP/2 connection. Its calls fail as on any broken connection, and the next call
    /// reconnects.
    Connection,
    /// Looks for a route to one node. The calls that wait for it fail, and the next one restarts it.
    RouteSearch,
    /// Refreshes a topic's metadata once. The refresh fails; if that persists, events time out and
    /// consumers report a stall.
    MetadataRefresh,
    /// Sends a producer's batches. Tickets and `flush` fail immediately, reporting whether the
    /// events may have been written. The next `send` starts a new task.
    Producer,
    /// Reads one produce stream. The producer treats the stream as lost and resends its batches.
    ProduceStream,
    /// Drives one subscription. The event stream yields an error, then ends.
    Consumer,
    /// Reads one subscribe stream. The subscription treats the stream as lost and resumes from its
    /// position.
    SubscribeStream,
    /// Runs a group member's session. The event stream yields an error, then ends, and a pending
    /// commit or join fails.
    Member,
    /// Drives one queue consumer. Its stream yields an error, then ends, and pending settlements
    /// fail.
    QueueConsumer,
    /// Reads one `Work` stream. The queue consumer treats the stream as lost, and reports its locks
    /// on a new one.
    WorkStream,
    /// Watches a service's instances. `changed` and `wait_for_any` restart it.
    Instances,
    /// Renews an instance's lease. `is_held` turns false when the lease expires, and `close` fails.
    Registration,
    /// Receives a service's requests. Callers get `RESPONDER_LOST`, and `close` fails. Calling
    /// `answer` again starts a new task.
    Responder,
    /// Handles one request. The caller gets the error `FAILED`.
    RequestHandler,
    /// Reads all topics or queues for a worker. The worker fails with
    /// [`WorkerError::Ended`](crate::worker::WorkerError::Ended).
    WorkerReader,
    /// Handles a worker's events for one key, one event without a key, or one message of a queue.
    /// The worker fails with [`WorkerError::Ended`](crate::worker::WorkerError::Ended), and the
    /// events are redelivered.
    WorkerKeyQueue,
    /// Commits an exactly-once worker's transactions. The worker fails with
    /// [`WorkerError::Ended`](crate::worker::WorkerError::Ended), and the events are redelivered.
    WorkerCommitter,
    /// Aborts a dropped transaction, or resolves its commit. The producer's next `begin` does so
    /// instead, or else the transaction times out.
    TransactionEnd,
}

#[cfg(test)]
mod tests;
