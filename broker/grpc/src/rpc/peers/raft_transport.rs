//! Accepts streams of Raft traffic from other nodes: links, and calls of RaftTransportService.

use std::sync::Arc;

use highwater_transport::grpc;
use highwater_transport::tasks::RepollOnce;
use highwater_wire::internal;
use highwater_wire::internal::exchange_request::Message;
use tokio::sync::watch;
use tonic::{Request, Response, Status, Streaming};

use super::link;
use super::nodes::batch_results;
use super::pieces::Joiner;
use super::sender::{Sender, check_node};
use crate::cluster::peer::PeerEvents;
use crate::cluster::{NodeId, removed_message};
use crate::error::BrokerError;
use crate::net::{Caller, InFlight, Socket, wait_until_set};
use crate::rpc::calls::{Calls, ResponseStream};
use crate::rpc::status;
use crate::service::{Service, with_deferred_inputs};

#[derive(Clone)]
pub(in crate::rpc) struct RaftTransport {
    events: Arc<dyn PeerEvents>,
    service: Arc<Service>,
    /// Limits the publishes that other nodes forward.
    in_flight: Arc<InFlight>,
    /// True once the broker closes its streams.
    closing: watch::Receiver<bool>,
}

impl RaftTransport {
    pub(in crate::rpc) fn new(
        service: Arc<Service>,
        in_flight: Arc<InFlight>,
        closing: watch::Receiver<bool>,
    ) -> Self {
        let events = Arc::new(service.internals_for_node().node.clone());
        Self { events, service, in_flight, closing }
    }

    pub(in crate::rpc) fn register_methods(self, calls: &mut Calls) {
        let service = Arc::new(self);
        calls.stream(grpc::EXCHANGE, &service, Self::exchange);
    }

    /// Serves a connection if it is a link. Otherwise returns it with its input unread.
    pub(in crate::rpc) async fn serve_if_link(
        self,
        caller: Caller,
        mut socket: Socket,
    ) -> Option<Socket> {
        let mut closing = self.closing.clone();
        tokio::select! {
            is_link = socket.begins_with(link::PREFACE) => if !is_link { return Some(socket) },
            () = wait_until_set(&mut closing) => return None,
        }
        let serve = async move {
            let (listener, closing) = (LinkListener(self, caller), wait_until_set(&mut closing));
            // The sender detects the end of the link, and notifies its Raft groups.
            if let Err(error) = link::serve(Box::new(socket), &listener, closing).await {
                tracing::debug!(%error, "a link from another node has failed");
            }
        };
        // A batch that commits a publish of the same link wakes this task.
        RepollOnce::new(with_deferred_inputs(serve)).await;
        None
    }

    /// Returns this node's hello, unless it rejects the peer's.
    fn accept(
        &self,
        certificate_node: Option<NodeId>,
        hello: &internal::PeerHello,
    ) -> Result<internal::PeerHello, Status> {
        check_node(certificate_node, hello.node_id).map_err(Status::permission_denied)?;
        self.events.hello(hello).map_err(|error| status::status(&error, &|_| None))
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
        let own_hello = self.accept(certificate_node, &hello)?;
        let receiver = Receiver {
            inbound,
            from: hello.node_id,
            events: Arc::clone(&self.events),
            closing: self.closing.clone(),
            own_hello: Some(own_hello),
            joiner: Joiner::default(),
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

struct LinkListener(RaftTransport, Caller);

impl link::Listener for LinkListener {
    fn accept(&self, hello: &internal::PeerHello) -> Result<internal::PeerHello, String> {
        let Self(transport, caller) = self;
        transport.accept(caller.node, hello).map_err(|status| status.message().to_owned())
    }

    fn deliver(&self, from: NodeId, batch: internal::PeerBatch) {
        self.0.events.deliver(from, batch);
    }

    fn publish(&self, from: NodeId, bundle: internal::ForwardBatchesRequest) -> link::Call<'_> {
        let RaftTransport { service, in_flight, .. } = &self.0;
        Box::pin(async move {
            // The link may be older than the removal.
            if service.internals_for_node().node.shared_view().removed_nodes.contains(&from) {
                let reject = |_| Err(BrokerError::NotReady { why: removed_message(from) });
                return batch_results(bundle.requests.iter().map(reject).collect());
            }
            batch_results(service.produce().produce_bundle_for_node(in_flight, bundle).await)
        })
    }
}

/// One gRPC stream from another node.
struct Receiver {
    inbound: Streaming<internal::ExchangeRequest>,
    from: NodeId,
    events: Arc<dyn PeerEvents>,
    closing: watch::Receiver<bool>,
    own_hello: Option<internal::PeerHello>,
    joiner: Joiner,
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
                    self.events.deliver(self.from, self.joiner.join(batch));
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
