//! Authenticates every gRPC call before its method runs. Permissions are checked in the service.

use std::sync::Arc;

use futures::FutureExt;
use http::request::Parts;
use http::{Request, header};

use super::calls::Served;
use super::listener_context::ListenerContext;
use super::methods::{self, Needs};
use crate::access::Principal;
use crate::error::BrokerError;
use crate::net::Connection;
use crate::service::Charge;

/// Lets in only who may, and has every call come with its caller.
pub(super) fn guarded(door: ListenerContext, served: Served) -> Served {
    Arc::new(move |request| {
        let (door, served) = (door.clone(), Arc::clone(&served));
        async move {
            let (mut head, body) = request.into_parts();
            let caller = match admit(&door, &head).await {
                Ok(caller) => caller,
                Err(error) => return Ok(door.status(&error.into()).into_http()),
            };
            let pause = door.charge(&caller, Charge::Requests, || 1);
            if !pause.is_zero() {
                tokio::time::sleep(pause).await;
            }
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
    match method.map(|method| method.needs) {
        Some(Needs::Nothing) => {}
        // What is in no row is not served, and whoever has shown nothing need not know that.
        Some(Needs::Proof | Needs::Inside) | None => door.check_proven(&caller)?,
    }
    Ok(caller)
}
