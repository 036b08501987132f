//! Remembers the first failure that may have lost data.

use std::io;
use std::sync::OnceLock;

#[derive(Debug, Default)]
pub(super) struct Failure {
    cause: OnceLock<String>,
}

impl Failure {
    /// Passes a sync's result through, and records the first failure.
    pub(super) fn record<T>(&self, outcome: io::Result<T>) -> io::Result<T> {
        outcome.inspect_err(|error| {
            // A file that was removed in the meantime needs no sync.
            if error.kind() != io::ErrorKind::NotFound {
                self.cause.get_or_init(|| format!("another sync has failed: {error}"));
            }
        })
    }

    /// Passes the result of a deferred write through. Its bytes may have been acknowledged, so a
    /// failure is as final as that of a sync, and must not look like a full disk to the caller.
    pub(super) fn record_write(&self, outcome: io::Result<()>) -> io::Result<()> {
        outcome.or_else(|error| {
            self.cause.get_or_init(|| format!("a buffered write has failed: {error}"));
            self.check()
        })
    }

    /// Returns an error after any failure.
    pub(super) fn check(&self) -> io::Result<()> {
        match self.cause.get() {
            // Include the cause: the process may exit before the thread that failed logs it.
            Some(cause) => Err(io::Error::other(format!("{cause}; later writes may be lost"))),
            None => Ok(()),
        }
    }
}
