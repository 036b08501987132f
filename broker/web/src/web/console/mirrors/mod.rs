//! The pages of mirrors.

mod changes;
mod list;
mod mirror;
mod patterns;
mod verification;

use std::sync::Arc;

use axum::Router;

use crate::web::Web;
use crate::web::route::{get, post};

pub(super) fn routes() -> Router<Arc<Web>> {
    Router::new()
        .route("/mirrors", get(list::show).merge(post(list::create)))
        .route("/mirrors/{name}", get(mirror::show))
        .route("/mirrors/{name}/{change}", get(changes::ask).merge(post(changes::submit)))
}
