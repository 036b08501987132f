//! Classifies the client's errors, and says what to do about them.
//!
//! Only the code and message of an error response are shown. Its other elements can repeat the
//! request, including its session token.

use std::error::Error;

use object_store::RetryError;

use crate::{ErrorKind, Operation, StoreError};

const QUOTED_CHARS_MAX: usize = 300;

pub(super) fn explain(operation: Operation, url: &str, error: &object_store::Error) -> StoreError {
    let (verb, permission) = match operation {
        Operation::Put => ("write", "s3:PutObject"),
        Operation::Get => ("read", "s3:GetObject and s3:ListBucket"),
        Operation::List => ("list", "s3:ListBucket"),
        Operation::Delete => ("delete", "s3:DeleteObject"),
    };
    let failed = format!("cannot {verb} {url}: {}", cause(error));
    let Some((status, body)) = response(error) else {
        let kind = source::<StoreError>(error).map_or(ErrorKind::Unavailable, |error| error.kind);
        return StoreError::new(kind, failed);
    };
    let grant = format!("grant {permission}");
    let (kind, advice) = match (status, element(body, "Code").unwrap_or_default()) {
        (_, "NoSuchBucket") => (ErrorKind::NoBucket, "create the bucket, or correct the URL"),
        (_, "InvalidAccessKeyId") => {
            (ErrorKind::Credentials, "check the access key ID and endpoint")
        }
        (_, "SignatureDoesNotMatch") => (ErrorKind::Credentials, "check the secret access key"),
        (_, "ExpiredToken" | "InvalidToken" | "InvalidTokenId") => {
            (ErrorKind::Credentials, "renew the keys and their session token")
        }
        (_, "RequestTimeTooSkewed") => (ErrorKind::Credentials, "correct this machine's clock"),
        (_, "AuthorizationHeaderMalformed") => (ErrorKind::Config, "check the region"),
        (_, "ObjectLockedByBucketPolicy" | "RetentionPolicyNotMet") => (
            ErrorKind::Denied,
            "a retention rule forbids replacing or deleting it; exempt this prefix, or use another bucket",
        ),
        (401, _) => (ErrorKind::Credentials, "check the keys and endpoint"),
        (403, _) => (ErrorKind::Denied, grant.as_str()),
        // A write finds no object only if it has the condition If-Match.
        (304 | 409 | 412, _) | (404, "NoSuchKey") if operation == Operation::Put => {
            (ErrorKind::Conflict, "")
        }
        // A 404 without this code comes from a proxy, and says nothing about the object.
        (404, "NoSuchKey") => (ErrorKind::NotFound, ""),
        (416, _) => (ErrorKind::Corrupt, "the object is truncated"),
        (501, _) => (ErrorKind::Config, "the store lacks a required part of the S3 API"),
        (408 | 429 | 500.., _) | (_, "RequestTimeout") => (ErrorKind::Unavailable, ""),
        (_, "") => {
            (ErrorKind::Config, "check that the endpoint's scheme and port are the S3 API's")
        }
        _ => (ErrorKind::Config, ""),
    };
    StoreError::new(kind, if advice.is_empty() { failed } else { format!("{failed}; {advice}") })
}

/// Whether the store considers the request invalid, which is also its response to a missing checksum.
pub(super) fn is_bad_request(error: &object_store::Error) -> bool {
    response(error).is_some_and(|(status, body)| {
        status == 400 && element(body, "Code") != Some("RequestTimeout")
    })
}

pub(super) fn is_throttled(error: &object_store::Error) -> bool {
    response(error)
        .is_some_and(|(status, body)| status == 429 || element(body, "Code") == Some("SlowDown"))
}

pub(super) fn no_machine_credentials(error: object_store::Error) -> StoreError {
    let message = format!(
        "cannot obtain machine credentials: {}; give the pod or instance a role, or use keys",
        cause(&error)
    );
    StoreError::new(ErrorKind::Credentials, message)
}

fn cause(error: &object_store::Error) -> String {
    if let Some(error) = source::<StoreError>(error) {
        return error.message.clone();
    }
    let Some((status, body)) = response(error) else { return printable(&error.to_string()) };
    match element(body, "Code").zip(element(body, "Message")) {
        Some((code, message)) => printable(&format!("{code}: {}", message.trim_end_matches('.'))),
        None => format!("HTTP status {status}"),
    }
}

fn source<'a, T: Error + 'static>(error: &'a (dyn Error + 'static)) -> Option<&'a T> {
    error.downcast_ref().or_else(|| source(error.source()?))
}

/// Returns the status and body of an error response.
fn response(error: &object_store::Error) -> Option<(u16, &str)> {
    let error = source::<RetryError>(error)?;
    Some((error.status()?.as_u16(), error.body().unwrap_or_default()))
}

pub(super) fn element<'a>(xml: &'a str, name: &str) -> Option<&'a str> {
    Some(xml.split_once(&format!("<{name}>"))?.1.split_once('<')?.0)
}

/// Makes a server's text safe for a terminal or a log line.
pub(super) fn printable(text: &str) -> String {
    text.chars()
        .take(QUOTED_CHARS_MAX)
        .map(|c| if c.is_ascii_graphic() { c } else { ' ' })
        .collect()
}
