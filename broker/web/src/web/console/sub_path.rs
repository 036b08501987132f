//! Serves the console under a reverse proxy's sub-path.
//!
//! Pages write their URLs from the root. This middleware adds the prefix to the attributes that
//! hold URLs, and to redirects. Users' text cannot be mistaken for such an attribute, because the
//! templates escape its quotes.

use axum::body::Body;
use axum::extract::Request;
use axum::http::{HeaderValue, header};
use axum::middleware::Next;
use axum::response::Response;
use bytes::Bytes;
use futures::TryStreamExt;

use crate::web::forwarded;

const URL_ATTRIBUTES: [&str; 5] = ["href", "action", "formaction", "src", "data-url"];

pub(in crate::web) async fn add_prefix(request: Request, next: Next) -> Response {
    let prefix = forwarded::prefix(request.headers()).to_owned();
    if prefix.is_empty() || request.uri().path().starts_with("/v1/") {
        return next.run(request).await;
    }
    let (mut head, body) = next.run(request).await.into_parts();
    let text = |name| head.headers.get(name).and_then(|it| it.to_str().ok()).unwrap_or_default();
    let has_markup = ["text/html", "text/event-stream"]
        .iter()
        .any(|kind| text(header::CONTENT_TYPE).starts_with(kind));
    let location = Some(text(header::LOCATION)).filter(|path| path.starts_with('/'));
    if let Some(Ok(location)) = location.map(|it| HeaderValue::try_from(format!("{prefix}{it}"))) {
        head.headers.insert(header::LOCATION, location);
    }
    if !has_markup {
        return Response::from_parts(head, body);
    }
    head.headers.remove(header::CONTENT_LENGTH);
    // Each chunk is a whole page or a whole event, so no attribute spans two.
    let chunks = body.into_data_stream().map_ok(move |chunk| with_prefix(&chunk, &prefix));
    Response::from_parts(head, Body::from_stream(chunks))
}

fn with_prefix(markup: &[u8], prefix: &str) -> Bytes {
    let markup = String::from_utf8_lossy(markup).into_owned();
    let add = |markup: String, name| {
        markup.replace(&format!(" {name}=\"/"), &format!(" {name}=\"{prefix}/"))
    };
    URL_ATTRIBUTES.into_iter().fold(markup, add).into()
}

#[cfg(test)]
mod tests {
    use maud::html;

    use super::*;

    #[test]
    fn urls_get_the_prefix_and_text_does_not() {
        let text = r#"<a href="/x">"#;
        let page = |prefix: &str| {
            let page = html! {
                a href={ (prefix) "/topics" } title=(text) { (text) }
                a href="#main" {} a href="https://example.org/" {}
                form action={ (prefix) "/" } { input value="/"; }
            };
            page.into_string()
        };
        assert_eq!(with_prefix(page("").as_bytes(), "/hw"), page("/hw"));
    }
}
