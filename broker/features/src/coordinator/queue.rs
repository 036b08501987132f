//! Sends commands to a coordinator.

use tokio::sync::{mpsc, oneshot};

use crate::error::BrokerError;

/// The channel for a command's response. If it is dropped, the command's outcome is unknown.
pub(crate) type ResponseSender<T> = oneshot::Sender<Result<T, BrokerError>>;

/// Sends a command and waits for the response. Fails with `NotCoordinator` if the coordinator stops
/// first.
pub(crate) async fn call<C, T>(
    queue: &mpsc::Sender<C>,
    command: impl FnOnce(ResponseSender<T>) -> C,
) -> Result<T, BrokerError> {
    let (reply_to, response) = oneshot::channel();
    let not_coordinator = || BrokerError::NotCoordinator { leader: None };
    queue.send(command(reply_to)).await.map_err(|_| not_coordinator())?;
    response.await.map_err(|_| not_coordinator())?
}

/// A coordinator's command queue, which does not keep the coordinator running.
#[derive(Debug)]
pub(crate) struct WeakQueue<C>(pub(super) mpsc::WeakSender<C>);

impl<C> Clone for WeakQueue<C> {
    fn clone(&self) -> Self {
        Self(self.0.clone())
    }
}

impl<C> WeakQueue<C> {
    /// Sends a command, unless the coordinator has stopped.
    pub(crate) async fn send(&self, command: C) {
        if let Some(queue) = self.0.upgrade() {
            _ = queue.send(command).await;
        }
    }

    /// Waits until the coordinator has stopped.
    pub(crate) async fn stopped(&self) {
        if let Some(queue) = self.0.upgrade() {
            queue.closed().await;
        }
    }
}
