//! Logging in and out, and the middleware that authenticates every page.

use std::sync::Arc;
use std::time::Duration;

use axum::extract::{Request, State};
use axum::http::request::Parts;
use axum::http::{HeaderMap, HeaderValue, StatusCode, header};
use axum::middleware::Next;
use axum::response::{IntoResponse, Response};
use maud::html;

use crate::config::WEB_LISTENER;
use crate::service::NewSession;
use crate::web::caller::{self, Caller};
use crate::web::console::redirect;
use crate::web::console::ui::form::Form;
use crate::web::console::ui::text::url_encode;
use crate::web::http_error::HttpError;
use crate::web::parameters::Parameters;
use crate::web::{Web, forwarded};

/// Authenticates the request, sends a browser without a session to the login page, and renders the
/// handler's error within the user's navigation.
pub(in crate::web) async fn authenticate(
    State(web): State<Arc<Web>>,
    request: Request,
    next: Next,
) -> Result<Response, HttpError> {
    let (mut parts, body) = request.into_parts();
    let caller = match Caller::authenticate(&web, &parts, web.session_secret(&parts.headers)).await
    {
        Err(error)
            if error.status() == StatusCode::UNAUTHORIZED
                && web.service.authentication().offers_sessions() =>
        {
            return Ok(ask_to_log_in(&parts, error));
        }
        caller => caller?,
    };
    // The guard has rejected requests that name another site. A cookie needs more: a browser sends
    // it unasked, so the request must show where it comes from.
    let names_its_site =
        ["origin", "sec-fetch-site"].iter().any(|it| parts.headers.contains_key(*it));
    if caller.principal.session().is_some() && !parts.method.is_safe() && !names_its_site {
        let detail = "a change within a session needs an Origin header";
        return Err(HttpError::new(StatusCode::FORBIDDEN, "FOREIGN_ORIGIN", detail));
    }
    parts.extensions.insert(caller.clone());
    let mut response = next.run(Request::from_parts(parts, body)).await;
    if let Some(error) = response.extensions_mut().remove::<HttpError>() {
        let (head, page) = web.error_page_for(&caller, &error).into_response().into_parts();
        response.headers_mut().extend(head.headers);
        *response.body_mut() = page;
    }
    Ok(response)
}

/// Redirects a browser to the login page. Other clients get the error, and may use HTTP Basic.
fn ask_to_log_in(parts: &Parts, error: HttpError) -> Response {
    let accept = parts.headers.get(header::ACCEPT).and_then(|it| it.to_str().ok());
    if accept.is_some_and(|it| it.contains("text/html"))
        && !parts.headers.contains_key(header::AUTHORIZATION)
    {
        return redirect(&match (parts.method.is_safe(), parts.uri.path_and_query()) {
            (false, _) => "/login?unsent=true".to_owned(),
            (true, Some(page)) if page != "/" => {
                format!("/login?next={}", url_encode(page.as_str()))
            }
            (true, _) => "/login".to_owned(),
        });
    }
    let mut response = error.into_response();
    if accept == Some("text/event-stream") {
        // The challenge would open the browser's own dialog over the live view.
        response.headers_mut().remove(header::WWW_AUTHENTICATE);
    }
    response
}

pub(in crate::web) async fn show_login(
    State(web): State<Arc<Web>>,
    request: Request,
) -> Result<Response, HttpError> {
    if !web.service.authentication().offers_sessions() {
        return Ok(redirect("/"));
    }
    let query = request.uri().query().unwrap_or_default();
    Ok(login_page(&web, &Parameters::read(query.as_bytes(), &["next", "unsent"])?, None))
}

fn login_page(web: &Web, fields: &Parameters, error: Option<&HttpError>) -> Response {
    let form = Form::submitted(fields, error);
    let main = html! {
        form.card.login method="post" action="/login" {
            h1 { "Log in" }
            @if fields.text("unsent").is_some() {
                p.notice.busy role="status" { "Your session has ended, so nothing was changed. Log in, and go back to your form." }
            }
            (form.text("user", "User").autocomplete("username"))
            (form.password("password", "Password", "current-password").required()
                .hint("Or leave the user empty, and enter an API key or a token."))
            input type="hidden" name="next" value=[fields.text("next")];
            (form.alert())
            button { "Log in" }
        }
    };
    form.respond(web.document("Log in", html! {}, main))
}

