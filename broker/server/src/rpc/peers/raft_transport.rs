//! RaftTransportService: accepts streams from other nodes, performs the handshake and delivers
//! their messages in order.

use std::sync::Arc;

use highwater_transport::grpc;
use highwater_wire::internal;
use highwater_wire::internal::exchange_request::Message;
use tokio::sync::watch;
use tonic::{Request, Response, Status, Streaming};

use super::sender::{Sender, check_node};
use crate::cluster::NodeId;
use crate::cluster::peer::PeerEvents;
use crate::net::wait_until_set;
use crate::rpc::calls::{Calls, ResponseStream};
use crate::rpc::status;
use crate::service::{Service, with_deferred_inputs};

/// RaftTransportService of the internal listener.
pub(in crate::rpc) struct RaftTransport {
    events: Arc<dyn PeerEvents>,
    /// True once the broker closes its streams.
    closing: watch::Receiver<bool>,
}

impl RaftTransport {
    pub(in crate::rpc) fn new(service: &Service, closing: watch::Receiver<bool>) -> Self {
        Self { events: Arc::new(service.internals_for_node().node.clone()), closing }
    }

    pub(in crate::rpc) fn register_methods(self, calls: &mut Calls) {
        let service = Arc::new(self);
        calls.stream(grpc::EXCHANGE, &service, Self::exchange);
    }

    async fn exchange(
        self: Arc<Self>,
        request: Request<Streaming<internal::ExchangeRequest>>,
    ) -> Result<Response<ResponseStream<internal::ExchangeResponse>>, Status> {
        let certificate_node = Sender::from_request(&request).certificate_node;
        let mut inbound = request.into_inner();
        let hello = match inbound.message().await? {
            Some(internal::ExchangeRequest { message: Some(Message::Hello(hello)) }) => hello,
            _ => return Err(Status::invalid_argument("the first message must be hello")),
        };
        check_node(certificate_node, hello.node_id).map_err(Status::permission_denied)?;
        let own_hello =
            self.events.hello(&hello).map_err(|error| status::status(&error, &|_| None))?;
        let receiver = Receiver {
            inbound,
            from: hello.node_id,
            events: Arc::clone(&self.events),
            closing: self.closing.clone(),
            own_hello: Some(own_hello),
        };
        // Polling the response stream drives the receiver, so it is dropped with the connection and
        // no task leaks.
        let responses = futures::stream::unfold(receiver, |mut receiver| async {
            let response = with_deferred_inputs(receiver.next()).await?;
            Some((response, receiver))
        });
        Ok(Response::new(Box::pin(responses)))
    }
}

/// One stream from another node.
struct Receiver {
    inbound: Streaming<internal::ExchangeRequest>,
    from: NodeId,
    events: Arc<dyn PeerEvents>,
    closing: watch::Receiver<bool>,
    own_hello: Option<internal::PeerHello>,
}

impl Receiver {
    /// Returns the hello response first. The next call delivers messages until the stream ends.
    async fn next(&mut self) -> Option<Result<internal::ExchangeResponse, Status>> {
        if let Some(hello) = self.own_hello.take() {
            return Some(Ok(internal::ExchangeResponse { hello: Some(hello) }));
        }
        let mut closing = std::pin::pin!(wait_until_set(&mut self.closing));
        loop {
            let message = tokio::select! {
                message = self.inbound.message() => message,
                () = &mut closing => return None,
            };
            match message {
                Ok(Some(internal::ExchangeRequest { message: Some(Message::Batch(batch)) })) => {
                    self.events.deliver(self.from, batch);
                }
                Ok(Some(_)) => {
                    return Some(Err(Status::invalid_argument(
                        "only batches may be sent after hello",
                    )));
                }
                // The sender detects the disconnect and notifies its Raft groups.
                Ok(None) | Err(_) => return None,
            }
        }
    }
}
