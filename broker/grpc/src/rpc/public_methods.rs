//! Registers the unary methods of `highwater.v1`. A handler's request type selects its method.

use std::sync::Arc;
use std::time::Duration;

use highwater_wire::Unary;
use tonic::{Request, Response, Status};

use super::caller_of;
use super::calls::Calls;
use super::listener_context::{ListenerContext, deadline};
use super::methods::Method;
use crate::access::Principal;
use crate::service::{CallError, Service};

/// What most handlers need besides their request.
pub(super) struct Call {
    pub(super) service: Arc<Service>,
    pub(super) caller: Principal,
    pub(super) timeout: Option<Duration>,
}

impl Calls {
    /// Adds a method whose handler only calls the service.
    pub(super) fn simple<R: Unary, F>(
        &mut self,
        context: &ListenerContext,
        handler: impl Fn(Call, R) -> F + Copy + Send + Sync + 'static,
    ) -> &mut Method
    where
        F: Future<Output = Result<R::Response, CallError>> + Send + 'static,
    {
        self.public(context, move |context: ListenerContext, request: Request<R>| async move {
            let (caller, timeout) = (caller_of(&request)?, deadline(request.metadata().as_ref()));
            let call = Call { service: Arc::clone(&context.service), caller, timeout };
            context.respond(handler(call, request.into_inner()).await)
        })
    }

    /// Adds a method whose handler also uses the listener, or the metadata of the call.
    pub(super) fn public<R: Unary, F>(
        &mut self,
        context: &ListenerContext,
        handler: impl Fn(ListenerContext, Request<R>) -> F + Send + Sync + 'static,
    ) -> &mut Method
    where
        F: Future<Output = Result<Response<R::Response>, Status>> + Send + 'static,
    {
        self.unary(R::PATH, context, handler)
    }
}
