//! Serves the console's embedded stylesheet, script and icon.

use axum::http::{HeaderValue, StatusCode, header};
use axum::response::{IntoResponse, Response};

use crate::web::caller::PathParams;
use crate::web::http_error::HttpError;

/// The name, content type and content of each asset.
const ASSETS: [(&str, &str, &str); 3] = [
    ("console.css", "text/css; charset=utf-8", include_str!("console.css")),
    ("console.js", "text/javascript; charset=utf-8", include_str!("console.js")),
    ("icon.svg", "image/svg+xml", include_str!("icon.svg")),
];

/// Returns an asset's URL. It includes a checksum of the content, so browsers can cache it
/// indefinitely.
pub(super) fn url(name: &str) -> String {
    let content = ASSETS.iter().find(|(known, ..)| *known == name).map_or("", |(.., text)| text);
    format!("/assets/{name}?{:08x}", crc32c::crc32c(content.as_bytes()))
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
