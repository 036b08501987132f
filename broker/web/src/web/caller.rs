//! Extractors for the authenticated caller and the path parameters of a request.
//!
//! Authorization is left to [`service`](crate::service).

use std::sync::Arc;

use axum::extract::{FromRequestParts, Path};
use axum::http::header::AUTHORIZATION;
use axum::http::request::Parts;
use highwater_wire::client_id;

use super::Web;
use super::http_error::HttpError;
use crate::access::Principal;
use crate::error::BrokerError;
use crate::net::{Connection, InFlight};

/// The authenticated sender of a request.
#[derive(Clone)]
pub(super) struct Caller {
    pub(super) principal: Principal,
    /// Limits the publishes in flight on the caller's connection.
    pub(super) in_flight: Arc<InFlight>,
}

impl Caller {
    /// Authenticates a request. The secret of a console `session` counts only if the request has
    /// no other credentials.
    pub(super) async fn authenticate(
        web: &Web,
        parts: &Parts,
        session: Option<&str>,
    ) -> Result<Self, HttpError> {
        let authorization = parts.headers.get(AUTHORIZATION).map(|it| it.to_str()).transpose();
        let authorization =
            authorization.map_err(|_| HttpError::invalid("authorization", "is not valid text"))?;
        let connection = connection(parts)?;
        let logged_in = match session {
            Some(secret) if authorization.is_none() && connection.user.is_none() => {
                web.service.authentication().authenticate_session(connection, secret).await?
            }
            _ => None,
        };
        let principal = match logged_in {
            Some(principal) => principal,
            None => {
                let authentication = web.service.authentication();
                authentication.authenticate_request(connection, authorization, "HTTP").await?
            }
        };
        let sent_id =
            parts.headers.get(client_id::HEADER).map(|it| client_id::decode(it.as_bytes()));
        let principal = principal.with_client_id(&sent_id.unwrap_or_default());
        // Reject anonymous callers even where the response would be empty, so that they log in.
        web.service.authentication().admit(&principal, connection.is_stranger)?;
        web.service.monitoring().list_connection(&connection.listing, &principal, "HTTP");
        web.service.quotas().throttle_request(&principal, None).await?;
        let in_flight = Arc::clone(&connection.in_flight);
        Ok(Self { principal, in_flight })
    }
}

impl FromRequestParts<Arc<Web>> for Caller {
    type Rejection = HttpError;

    async fn from_request_parts(parts: &mut Parts, web: &Arc<Web>) -> Result<Self, HttpError> {
        // The console authenticates before it calls a handler.
        match parts.extensions.remove() {
            Some(caller) => Ok(caller),
            None => Self::authenticate(web, parts, None).await,
        }
    }
}

/// The connection on which a request arrived.
pub(super) fn connection(parts: &Parts) -> Result<&Connection, BrokerError> {
    let missing = || BrokerError::Internal("the request has no connection information".to_owned());
    parts.extensions.get().ok_or_else(missing)
}

/// Like axum's `Path`, but rejects with an [`HttpError`].
pub(super) struct PathParams<T>(pub(super) T);

impl<T, S> FromRequestParts<S> for PathParams<T>
where
    T: serde::de::DeserializeOwned + Send,
    S: Send + Sync,
{
    type Rejection = HttpError;

    async fn from_request_parts(parts: &mut Parts, state: &S) -> Result<Self, HttpError> {
        let params = Path::<T>::from_request_parts(parts, state).await;
        let Path(params) = params.map_err(|error| HttpError::invalid("path", error.body_text()))?;
        Ok(Self(params))
    }
}
