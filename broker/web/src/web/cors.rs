//! Cross-origin access to the HTTP API for the pages in `web.origins`, as specified by the Fetch
//! standard's CORS protocol. The console never allows it.

use axum::http::{HeaderMap, HeaderValue, Method, StatusCode, header};
use axum::response::{IntoResponse, Response};

use crate::config::{ANY_ORIGIN, Config};

const METHODS: &str = "GET, POST, PATCH, DELETE";
/// The response headers that scripts may read, besides those that browsers always expose.
const EXPOSED_HEADERS: &str = "highwater-instance, highwater-warning, idempotency-key-ignored, \
    idempotent-replayed, location, retry-after";
/// How long a browser may cache a preflight. The actual request is checked again.
const PREFLIGHT_AGE_S_MAX: u32 = 600;

/// The access that `web.origins` grants to the page that sent a request.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) enum CrossOrigin {
    /// The origin is listed. It may use credentials that the browser has stored.
    Listed(HeaderValue),
    /// Only `*` matches. The page has to supply any credentials itself.
    Any,
}

impl CrossOrigin {
    /// Returns the access of a request to the API, or `None` if it has none.
    pub(super) fn of(config: &Config, headers: &HeaderMap) -> Option<Self> {
        let origin = headers.get(header::ORIGIN)?;
        let allowed = &config.web_options.origins;
        if allowed.iter().any(|it| it != ANY_ORIGIN && it.as_bytes() == origin.as_bytes()) {
            return Some(Self::Listed(origin.clone()));
        }
        // Browsers attach a stored password or a client certificate to any site's form, so `*`
        // would otherwise let every site act as the user.
        let has_stored_credentials = match headers.get(header::AUTHORIZATION) {
            Some(value) => !value.as_bytes().to_ascii_lowercase().starts_with(b"bearer "),
            None => config.tls.client_ca_file.is_some(),
        };
        (allowed.iter().any(|it| it == ANY_ORIGIN) && !has_stored_credentials).then_some(Self::Any)
    }

    /// Adds the headers that let the page read a response.
    pub(super) fn add_headers(self, headers: &mut HeaderMap) {
        let origin = match self {
            Self::Listed(origin) => {
                let allowed = HeaderValue::from_static("true");
                headers.insert(header::ACCESS_CONTROL_ALLOW_CREDENTIALS, allowed);
                origin
            }
            Self::Any => HeaderValue::from_static(ANY_ORIGIN),
        };
        headers.insert(header::ACCESS_CONTROL_ALLOW_ORIGIN, origin);
        let exposed = HeaderValue::from_static(EXPOSED_HEADERS);
        headers.insert(header::ACCESS_CONTROL_EXPOSE_HEADERS, exposed);
        headers.append(header::VARY, HeaderValue::from_static("origin"));
    }
}

/// Returns whether a browser is asking for permission to send a request.
pub(super) fn is_preflight(method: &Method, headers: &HeaderMap) -> bool {
    method == Method::OPTIONS
        && headers.contains_key(header::ORIGIN)
        && headers.contains_key(header::ACCESS_CONTROL_REQUEST_METHOD)
}

/// Responds to the preflight of an allowed origin.
pub(super) fn preflight(request_headers: &HeaderMap) -> Response {
    let mut headers = HeaderMap::new();
    headers.insert(header::ACCESS_CONTROL_ALLOW_METHODS, HeaderValue::from_static(METHODS));
    headers.insert(header::ACCESS_CONTROL_MAX_AGE, HeaderValue::from(PREFLIGHT_AGE_S_MAX));
    // A fixed list is not possible, because CloudEvents extensions have arbitrary `ce-` headers.
    for names in request_headers.get_all(header::ACCESS_CONTROL_REQUEST_HEADERS) {
        headers.append(header::ACCESS_CONTROL_ALLOW_HEADERS, names.clone());
    }
    (StatusCode::NO_CONTENT, headers).into_response()
}

#[cfg(test)]
mod tests {
    use super::*;

    const SHOP: &str = "https://shop.example.org";

    fn access(config: &Config, origin: &str, authorization: Option<&str>) -> Option<CrossOrigin> {
        let mut headers = HeaderMap::from_iter([(header::ORIGIN, origin.parse().unwrap())]);
        if let Some(value) = authorization {
            headers.insert(header::AUTHORIZATION, value.parse().unwrap());
        }
        CrossOrigin::of(config, &headers)
    }

    #[test]
    fn listed_origin_must_match_exactly() {
        let mut config = Config::default();
        assert_eq!(access(&config, SHOP, None), None);
        config.web_options.origins = vec![SHOP.to_owned()];
        let listed = Some(CrossOrigin::Listed(HeaderValue::from_static(SHOP)));
        assert_eq!(access(&config, SHOP, Some("Basic YTpi")), listed);
        for other in ["http://shop.example.org", "https://shop.example.org:8443", "null", "*"] {
            assert_eq!(access(&config, other, None), None, "{other}");
        }
    }

    #[test]
    fn wildcard_excludes_credentials_that_browsers_attach() {
        let mut config = Config::default();
        config.web_options.origins = vec![ANY_ORIGIN.to_owned()];
        assert_eq!(access(&config, SHOP, None), Some(CrossOrigin::Any));
        assert_eq!(access(&config, SHOP, Some("Bearer key")), Some(CrossOrigin::Any));
        assert_eq!(access(&config, SHOP, Some("Basic YTpi")), None);
        config.tls.client_ca_file = Some("ca.pem".into());
        assert_eq!(access(&config, SHOP, None), None);
    }
}
