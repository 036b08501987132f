//! Signs requests with the store's time when this machine's clock is wrong.
//!
//! S3 rejects a signature that is more than 15 minutes off. `object_store` can only sign with the
//! system clock, so after such a rejection its signatures are replaced here.

use std::fmt::Write;
use std::sync::{Arc, OnceLock, Weak};

use bytes::Bytes;
use http::header::{AUTHORIZATION, DATE};
use http::{HeaderName, HeaderValue, Request, Response, StatusCode};
use jiff::fmt::rfc2822::DateTimeParser;
use jiff::{SignedDuration, Timestamp};
use object_store::CredentialProvider;
use object_store::aws::{AwsCredential, AwsCredentialProvider};
use parking_lot::Mutex;
use percent_encoding::{AsciiSet, NON_ALPHANUMERIC, utf8_percent_encode};
use ring::{digest, hmac};

/// A smaller difference from the store's time does not explain a rejection.
const TOLERANCE: SignedDuration = SignedDuration::from_secs(4 * 60);
const ALGORITHM: &str = "AWS4-HMAC-SHA256";
const SIGNING_TIME: &str = "x-amz-date";
const RESERVED: &AsciiSet = &NON_ALPHANUMERIC.remove(b'-').remove(b'.').remove(b'_').remove(b'~');

#[derive(Debug)]
pub(super) struct ClockSkew {
    region: String,
    /// Weak, because a provider of machine credentials owns a transport, which owns this.
    credentials: OnceLock<Weak<dyn CredentialProvider<Credential = AwsCredential>>>,
    /// The store's time minus this machine's, at the last rejection.
    offset: Mutex<SignedDuration>,
}

impl ClockSkew {
    pub(super) fn new(region: &str) -> Self {
        Self { region: region.to_owned(), credentials: OnceLock::new(), offset: Mutex::default() }
    }

    pub(super) fn set_credentials(&self, provider: &AwsCredentialProvider) {
        self.credentials.get_or_init(|| Arc::downgrade(provider));
    }

    /// Sends a request, and once more if the store rejects it because of its time.
    pub(super) async fn send<E, F: Future<Output = Result<Response<Bytes>, E>>>(
        &self,
        request: Request<Bytes>,
        send: impl Fn(Request<Bytes>) -> F,
    ) -> Result<Response<Bytes>, E> {
        // Requests for machine credentials are not signed.
        let Some(signed_at) = signing_time(&request) else { return send(request).await };
        let assumed = *self.offset.lock();
        let corrected = self.corrected(&request, signed_at, assumed).await;
        let response = send(corrected.unwrap_or_else(|| request.clone())).await?;
        let offset = rejection_time(&response).map(|time| time.duration_since(signed_at));
        let Some(offset) = offset.filter(|offset| (*offset - assumed).abs() > TOLERANCE) else {
            return Ok(response);
        };
        *self.offset.lock() = offset;
        send(self.corrected(&request, signed_at, offset).await.unwrap_or(request)).await
    }

    /// Returns `None` if the original signature will do, or if no other can be made.
    async fn corrected(
        &self,
        request: &Request<Bytes>,
        signed_at: Timestamp,
        offset: SignedDuration,
    ) -> Option<Request<Bytes>> {
        if offset.abs() <= TOLERANCE {
            return None;
        }
        let credential = self.credentials.get()?.upgrade()?.get_credential().await.ok()?;
        sign(request.clone(), &credential, &self.region, signed_at.checked_add(offset).ok()?)
    }
}

fn signing_time<B>(request: &Request<B>) -> Option<Timestamp> {
    request.headers().get(SIGNING_TIME)?.to_str().ok()?.parse().ok()
}

fn rejection_time(response: &Response<Bytes>) -> Option<Timestamp> {
    let date = response.headers().get(DATE).filter(|_| response.status() == StatusCode::FORBIDDEN);
    DateTimeParser::new().parse_timestamp(date?.as_bytes()).ok()
}

/// Replaces a request's Signature Version 4, reusing the hash of its payload.
fn sign<B>(
    mut request: Request<B>,
    credential: &AwsCredential,
    region: &str,
    time: Timestamp,
) -> Option<Request<B>> {
    let time = time.strftime("%Y%m%dT%H%M%SZ").to_string();
    request.headers_mut().insert(SIGNING_TIME, time.parse().ok()?);
    // The credential may have been renewed since the first signature.
    if let Some(token) = &credential.token {
        request.headers_mut().insert("x-amz-security-token", token.parse().ok()?);
    }
    let (canonical, signed_headers) = canonical_request(&request)?;
    let scope = format!("{}/{region}/s3/aws4_request", time.split_once('T')?.0);
    let hash = hex(digest::digest(&digest::SHA256, canonical.as_bytes()).as_ref());
    let text = format!("{ALGORITHM}\n{time}\n{scope}\n{hash}");
    // Each part of the scope derives the next key, and the last key signs the text.
    let secret = format!("AWS4{}", credential.secret_key).into_bytes();
    let signature = scope.split('/').chain([text.as_str()]).fold(secret, |key, part| {
        hmac::sign(&hmac::Key::new(hmac::HMAC_SHA256, &key), part.as_bytes()).as_ref().to_vec()
    });
    let authorization = format!(
        "{ALGORITHM} Credential={}/{scope}, SignedHeaders={signed_headers}, Signature={}",
        credential.key_id,
        hex(&signature)
    );
    request.headers_mut().insert(AUTHORIZATION, HeaderValue::try_from(authorization).ok()?);
    Some(request)
}

