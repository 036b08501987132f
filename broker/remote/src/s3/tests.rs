//! The client against scripted responses on loopback. `scripts/object-storage/check` uses MinIO.

use std::sync::Arc;

use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::{TcpListener, TcpStream};

use super::builder::bucket_address;
use crate::{Credentials, ErrorKind, Store, StoreConfig, StoreError};

fn keys(secret: &str) -> Credentials {
    Credentials::Keys {
        access_key_id: "id".into(),
        secret_access_key: secret.into(),
        session_token: Some("hunter2".into()),
    }
}

fn config(endpoint: &str) -> StoreConfig {
    StoreConfig {
        url: "s3://events/tiers".parse().unwrap(),
        endpoint: Some(endpoint.into()),
        region: "us-east-1".into(),
        path_style: None,
        credentials: keys("hunter2"),
        ca_file: None,
    }
}

pub(super) async fn listen() -> (TcpListener, Arc<dyn Store>) {
    let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let store = config(&format!("http://{}", listener.local_addr().unwrap())).open().unwrap();
    (listener, store)
}

pub(super) async fn accept(listener: &TcpListener) -> (TcpStream, Vec<u8>) {
    let (mut socket, _) = listener.accept().await.unwrap();
    let mut head = Vec::new();
    while !head.ends_with(b"\r\n\r\n") {
        head.push(socket.read_u8().await.unwrap());
    }
    (socket, head)
}

async fn accept_request(listener: &TcpListener) -> TcpStream {
    let (socket, head) = accept(listener).await;
    assert!(head.starts_with(b"GET /events/tiers/key HTTP/1.1\r\n"));
    socket
}

/// Returns the error of a read from a server that always sends this response.
async fn error_from(head: &str, body: &str) -> StoreError {
    let (listener, store) = listen().await;
    let response = format!("HTTP/1.1 {head}\r\ncontent-length: {}\r\n\r\n{body}", body.len());
    let mut read = store.get("key");
    loop {
        tokio::select! {
            result = &mut read => return result.unwrap_err(),
            mut socket = accept_request(&listener) => {
                socket.write_all(response.as_bytes()).await.unwrap();
            }
        }
    }
}

#[tokio::test]
async fn error_responses_are_classified_without_secrets_or_control_characters() {
    for (head, code, kind, advice) in [
        ("404 x", "NoSuchKey", ErrorKind::NotFound, "s3://events/tiers/key"),
        ("404 x", "NoSuchBucket", ErrorKind::NoBucket, "create the bucket"),
        ("404 x", "", ErrorKind::Config, "endpoint"),
        ("403 x", "AccessDenied", ErrorKind::Denied, "grant s3:GetObject"),
        ("403 x", "SignatureDoesNotMatch", ErrorKind::Credentials, "secret access key"),
        ("400 x", "ExpiredToken", ErrorKind::Credentials, "renew"),
        ("503 x", "SlowDown", ErrorKind::Unavailable, "SlowDown"),
        ("301 x\r\nx-amz-bucket-region: eu-west-1", "", ErrorKind::Config, "eu-west-1"),
    ] {
        let body = format!("<Code>{code}</Code><Message>\x1b[2J</Message><Token>hunter2</Token>");
        let error = error_from(head, &body).await;
        assert!(error.kind == kind && error.message.contains(advice), "{error:?}");
        assert!(!error.message.contains("hunter2") && !error.message.contains('\x1b'), "{error:?}");
    }
}

/// Counts the objects that a server lists with these responses, and fails every later request.
async fn count_listed(pages: &[&str]) -> Result<usize, StoreError> {
    let (listener, store) = listen().await;
    let (mut listing, mut pages) = (store.list("runs"), pages.iter());
    loop {
        tokio::select! {
            result = &mut listing => return result.map(|objects| objects.len()),
            (mut socket, _) = accept(&listener) => {
                let (status, body) = pages.next().map_or((403, ""), |page| (200, *page));
                let head = format!("connection: close\r\ncontent-length: {}", body.len());
                let response = format!("HTTP/1.1 {status} x\r\n{head}\r\n\r\n{body}");
                socket.write_all(response.as_bytes()).await.unwrap();
            }
        }
    }
}

