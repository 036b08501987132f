//! The pages of queues and dead letters.

pub(super) mod dead_letters;
mod deletion;
mod frame;
mod letter_changes;
mod letters;
pub(super) mod list;
mod messages;
mod queue;
mod queue_changes;
pub(super) mod requeue;
mod settings;
mod settings_losses;
mod states;

use std::sync::Arc;

use axum::Router;

use crate::web::Web;
use crate::web::route::{get, post};

pub(super) fn routes() -> Router<Arc<Web>> {
    Router::new()
        .route("/queues", get(list::show).merge(post(settings::create)))
        .route("/new-queue", get(settings::show_new))
        .route("/queues/{name}", get(queue::show).merge(post(queue_changes::change)))
        .route("/queues/{name}/messages", get(messages::show))
        .route("/queues/{name}/dead-letters", get(letters::show).merge(post(letter_changes::apply)))
        .route("/queues/{name}/dead-letters/confirm", get(letter_changes::ask))
        .route("/queues/{name}/settings", get(settings::show).merge(post(settings::save)))
        .route("/queues/{name}/purge", get(deletion::ask_to_purge).merge(post(deletion::purge)))
        .route("/queues/{name}/delete", get(deletion::ask_to_delete).merge(post(deletion::delete)))
}
