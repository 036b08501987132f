//! The stream of responses to a request that was sent to every instance of a service.

use std::pin::Pin;
use std::task::{Context, Poll};

use futures::{Stream, StreamExt};
use highwater_wire::v1;
use tonic::Streaming;
use v1::ask_all_response::Message;

use super::{AskError, Payload, Service, into_payload};
use crate::error::Refusal;

/// The responses to [`Service::ask_all`], in order of arrival. The stream ends when every instance
/// has responded or the timeout expires.
#[derive(Debug)]
pub struct Answers<A> {
    service: Service,
    decode: fn(&Service, Payload) -> Result<A, AskError>,
    /// `None` once the stream has ended.
    stream: Option<Streaming<v1::AskAllResponse>>,
    silent_ids: Vec<String>,
}

impl<A> Answers<A> {
    pub(super) fn new(
        service: Service,
        stream: Streaming<v1::AskAllResponse>,
        decode: fn(&Service, Payload) -> Result<A, AskError>,
    ) -> Self {
        Self { service, decode, stream: Some(stream), silent_ids: Vec::new() }
    }

    /// Returns the ids of the instances that did not respond. Empty until the stream has ended.
    pub fn silent(&self) -> &[String] {
        &self.silent_ids
    }
}

impl<A> Stream for Answers<A> {
    type Item = Result<A, AskError>;

    fn poll_next(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<Option<Self::Item>> {
        loop {
            let Some(stream) = &mut self.stream else { return Poll::Ready(None) };
            let message = std::task::ready!(stream.poll_next_unpin(context));
            let refusal = match message {
                Some(Ok(v1::AskAllResponse { message })) => match message {
                    Some(Message::Answer(response)) => {
                        let result = into_payload(response);
                        let result =
                            result.and_then(|payload| (self.decode)(&self.service, payload));
                        return Poll::Ready(Some(result));
                    }
                    Some(Message::End(end)) => {
                        (self.stream, self.silent_ids) = (None, end.silent_ids);
                        return Poll::Ready(None);
                    }
                    // A message type from a later version.
                    None => continue,
                },
                Some(Err(status)) => Refusal::from_status(&status),
                None => {
                    Refusal::connection("the node closed the stream before all responses arrived")
                }
            };
            self.stream = None;
            return Poll::Ready(Some(Err(AskError::Refused(refusal))));
        }
    }
}