pub(in crate::web) async fn log_in(
    State(web): State<Arc<Web>>,
    request: Request,
) -> Result<Response, HttpError> {
    let (parts, body) = request.into_parts();
    let body = web.read_small_body(body).await?;
    let fields = Parameters::read(&body.bytes, &["user", "password", "next"])?;
    let user = fields.non_empty("user").unwrap_or_default();
    let password = fields.text("password").unwrap_or_default();
    let NewSession { secret, lifetime } = match web
        .service
        .authentication()
        .log_in(caller::connection(&parts)?, user, password)
        .await
    {
        Ok(session) => session,
        Err(error) => return Ok(login_page(&web, &fields, Some(&error.into()))),
    };
    let next = fields.text("next").filter(|path| is_local_path(path)).unwrap_or("/");
    Ok(web.with_cookie(redirect(next), &parts.headers, &secret, lifetime))
}

/// Whether a redirect to `path` stays on this site.
fn is_local_path(path: &str) -> bool {
    let is_plain = |byte: u8| byte.is_ascii_graphic() && byte != b'\\';
    path.starts_with('/') && !path.starts_with("//") && path.bytes().all(is_plain)
}

/// Removes the cookie even if the cluster cannot end the session, as during an outage.
pub(in crate::web) async fn log_out(State(web): State<Arc<Web>>, request: Request) -> Response {
    let (parts, _) = request.into_parts();
    let ended = async {
        let caller = Caller::authenticate(&web, &parts, web.session_secret(&parts.headers)).await?;
        Ok::<_, HttpError>(web.service.authentication().log_out(&caller.principal).await?)
    };
    let response = match ended.await {
        Err(error) if error.status() != StatusCode::UNAUTHORIZED => web.error_page(
            &error.after("this browser is logged out, but the session was not revoked"),
        ),
        _ => redirect("/login"),
    };
    web.with_cookie(response, &parts.headers, "", Duration::ZERO)
}

impl Web {
    /// Browsers share cookies between ports, so each cluster on a host needs a name of its own.
    fn cookie_name(&self) -> String {
        format!("highwater-{:08x}", crc32c::crc32c(self.service.cluster().cluster_id().as_bytes()))
    }

    fn session_secret<'a>(&self, headers: &'a HeaderMap) -> Option<&'a str> {
        let prefix = self.cookie_name() + "=";
        // Another application's cookie on this host need not be valid text.
        let cookies = headers.get_all(header::COOKIE).iter();
        let mut cookies = cookies.flat_map(|line| line.as_bytes().split(|byte| *byte == b';'));
        cookies.find_map(|cookie| str::from_utf8(cookie).ok()?.trim().strip_prefix(&prefix))
    }

    fn with_cookie(
        &self,
        mut response: Response,
        request: &HeaderMap,
        secret: &str,
        lifetime: Duration,
    ) -> Response {
        let config = &self.service.config;
        let has_tls = config.tls.cert_file.is_some() && !config.is_plain(WEB_LISTENER);
        let secure = if has_tls || forwarded::is_https(request) { "; Secure" } else { "" };
        let (name, prefix, seconds) =
            (self.cookie_name(), forwarded::prefix(request), lifetime.as_secs());
        let cookie = format!(
            "{name}={secret}; Path={prefix}/; Max-Age={seconds}; HttpOnly; SameSite=Lax{secure}"
        );
        let cookie = HeaderValue::try_from(cookie).ok().map(|it| (header::SET_COOKIE, it));
        response.headers_mut().extend(cookie);
        response
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn login_returns_only_to_pages_of_this_site() {
        assert!(is_local_path("/topics/orders?search=key%3D7"));
        for other in [
            "",
            "topics",
            "https://example.org",
            "//example.org",
            "/\\example.org",
            "/\t/example.org",
        ] {
            assert!(!is_local_path(other), "{other}");
        }
    }
}
