//! Both ends of the Work streams between a named subscription's node and the leaders of its queue.
//!
//! They have their own connections, so that their number and size cannot delay other calls between
//! nodes. A subscription always reads its streams, and pulls only what it has room for, so a
//! stalled subscriber uses none of a connection's flow-control window.

use std::sync::{Arc, Weak};
use std::time::Duration;

use futures::stream::{self, BoxStream};
use futures::{FutureExt, StreamExt, TryFutureExt};
use highwater_transport::grpc;
use highwater_wire::internal::{LinkRequest, link_request};
use highwater_wire::v1;
use http::HeaderMap;
use parking_lot::Mutex;
use tokio::sync::{mpsc, oneshot, watch};
use tokio_stream::wrappers::{ReceiverStream, UnboundedReceiverStream};
use tonic::body::Body;
use tonic::metadata::MetadataMap;
use tonic::transport::Channel;
use tonic::{Request, Response, Status, Streaming};
use tower::ServiceExt;

use super::dial::Dialer;
use super::failures::peer_error;
use super::node_methods;
use super::sender::{self, Sender};
use crate::budget::Reservation;
use crate::cluster::{Node, NodeId};
use crate::config::DEFAULT_LISTENER;
use crate::net::wait_until_set;
use crate::rpc::calls::{Calls, ResponseStream};
use crate::rpc::listener_context::ListenerContext;
use crate::rpc::work::{Client, Outbound};
use crate::rpc::{INTERNAL_MESSAGE_BYTES_MAX, Servers, response_memory};
use crate::service::error::from_peer;
use crate::service::{LinkResponses, WorkLinks};

/// Further links to a node use another connection. Every node accepts twice as many streams on one,
/// because a link that has been dropped takes a moment to close.
pub(in crate::rpc) const LINKS_PER_CONNECTION_MAX: u32 = 256;
/// A link breaks if it has had no request for this long, and its node is down. A subscription that
/// holds messages renews their locks several times within it.
const SENDER_SILENCE_MAX: Duration = Duration::from_secs(2);

/// [`WorkLinks`] over gRPC, or in memory to this node itself.
pub(in crate::rpc) struct GrpcWorkLinks {
    context: ListenerContext,
    dialer: Dialer,
    closing: watch::Receiver<bool>,
    connections: Mutex<Vec<Weak<Connection>>>,
}

/// A connection to another node. Each of its links holds one reference, and the last one closes it.
struct Connection {
    node: NodeId,
    address: String,
    channel: Channel,
}

impl WorkLinks for GrpcWorkLinks {
    fn open(
        self: Arc<Self>,
        node: NodeId,
        open: v1::WorkOpen,
        requests: mpsc::UnboundedReceiver<LinkRequest>,
    ) -> LinkResponses {
        let open = LinkRequest { message: Some(link_request::Message::Open(open)), subscriber: 0 };
        let requests = UnboundedReceiverStream::new(requests);
        let responses = if node == self.node().id() {
            self.start_session(stream::iter([open]).chain(requests).map(Ok).boxed())
        } else {
            self.call(node, open, requests).try_flatten_stream().boxed()
        };
        let to_error = move |status| from_peer(peer_error(&format!("node {node}"), &status));
        responses.map(move |response| response.map_err(to_error)).boxed()
    }
}

impl GrpcWorkLinks {
    pub(in crate::rpc) fn new(servers: &Servers) -> Arc<Self> {
        Arc::new(Self {
            context: ListenerContext::new(Arc::clone(&servers.service), DEFAULT_LISTENER),
            dialer: servers.dialer.clone(),
            closing: servers.closing.clone(),
            connections: Mutex::default(),
        })
    }

    pub(in crate::rpc) fn register_methods(self: Arc<Self>, calls: &mut Calls) {
        calls.stream(node_methods::WORK, &self, Self::accept);
    }

    fn node(&self) -> &Node {
        &self.context.service.internals_for_node().node
    }

