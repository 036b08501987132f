//! The pages of schedules.

pub(super) mod list;
mod new_schedule;
mod schedule;

use std::sync::Arc;

use axum::Router;

use crate::web::Web;
use crate::web::route::{get, post};

pub(super) fn routes() -> Router<Arc<Web>> {
    Router::new()
        .route("/schedules", get(list::show))
        .route("/new-schedule", get(new_schedule::choose_topic))
        .route(
            "/topics/{topic}/schedule",
            get(new_schedule::show).merge(post(new_schedule::submit)),
        )
        .route("/schedule", get(schedule::show))
        .route("/schedule/cancel", get(schedule::ask_to_cancel).merge(post(schedule::cancel)))
}
