//! Nodes mark forwarded admin socket calls with gRPC headers. Tests that other callers gain no
//! permissions by sending those headers.

use std::net::SocketAddr;

use highwater_proto::admin_socket::TARGET_NODE_KEY;
use highwater_proto::v1;
use highwater_proto::v1::access_service_client::AccessServiceClient;
use tonic::{Code, Request};

use crate::access::SecuredBroker;
use crate::harness::Clients;

#[tokio::test]
async fn only_another_node_may_forward_a_call() {
    let secured = SecuredBroker::start().await;
    let broker = &secured.broker.broker;
    let own = broker.node().id();
    let list_users = async |address: SocketAddr, sender: Option<u64>| {
        let mut request = Request::new(v1::ListUsersRequest {});
        request.metadata_mut().insert(TARGET_NODE_KEY, own.into());
        if let Some(sender) = sender {
            request.metadata_mut().insert("highwater-node-id", sender.into());
        }
        let mut service = AccessServiceClient::new(Clients::connect(address).channel());
        service.list_users(request).await.unwrap_err().code()
    };
    assert_eq!(list_users(broker.client_addr(), Some(own + 1)).await, Code::Unauthenticated);
    for sender in [None, Some(own), Some(own + 1)] {
        assert_eq!(list_users(broker.internal_addr(), sender).await, Code::PermissionDenied);
    }
}