    /// Opens a link to another node.
    async fn call(
        self: Arc<Self>,
        node: NodeId,
        open: LinkRequest,
        requests: UnboundedReceiverStream<LinkRequest>,
    ) -> Result<BoxStream<'static, Outbound>, Status> {
        let connection = self.connection(node)?;
        let mut metadata = MetadataMap::new();
        sender::insert_identity(
            &mut metadata,
            &self.node().shared_view().cluster_id,
            self.node().id(),
        );
        let (responses, later_requests) =
            connection.open(node_methods::WORK, metadata.into_headers(), open).await?;
        // If the stream has already failed, its responses report that.
        _ = later_requests.send(requests);
        let responses = responses.map(move |response| {
            let _in_use = &connection;
            response.map(|response| (response, Reservation::default()))
        });
        Ok(responses.boxed())
    }

    /// Returns a connection to `node` that has room for another link.
    fn connection(&self, node: NodeId) -> Result<Arc<Connection>, Status> {
        let address = self.node().internal_address_of(node);
        let address = address.map_err(|error| self.context.status(&error.into()))?;
        let mut connections = self.connections.lock();
        connections.retain(|connection| connection.strong_count() > 0);
        let found = connections
            .iter()
            .filter(|connection| connection.strong_count() < LINKS_PER_CONNECTION_MAX as usize)
            .filter_map(Weak::upgrade)
            .find(|connection| connection.node == node && connection.address == address);
        if let Some(connection) = found {
            return Ok(connection);
        }
        let channel = self.dialer.channel(&address, Box::new(move |_| vec![node]));
        let channel = channel.map_err(|error| Status::unavailable(error.to_string()))?;
        let connection = Arc::new(Connection { node, address, channel });
        connections.push(Arc::downgrade(&connection));
        Ok(connection)
    }

    /// Serves a link from another node.
    async fn accept(
        self: Arc<Self>,
        request: Request<Streaming<LinkRequest>>,
    ) -> Result<Response<ResponseStream<v1::WorkResponse>>, Status> {
        let sender = Sender::from_request(&request);
        sender.check_member(&self.node().shared_view())?;
        let sender =
            sender.node.ok_or_else(|| Status::invalid_argument("the sender is missing"))?;
        let requests = while_alive(self.node().clone(), sender, request.into_inner());
        Ok(response_memory::stream(self.start_session(requests)))
    }

    /// Starts the task of a link's session. It does not end when the node begins to stop, because
    /// the subscription would have to renew its locks elsewhere before their leaders have moved.
    fn start_session(
        &self,
        mut requests: BoxStream<'static, Result<LinkRequest, Status>>,
    ) -> BoxStream<'static, Outbound> {
        let (client, responses) = Client::new(self.context.clone());
        let mut closing = self.closing.clone();
        self.context.service.tasks.spawn(async move {
            let work = async {
                let Some(open) = client.read_open(&mut requests).await? else { return Ok(()) };
                let queues = Arc::clone(client.context.service.queues());
                let session = queues.open_work_session_for_node(&open).await;
                let mut session = session.map_err(|error| client.status(error))?;
                client.relay(&mut session, &mut requests).await
            };
            let outcome: Result<(), Status> = tokio::select! {
                outcome = work => outcome,
                () = client.outbound.closed() => Ok(()),
                () = wait_until_set(&mut closing) => Ok(()),
            };
            if let Err(status) = outcome {
                // This fails only if the link is gone.
                _ = client.outbound.send(Err(status)).await;
            }
        });
        ReceiverStream::new(responses).boxed()
    }
}

/// Takes the requests that follow `open`, once a stream has been accepted.
type LaterRequests = oneshot::Sender<UnboundedReceiverStream<LinkRequest>>;

impl Connection {
    async fn open(
        &self,
        path: &'static str,
        headers: HeaderMap,
        open: LinkRequest,
    ) -> Result<(Streaming<v1::WorkResponse>, LaterRequests), Status> {
        let channel = self.channel.clone().map_request(move |mut request: http::Request<Body>| {
            request.headers_mut().extend(headers.clone());
            request
        });
        let (later_requests, later): (LaterRequests, _) = oneshot::channel();
        let later = later.map(|requests| stream::iter(requests).flatten()).flatten_stream();
        let requests = stream::iter([open]).chain(later).boxed();
        let opened = grpc::open(channel, path, requests, INTERNAL_MESSAGE_BYTES_MAX).boxed();
        Ok((opened.await?, later_requests))
    }
}

/// Ends `requests` with an error once their sender is down. A frozen node leaves its connections
/// open, and keepalives would take much longer to notice.
fn while_alive(
    node: Node,
    sender: NodeId,
    requests: Streaming<LinkRequest>,
) -> BoxStream<'static, Result<LinkRequest, Status>> {
    let next = move |(node, mut requests): (Node, Streaming<LinkRequest>)| async move {
        let request = loop {
            match tokio::time::timeout(SENDER_SILENCE_MAX, requests.next()).await {
                Ok(request) => break request?,
                Err(_) if node.was_alive_within(sender, SENDER_SILENCE_MAX) => {}
                Err(_) => {
                    break Err(Status::unavailable(format!("node {sender} seems to be down")));
                }
            }
        };
        Some((request, (node, requests)))
    };
    stream::unfold((node, requests), next).boxed()
}
