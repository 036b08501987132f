//! Listing, describing and aborting transactions. The JSON keys match those of
//! `broker-cli transaction`.

use std::sync::Arc;

use axum::Json;
use axum::body::Body;
use axum::extract::State;
use axum::http::Uri;
use axum::response::{IntoResponse, Response};
use highwater_wire::v1;
use highwater_wire::views::transaction::{
    AbortOutcomeView, TransactionSummaryView, TransactionView,
};
use serde::Serialize;

use super::listing::page_size;
use super::query;
use crate::web::Web;
use crate::web::caller::{Caller, PathParams};
use crate::web::http_error::HttpError;
use crate::web::parameters::Parameters;

#[derive(Serialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
pub(super) struct TransactionListView {
    transactions: Vec<TransactionSummaryView>,
    /// The value of `from` for the next page; null on the last.
    next: Option<String>,
}

pub(super) async fn list(
    State(web): State<Arc<Web>>,
    caller: Caller,
    uri: Uri,
) -> Result<Response, HttpError> {
    let parameters = Parameters::read(query(&uri), &["prefix", "from", "max", "open"])?;
    let request = v1::TransactionServiceListRequest {
        prefix: parameters.text("prefix").unwrap_or_default().to_owned(),
        after: parameters.text("from").unwrap_or_default().to_owned(),
        count_max: u32::try_from(page_size(&parameters)?).unwrap_or(u32::MAX),
        open_ms_min: parameters.boolean("open")?.then_some(0),
        ..Default::default()
    };
    let page = web.service.transactions().list(&caller.principal, request, None).await?;
    let next = page.transactions.last().filter(|_| page.has_more).map(|last| last.name.clone());
    let views = page.transactions.into_iter().map(TransactionView::from);
    let view = TransactionListView { transactions: views.map(|view| view.summary).collect(), next };
    Ok(Json(view).into_response())
}

pub(super) async fn describe(
    State(web): State<Arc<Web>>,
    PathParams(name): PathParams<String>,
    caller: Caller,
    uri: Uri,
) -> Result<Response, HttpError> {
    Parameters::read(query(&uri), &[])?;
    let transaction = web.service.transactions().describe(&caller.principal, &name, None).await?;
    Ok(Json(TransactionView::from(transaction)).into_response())
}

/// Aborts a name's open transaction. With `started_at_ms`, it never aborts a later one.
pub(super) async fn abort(
    State(web): State<Arc<Web>>,
    PathParams(name): PathParams<String>,
    caller: Caller,
    uri: Uri,
    body: Body,
) -> Result<Response, HttpError> {
    web.check_writable()?;
    let started_at_ms =
        Parameters::read(query(&uri), &["started_at_ms"])?.number("started_at_ms")?;
    // Ignoring a start time in the body could abort a later transaction.
    if !matches!(web.read_body(body).await?.bytes.trim_ascii(), b"" | b"{}") {
        return Err(HttpError::invalid("body", "must be empty; started_at_ms is a parameter"));
    }
    let request =
        v1::TransactionServiceAbortRequest { name: name.clone(), producer: None, started_at_ms };
    let aborted =
        web.service.transactions().abort(&caller.principal, request, None).await?.was_open;
    Ok(Json(AbortOutcomeView { name, aborted }).into_response())
}
