//! gRPC server reflection, in both of its versions.

use std::sync::{Arc, LazyLock};

use futures::FutureExt;
use tonic::service::Routes;
use tower::ServiceExt;

use super::calls::CallHandler;

/// Serves reflection, and passes all other calls to `others`.
pub(super) fn with_reflection(others: CallHandler) -> CallHandler {
    // Decoding the descriptors is slow, and most listeners never need them.
    let routes = LazyLock::new(routes);
    Arc::new(move |request| match request.uri().path().starts_with("/grpc.reflection.") {
        true => Routes::clone(&routes).oneshot(request).boxed(),
        false => others(request),
    })
}

fn routes() -> Routes {
    let builder = || {
        tonic_reflection::server::Builder::configure()
            .register_encoded_file_descriptor_set(highwater_wire::PUBLIC_DESCRIPTORS)
            .register_encoded_file_descriptor_set(tonic_health::pb::FILE_DESCRIPTOR_SET)
            // Tools such as grpcurl decode the details of an error with these.
            .register_encoded_file_descriptor_set(tonic_types::pb::FILE_DESCRIPTOR_SET)
    };
    let v1 = builder().build_v1().expect("the built-in descriptors are valid");
    let v1alpha = builder().build_v1alpha().expect("the built-in descriptors are valid");
    Routes::new(v1).add_service(v1alpha).prepare()
}
