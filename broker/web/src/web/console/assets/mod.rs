//! Serves the console's embedded stylesheets, scripts and icon.

use std::sync::LazyLock;

use axum::http::{HeaderValue, StatusCode, header};
use axum::response::{IntoResponse, Response};
use maud::{Html, html};

use crate::web::caller::PathParams;
use crate::web::http_error::HttpError;

const CSS: &str = "text/css; charset=utf-8";
const SCRIPT: &str = "text/javascript; charset=utf-8";

/// The name, content type and content of each asset.
const ASSETS: &[(&str, &str, &str)] = &[
    ("console.css", CSS, include_str!("console.css")),
    ("layout.css", CSS, include_str!("layout.css")),
    ("charts.css", CSS, include_str!("charts.css")),
    ("watch.css", CSS, include_str!("watch.css")),
    ("console.js", SCRIPT, include_str!("console.js")),
    ("events.css", CSS, include_str!("events.css")),
    ("events.js", SCRIPT, include_str!("events.js")),
    ("schemas.css", CSS, include_str!("schemas.css")),
    ("icon.svg", "image/svg+xml", include_str!("icon.svg")),
];

/// A checksum of all assets. It is part of their URLs, so browsers can cache them indefinitely.
static VERSION: LazyLock<u32> = LazyLock::new(|| {
    ASSETS.iter().fold(0, |sum, (.., content)| crc32c::crc32c_append(sum, content.as_bytes()))
});

pub(super) fn url(name: &str) -> String {
    format!("/assets/{name}?{:08x}", *VERSION)
}

/// Renders the elements of a page's head that load the assets.
pub(super) fn links() -> Html {
    html! {
        @for (name, kind, _) in ASSETS {
            @match *kind {
                CSS => { link rel="stylesheet" href=(url(name)); }
                SCRIPT => script type="module" src=(url(name)) {},
                _ => { link rel="icon" type=(kind) href=(url(name)); }
            }
        }
    }
}

pub(super) async fn serve(PathParams(name): PathParams<String>) -> Result<Response, HttpError> {
    let asset = ASSETS.iter().find(|(known, ..)| *known == name);
    let Some((_, kind, content)) = asset else {
        let detail = format!("there is no file '{name}'");
        return Err(HttpError::new(StatusCode::NOT_FOUND, "UNKNOWN_PATH", detail));
    };
    let cache_control = HeaderValue::from_static("public, max-age=31536000, immutable");
    let headers = [
        (header::CONTENT_TYPE, HeaderValue::from_static(kind)),
        (header::CACHE_CONTROL, cache_control),
    ];
    Ok((headers, *content).into_response())
}
