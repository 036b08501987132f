//! Authenticates every gRPC call before its method runs. Permissions are checked in the service.

use std::sync::Arc;
use std::time::Duration;

use futures::FutureExt;
use http::request::Parts;
use http::{Request, header};

use super::calls::Served;
use super::listener_context::ListenerContext;
use super::methods::{self, Needs};
use crate::access::Principal;
use crate::error::BrokerError;
use crate::net::Connection;

/// The calls that keep a group membership or a lease alive, and how long a quota may delay them.
const SESSION_CALLS: [&str; 2] =
    ["/highwater.v1.GroupService/Join", "/highwater.v1.RegistryService/Renew"];
const SESSION_WAIT_MAX: Duration = Duration::from_millis(500);

/// Wraps `served` so that each call is authenticated and carries its `Principal`.
pub(super) fn guarded(door: ListenerContext, served: Served) -> Served {
    Arc::new(move |request| {
        let (door, served) = (door.clone(), Arc::clone(&served));
        async move {
            let (mut head, body) = request.into_parts();
            let caller = match admit(&door, &head).await {
                Ok(caller) => caller,
                Err(error) => return Ok(door.status(&error.into()).into_http()),
            };
            head.extensions.insert(caller);
            served(Request::from_parts(head, body)).await
        }
        .boxed()
    })
}

async fn admit(door: &ListenerContext, request: &Parts) -> Result<Principal, BrokerError> {
    let shown = request.headers.get(header::AUTHORIZATION).and_then(|it| it.to_str().ok());
    let connection = request.extensions.get::<Connection>();
    let connection = connection
        .ok_or_else(|| BrokerError::Internal("a request without its connection".into()))?;
    let method = methods::find(request.uri.path());
    let call = method.map_or("unknown", |method| method.name);
    let caller = door.identify_on(connection, shown, call).await?;
    let path = request.uri.path();
    // A busy user must not make the node's health checks fail.
    if !path.starts_with("/grpc.health.") {
        let wait_max = SESSION_CALLS.contains(&path).then_some(SESSION_WAIT_MAX);
        door.throttle_request(&caller, wait_max).await?;
    }
    match method.map(|method| method.needs) {
        Some(Needs::Nothing) => {}
        // Unknown methods require authentication too, so anonymous callers cannot probe for them.
        Some(Needs::Proof | Needs::Inside) | None => door.check_proven(&caller)?,
    }
    Ok(caller)
}
