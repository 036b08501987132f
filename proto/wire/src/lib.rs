//! Highwater's wire formats: the protobuf messages, the record batch codec (Kafka's format, magic 2)
//! and the partitioner.
//!
//! Also contains the input parsers and JSON views that the broker and its clients share. This crate
//! opens no sockets or files, and holds no broker or client state.
//!
//! Other programs depend on `highwater-proto`, which re-exports everything here and adds the gRPC
//! stubs that the broker and the client do not use.

pub mod admin_socket;
#[doc(hidden)]
pub mod balance;
pub mod batch;
pub mod bounded;
pub mod client_id;
#[doc(hidden)]
pub mod cloud_event;
pub mod conditions;
#[doc(hidden)]
pub mod consent;
mod convert;
pub mod coverage;
pub mod dead_letter;
pub mod deletion;
#[doc(hidden)]
pub mod duration;
pub mod epochs;
#[doc(hidden)]
pub mod escape;
#[doc(hidden)]
pub mod event_json;
#[doc(hidden)]
pub mod feature_level;
#[doc(hidden)]
pub mod fingerprint;
#[doc(hidden)]
pub mod group;
pub mod isolation;
pub mod media_type;
mod mirror;
pub mod partitioner;
pub mod pem;
mod permission;
#[doc(hidden)]
pub mod plaintext;
#[doc(hidden)]
pub mod position;
pub mod pubsub;
#[doc(hidden)]
pub mod quantity;
pub mod queue;
pub mod quota_mask;
mod remote;
pub mod responder;
pub mod schedule;
pub mod schema;
#[doc(hidden)]
pub mod shell;
pub mod stall;
#[doc(hidden)]
pub mod timestamp;
#[doc(hidden)]
pub mod topic_patterns;
pub mod transaction;
pub mod typed;
pub mod views;

/// The generated code refers to other packages by relative path, so the modules nest as the
/// packages do.
#[allow(
    missing_docs,
    unreachable_pub,
    clippy::all,
    clippy::allow_attributes_without_reason,
    reason = "generated from the .proto files, which hold the docs"
)]
mod generated {
    pub mod v1 {
        include!("generated/highwater.v1.rs");
    }
    pub mod internal {
        pub mod v1 {
            include!("generated/highwater.internal.v1.rs");
        }
    }
    pub mod pubsub {
        pub mod v1 {
            include!("generated/highwater.pubsub.v1.rs");
        }
    }
}

/// Messages between nodes, package `highwater.internal.v1`.
pub use generated::internal::v1 as internal;
/// Client-facing messages, package `highwater.v1`.
pub use generated::v1;

/// The encoded `FileDescriptorSet` of the client-facing packages, for gRPC reflection.
pub const PUBLIC_DESCRIPTORS: &[u8] = include_bytes!("generated/public_descriptors.bin");

/// The request of a unary method of `highwater.v1`. Each method has a request type of its own.
pub trait Unary: prost::Message + Clone + Default + 'static {
    /// The method's gRPC path.
    const PATH: &'static str;
    /// The method's response.
    type Response: prost::Message + Default + 'static;
}