#[tokio::test]
async fn listing_is_complete_or_fails() {
    let object = "<Contents><Key>tiers/runs/a</Key><Size>1</Size>\
                  <LastModified>2026-01-01T00:00:00Z</LastModified></Contents>";
    let page = |rest: &str| format!("<ListBucketResult>{object}{rest}</ListBucketResult>");
    let first =
        page("<IsTruncated>true</IsTruncated><NextContinuationToken>t</NextContinuationToken>");
    let last = page("<IsTruncated>false</IsTruncated>");
    assert_eq!(count_listed(&[&first, &last]).await, Ok(2));
    assert_eq!(count_listed(&["<ListBucketResult/>"]).await, Ok(0));
    assert_eq!(count_listed(&[&first]).await.unwrap_err().kind, ErrorKind::Denied);
    for body in [
        page("<IsTruncated>true</IsTruncated>").as_str(),
        last.trim_end_matches("</ListBucketResult>"),
        "<html><body>Sign in</body></html>",
        "<Error><Code>InternalError</Code></Error>",
        "",
    ] {
        assert!(count_listed(&[body]).await.is_err(), "{body}");
    }
}

#[tokio::test]
async fn directory_without_objects_is_not_listed() {
    let (listener, store) = listen().await;
    let mut listing = store.list_directories("");
    let names = loop {
        tokio::select! {
            names = &mut listing => break names.unwrap(),
            (mut socket, head) = accept(&listener) => {
                let head = String::from_utf8(head).unwrap();
                let entries = if head.contains("delimiter") {
                    "<CommonPrefixes><Prefix>tiers/deleted/</Prefix></CommonPrefixes>\
                     <CommonPrefixes><Prefix>tiers/used/</Prefix></CommonPrefixes>"
                } else if head.contains("%2Fused%2F") {
                    "<Contents><Key>tiers/used/a</Key><Size>1</Size>\
                     <LastModified>2026-01-01T00:00:00Z</LastModified></Contents>"
                } else {
                    ""
                };
                let body = format!("<ListBucketResult>{entries}</ListBucketResult>");
                let head = format!("connection: close\r\ncontent-length: {}", body.len());
                let response = format!("HTTP/1.1 200 x\r\n{head}\r\n\r\n{body}");
                socket.write_all(response.as_bytes()).await.unwrap();
            }
        }
    };
    assert_eq!(names, ["used"]);
}

#[tokio::test]
async fn request_to_a_silent_server_times_out() {
    let (listener, store) = listen().await;
    let server = async {
        let socket = accept_request(&listener).await;
        tokio::time::pause();
        socket
    };
    let (result, _socket) = tokio::join!(store.get("key"), server);
    let error = result.unwrap_err();
    assert!(
        error.kind == ErrorKind::Unavailable && error.message.contains("no response"),
        "{error}"
    );
}

#[test]
fn unusable_keys_are_rejected_instead_of_falling_back_to_the_machine() {
    for secret in ["", "hunter2\n"] {
        let config = StoreConfig { credentials: keys(secret), ..config("http://127.0.0.1:1") };
        let error = config.open().unwrap_err();
        assert_eq!(error.kind, ErrorKind::Credentials);
        assert!(!format!("{error} {config:?}").contains("hunter2"));
    }
}

#[test]
fn bucket_goes_into_the_host_or_the_path() {
    for (endpoint, path_style, bucket, expected) in [
        (None, None, "events", "https://events.s3.us-east-1.amazonaws.com"),
        (None, None, "a.b", "https://s3.us-east-1.amazonaws.com/a.b"),
        (Some("http://[::1]:9000/"), None, "events", "http://[::1]:9000/events"),
        (Some("https://S3.test:443"), Some(false), "events", "https://events.s3.test"),
    ] {
        let config =
            StoreConfig { endpoint: endpoint.map(str::to_owned), path_style, ..config("") };
        assert_eq!(bucket_address(&config, bucket).unwrap(), expected);
    }
    for endpoint in ["", "s3:9000", "ftp://s3", "http://a:b@s3", "http://s3/a", "http://s3:99999"] {
        assert!(bucket_address(&config(endpoint), "events").is_err(), "{endpoint}");
    }
}
