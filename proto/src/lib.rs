//! Highwater's wire formats: the protobuf messages and services, the record batch codec (Kafka's
//! format, magic 2) and the partitioner.
//!
//! Also contains the input parsers and JSON views that the broker and its clients share. This crate
//! opens no sockets or files, and holds no broker or client state.

// Only the gRPC stubs are compiled here, so that the broker and the client can build without them.

#[cfg(feature = "transport")]
pub use highwater_transport::{grpc, tasks};
pub use highwater_wire::*;

#[allow(
    missing_docs,
    unreachable_pub,
    clippy::all,
    clippy::allow_attributes_without_reason,
    reason = "generated from the .proto files, which hold the docs"
)]
mod generated {
    pub mod v1 {
        pub use highwater_wire::v1::*;
        include!("generated/highwater.v1.rs");
    }
    pub mod internal {
        pub use highwater_wire::internal::*;
        include!("generated/highwater.internal.v1.rs");
    }
    pub mod pubsub {
        pub use highwater_wire::pubsub::v1::*;
        include!("generated/highwater.pubsub.v1.rs");
    }
}

/// Messages and clients between nodes, package `highwater.internal.v1`.
pub use generated::internal;
/// Client-facing messages and services, package `highwater.v1`.
pub use generated::v1;

/// The publish/subscribe API, which any node serves completely.
///
/// Its types are `#[non_exhaustive]`: start from a constructor or from `Default`, and assign fields.
pub mod pubsub {
    /// Messages and the service of package `highwater.pubsub.v1`.
    pub use crate::generated::pubsub as v1;
}