/// Returns the canonical request, and the names of the headers in it.
fn canonical_request<B>(request: &Request<B>) -> Option<(String, String)> {
    let (uri, headers) = (request.uri(), request.headers());
    let encode = |text: &str| utf8_percent_encode(text, RESERVED).to_string();
    let query = form_urlencoded::parse(uri.query().unwrap_or_default().as_bytes());
    let mut query: Vec<_> = query.map(|(key, value)| [encode(&key), encode(&value)]).collect();
    query.sort_unstable();
    let query: Vec<_> = query.iter().map(|pair| pair.join("=")).collect();
    let mut canonical = format!("{}\n{}\n{}\n", request.method(), uri.path(), query.join("&"));

    let mut names: Vec<_> = headers.keys().map(HeaderName::as_str).collect();
    names.retain(|name| !matches!(*name, "authorization" | "content-length" | "user-agent"));
    names.sort_unstable();
    for name in &names {
        let words: Vec<_> = headers[*name].to_str().ok()?.split_whitespace().collect();
        _ = writeln!(canonical, "{name}:{}", words.join(" "));
    }
    let (names, payload) = (names.join(";"), headers.get("x-amz-content-sha256")?.to_str().ok()?);
    Some((format!("{canonical}\n{names}\n{payload}"), names))
}

fn hex(bytes: &[u8]) -> String {
    bytes.iter().fold(String::new(), |mut text, byte| {
        _ = write!(text, "{byte:02x}");
        text
    })
}

#[cfg(test)]
mod tests {
    use object_store::StaticCredentialProvider;
    use object_store::aws::AwsAuthorizer;

    use super::*;

    fn credential() -> AwsCredential {
        AwsCredential { key_id: "id".into(), secret_key: "a/b".into(), token: Some("c  d".into()) }
    }

    fn signed_by_object_store(target: &str) -> Request<Bytes> {
        let request = Request::put(format!("http://127.0.0.1:1{target}"));
        let request = request.header("if-match", "\"1\"").header("content-length", 4);
        let mut request = request.body(Bytes::from("body").into()).unwrap();
        AwsAuthorizer::new(&credential(), "s3", "eu").try_authorize(&mut request, None).unwrap();
        request.headers_mut().insert("host", HeaderValue::from_static("127.0.0.1:1"));
        request.map(|_| Bytes::new())
    }

    #[test]
    fn signature_equals_that_of_object_store() {
        for target in ["/b/a%20%C3%A9~", "/b?prefix=a+b%2F*%7E&list-type=2&list=&token=%2B%3D"] {
            let mut request = signed_by_object_store(target);
            let expected = request.headers_mut().remove(AUTHORIZATION).unwrap();
            let time = signing_time(&request).unwrap();
            let signed = sign(request, &credential(), "eu", time).unwrap();
            assert_eq!(signed.headers()[AUTHORIZATION], expected, "{target}");
        }
    }

    #[tokio::test]
    async fn each_clock_change_costs_one_retry_and_a_denial_none() {
        let provider: AwsCredentialProvider = Arc::new(StaticCredentialProvider::new(credential()));
        let skew = ClockSkew::new("eu");
        skew.set_credentials(&provider);
        let request = signed_by_object_store("/b/key");
        for (hours, status, expected) in
            [(0, 200, 1), (2, 200, 2), (2, 200, 1), (2, 403, 1), (-720, 403, 2), (0, 200, 2)]
        {
            let now = signing_time(&request).unwrap() + SignedDuration::from_secs(hours * 3_600);
            let attempts = Mutex::new(0);
            let store = |request| {
                *attempts.lock() += 1;
                let status = if signing_time(&request) == Some(now) { status } else { 403 };
                let date = now.strftime("%a, %d %b %Y %T GMT").to_string();
                let response = Response::builder().status(status).header(DATE, date);
                std::future::ready(response.body(Bytes::new()))
            };
            let response = skew.send(request.clone(), store).await.unwrap();
            assert_eq!((response.status().as_u16(), *attempts.lock()), (status, expected));
        }
    }
}
