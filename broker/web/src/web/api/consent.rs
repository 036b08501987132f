//! Rejects a change that would destroy events, unless its request confirms that.

use axum::http::StatusCode;
use highwater_wire::v1::loss_service_preview_request::Change;

use crate::access::Principal;
use crate::service::CallError;
use crate::web::Web;
use crate::web::http_error::HttpError;
use crate::web::parameters::Parameters;

/// The parameter that confirms such a change.
pub(super) const DELETE_RECORDS: &str = "delete_records";

/// Fails if there are `losses`, which the request has not confirmed.
pub(super) fn reject_losses(losses: &[String]) -> Result<(), HttpError> {
    if losses.is_empty() {
        return Ok(());
    }
    let detail = format!("{}; to confirm, add {DELETE_RECORDS}=true to the URL", losses.join("; "));
    Err(HttpError::new(StatusCode::CONFLICT, "WOULD_DELETE_RECORDS", detail))
}

/// Fails unless `parameters` confirm a call whose purpose is a `loss`. Without the permission, the
/// call itself fails.
pub(super) fn require_consent(
    parameters: &Parameters,
    is_allowed: bool,
    loss: &str,
) -> Result<(), HttpError> {
    match parameters.boolean(DELETE_RECORDS)? || !is_allowed {
        true => Ok(()),
        false => reject_losses(&[format!("this {loss}")]),
    }
}

/// Awaits `make`, which makes `change`, if that destroys nothing or `parameters` confirm it. Returns
/// the result with a warning for each loss.
pub(super) async fn with_consent<T>(
    web: &Web,
    principal: &Principal,
    parameters: &Parameters,
    change: Change,
    make: impl Future<Output = Result<T, CallError>>,
) -> Result<(T, Vec<String>), HttpError> {
    let inspection = web.service.inspection();
    if parameters.boolean(DELETE_RECORDS)? {
        return Ok(inspection.with_warnings(principal, change, make).await?);
    }
    reject_losses(&Box::pin(inspection.warnings(principal, change)).await?)?;
    Ok((make.await?, Vec::new()))
}
