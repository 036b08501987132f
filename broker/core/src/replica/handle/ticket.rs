//! The pending result of an append.

use std::pin::Pin;
use std::task::{Context, Poll};

use tokio::sync::oneshot;

use crate::error::BrokerError;
use crate::replica::core::{Appended, CoreResponse};

/// A future for the result of an append. Dropping it does not cancel the append.
#[derive(Debug)]
pub struct AppendTicket {
    pub(super) response: oneshot::Receiver<Result<CoreResponse, BrokerError>>,
}

impl Future for AppendTicket {
    type Output = Result<Appended, BrokerError>;

    fn poll(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<Self::Output> {
        Pin::new(&mut self.response).poll(context).map(|response| match response {
            Ok(Ok(CoreResponse::Appended(appended))) => Ok(appended),
            Ok(Ok(other)) => {
                Err(BrokerError::Internal(format!("unexpected response to an append: {other:?}")))
            }
            Ok(Err(error)) => Err(error),
            Err(_) => Err(BrokerError::OutcomeUnknown { why: "the replica stopped" }),
        })
    }
}
