//! Authenticates every gRPC call before its method runs. Permissions are checked in the service.

use std::sync::Arc;
use std::time::Duration;

use futures::FutureExt;
use highwater_wire::responder::RESPONDER_HEADER;
use highwater_wire::{client_id, v1};
use http::request::Parts;
use http::{Request, header};

use super::calls::CallHandler;
use super::listener_context::ListenerContext;
use super::methods::{Admission, Method, Methods};
use super::responder::{self, Disclosure};
use crate::access::Principal;
use crate::error::BrokerError;
use crate::net::Connection;

/// How long a quota may delay an [`Admission::Session`] call.
const SESSION_WAIT_MAX: Duration = Duration::from_millis(500);

/// A request extension with a caller that another node has authenticated.
#[derive(Clone)]
pub(super) struct ForwardedCaller(pub(super) Principal);

/// Wraps `handler` so that each call is authenticated and carries its `Principal`.
pub(super) fn with_authentication(
    context: ListenerContext,
    methods: Arc<Methods>,
    handler: CallHandler,
) -> CallHandler {
    Arc::new(move |request| {
        let (context, handler) = (context.clone(), Arc::clone(&handler));
        let method = methods.find(request.uri().path()).copied();
        async move {
            let (mut head, body) = request.into_parts();
            // First, so that another cluster's credentials do not count as a failed login.
            let disclosure = match responder::check_cluster(&context.service, &head.headers) {
                Ok(disclosure) => disclosure,
                Err(error) => return Ok(context.status(&error.into()).into_http()),
            };
            let admitted = admit(&context, method, &head).await;
            let is_open = method.is_some_and(|method| method.admission == Admission::Open);
            let discloses = match disclosure {
                Disclosure::Never => false,
                Disclosure::IfAuthenticated => admitted.is_ok() && !is_open,
                Disclosure::Always => true,
            };
            let responder = discloses.then(|| responder::identity(&context.service)).flatten();
            let mut response = match admitted {
                Ok(caller) => {
                    head.extensions.insert(caller);
                    handler(Request::from_parts(head, body)).await?
                }
                Err(error) => context.status(&error.into()).into_http(),
            };
            if let Some(responder) = responder {
                response.headers_mut().insert(RESPONDER_HEADER, responder);
            }
            Ok(response)
        }
        .boxed()
    })
}

/// Returns the caller, once its quotas allow the call.
async fn admit(
    context: &ListenerContext,
    method: Option<Method>,
    request: &Parts,
) -> Result<Principal, BrokerError> {
    let authorization = request.headers.get(header::AUTHORIZATION).and_then(|it| it.to_str().ok());
    let connection = request.extensions.get::<Connection>();
    let connection = connection
        .ok_or_else(|| BrokerError::Internal("the request has no connection information".into()))?;
    let call = method.map_or("unknown", |method| method.name);
    let authentication = context.service.authentication();
    let caller = match request.extensions.get::<ForwardedCaller>() {
        Some(ForwardedCaller(caller)) => authentication.identify_forwarded(caller.clone(), call)?,
        None => authentication.identify_request(connection, authorization, call).await?,
    };
    let sent_id = request.headers.get(client_id::HEADER).map(|it| client_id::decode(it.as_bytes()));
    let caller = caller.with_client_id(&sent_id.unwrap_or_default());
    // Unknown paths need authentication too, so that anonymous callers cannot probe for methods.
    let admission = method.map(|method| method.admission).unwrap_or_default();
    if admission == Admission::Open {
        return Ok(caller);
    }
    context.service.quotas().take_connection_slot(&caller, &connection.slot)?;
    let wait_max = (admission == Admission::Session).then_some(SESSION_WAIT_MAX);
    context.service.quotas().throttle_request(&caller, wait_max).await?;
    authentication.admit(&caller, connection.is_stranger)?;
    context.service.monitoring().list_connection(&connection.listing, &caller, "gRPC");
    Ok(caller)
}

/// Applies the client ID in a stream's first message, unless the call's metadata had one.
pub(super) fn with_client_info(caller: Principal, info: Option<&v1::ClientInfo>) -> Principal {
    match info {
        Some(info) if caller.client_id().is_empty() => caller.with_client_id(&info.client_id),
        _ => caller,
    }
}
