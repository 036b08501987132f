//! The methods of the services between nodes, shared by client and server.

use std::marker::PhantomData;

use highwater_wire::{internal, v1};

pub(super) const TUNNEL: &str = "/highwater.internal.v1.RelayService/Tunnel";
pub(super) const WORK: &str = "/highwater.internal.v1.QueueNodeService/Work";

/// A unary method, whose type ties a handler to its messages.
pub(super) struct Method<Request, Response> {
    pub(super) path: &'static str,
    signature: PhantomData<fn(Request) -> Response>,
}

macro_rules! define_methods {
    ($($name:ident($request:ty) -> $response:ty = $path:literal $(, $_client:expr)+;)*) => {$(
        pub(super) const fn $name() -> Method<$request, $response> {
            Method { path: concat!("/highwater.internal.v1.", $path), signature: PhantomData }
        }
    )*};
}
highwater_broker_core::with_peer_calls!(define_methods);
