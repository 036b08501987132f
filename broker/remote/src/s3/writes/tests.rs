//! The client against a mock on loopback, with the documented rules of several stores.

use std::collections::BTreeMap;
use std::time::Duration;

use bytes::Bytes;
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::TcpListener;
use tokio::time::Instant;

use crate::s3::tests::{accept, listen};
use crate::{ETag, ErrorKind, Store, StoreError, check_conditional_writes, diagnose};

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Rule {
    /// Amazon S3 with Object Lock, which implies versioning.
    NeedsChecksum,
    RejectsChecksum,
    /// Ceph.
    NeedsUnquotedTag,
    IgnoresUnquotedTag,
    RejectsEveryTag,
    /// Google Cloud Storage.
    IgnoresConditions,
    /// Cloudflare R2 and Google Cloud Storage.
    OneWritePerSecond,
    /// A bucket lock of Cloudflare R2.
    Retains,
}

struct Mock {
    rule: Rule,
    objects: BTreeMap<String, Vec<u8>>,
    written_at: BTreeMap<String, Instant>,
    bad_requests: usize,
}

/// A status, headers and a body.
type Response = (u16, String, Vec<u8>);

fn error(status: u16, code: &str) -> Response {
    let body = format!("<Error><Code>{code}</Code><Message>rejected</Message></Error>");
    (status, String::new(), body.into_bytes())
}

fn tag(content: &[u8]) -> String {
    format!("{:08x}", crc32fast::hash(content))
}

fn header<'a>(head: &'a str, name: &str) -> Option<&'a str> {
    head.lines().find_map(|line| line.strip_prefix(name)?.strip_prefix(": "))
}

impl Mock {
    fn new(rule: Rule) -> Self {
        Self { rule, objects: BTreeMap::new(), written_at: BTreeMap::new(), bad_requests: 0 }
    }

    async fn run<T>(&mut self, client: impl AsyncFnOnce(&dyn Store) -> T) -> T {
        let (listener, store) = listen().await;
        tokio::select! {
            result = client(&*store) => result,
            () = self.serve(&listener) => unreachable!("the mock serves until it is dropped"),
        }
    }

    async fn serve(&mut self, listener: &TcpListener) {
        loop {
            let (mut socket, head) = accept(listener).await;
            let head = String::from_utf8(head).unwrap();
            let mut body =
                vec![0; header(&head, "content-length").map_or(0, |it| it.parse().unwrap())];
            socket.read_exact(&mut body).await.unwrap();
            let (status, headers, body) = self.respond(&head, body);
            self.bad_requests += usize::from(status == 400);
            let head = format!(
                "HTTP/1.1 {status} x\r\nconnection: close\r\ncontent-length: {}\r\n{headers}\r\n",
                body.len()
            );
            socket.write_all(&[head.into_bytes(), body].concat()).await.unwrap();
        }
    }

    fn respond(&mut self, head: &str, body: Vec<u8>) -> Response {
        let mut words = head.split(' ');
        let (method, key) = (words.next().unwrap(), words.next().unwrap());
        if method == "GET" {
            return self.get(head, key);
        }
        if let Some(rejection) = self.rejection(head, method, key) {
            return rejection;
        }
        if method == "DELETE" {
            self.objects.remove(key);
            return (204, String::new(), Vec::new());
        }
        let mut headers = format!("etag: \"{}\"\r\n", tag(&body));
        if self.rule == Rule::NeedsChecksum {
            headers += "x-amz-version-id: 1\r\n";
        }
        self.objects.insert(key.to_owned(), body);
        (200, headers, Vec::new())
    }

    fn get(&self, head: &str, key: &str) -> Response {
        if key.contains("list-type=2") {
            return (200, String::new(), b"<ListBucketResult/>".to_vec());
        }
        let Some(content) = self.objects.get(key) else { return error(404, "NoSuchKey") };
        let headers = format!("etag: \"{}\"\r\n", tag(content));
        let Some(range) = header(head, "range") else { return (200, headers, content.clone()) };
        let range = range.trim_start_matches("bytes=");
        let (first, last) = range.split_once('-').unwrap();
        let part = content[first.parse::<usize>().unwrap()..=last.parse().unwrap()].to_vec();
        (206, format!("{headers}content-range: bytes {range}/{}\r\n", content.len()), part)
    }

    #[expect(clippy::disallowed_methods, reason = "the client waits in real time")]
    fn rejection(&mut self, head: &str, method: &str, key: &str) -> Option<Response> {
        let current = self.objects.get(key).map(Vec::as_slice).map(tag);
        let has_checksum = header(head, "x-amz-checksum-sha256").is_some();
        let if_match = header(head, "if-match");
        let is_quoted = if_match.map(|tag| tag.starts_with('"'));
        let failed = Some(error(412, "PreconditionFailed"));
        match self.rule {
            Rule::NeedsChecksum if method == "PUT" && !has_checksum => {
                return Some(error(400, "InvalidRequest"));
            }
            Rule::RejectsChecksum if has_checksum => return Some(error(400, "InvalidArgument")),
            Rule::NeedsUnquotedTag if is_quoted == Some(true) => return failed,
            Rule::IgnoresUnquotedTag if is_quoted == Some(false) => return None,
            Rule::RejectsEveryTag if if_match.is_some() => return failed,
            Rule::IgnoresConditions => return None,
            Rule::Retains if current.is_some() => {
                return Some(error(409, "ObjectLockedByBucketPolicy"));
            }
            Rule::OneWritePerSecond => {
                // Even a rejected request starts another second.
                let previous = self.written_at.insert(key.to_owned(), Instant::now());
                if previous.is_some_and(|at| at.elapsed() < Duration::from_secs(1)) {
                    return Some(error(429, "TooManyRequests"));
                }
            }
            _ => {}
        }
        let exists = header(head, "if-none-match").is_some() && current.is_some();
        let differs = if_match.is_some_and(|tag| Some(tag.trim_matches('"')) != current.as_deref());
        failed.filter(|_| exists || differs)
    }
}

async fn failed_steps(store: &dyn Store) -> Vec<(&'static str, ErrorKind)> {
    let checks = diagnose(store, "cluster").await;
    checks.into_iter().filter_map(|check| Some((check.name, check.error?.kind))).collect()
}

async fn probe(rule: Rule) -> Result<(), StoreError> {
    Mock::new(rule).run(async |store| check_conditional_writes(store, "probe").await).await
}

#[tokio::test]
async fn commit_succeeds_wherever_the_probe_passes() {
    for rule in [
        Rule::NeedsChecksum,
        Rule::RejectsChecksum,
        Rule::NeedsUnquotedTag,
        Rule::IgnoresUnquotedTag,
    ] {
        probe(rule).await.unwrap();
        let mut mock = Mock::new(rule);
        mock.run(async |store| {
            let write = async |content: &'static str, expected: Option<&ETag>| {
                store.put_if("index", Bytes::from(content), expected).await
            };
            let first = write("1", None).await.unwrap();
            let second = write("2", Some(&first)).await.unwrap();
            for stale in [None, Some(&first)] {
                let kind = write("lost update", stale).await.unwrap_err().kind;
                assert_eq!(kind, ErrorKind::Conflict, "{rule:?}");
            }
            write("3", Some(&second)).await.unwrap();
            assert_eq!(store.get("index").await.unwrap(), "3");
            assert!(failed_steps(store).await.is_empty(), "{rule:?}");
            assert_eq!(store.warning().is_some(), rule == Rule::NeedsChecksum);
        })
        .await;
        assert_eq!(mock.bad_requests, usize::from(rule == Rule::NeedsChecksum), "{rule:?}");
    }
}

#[tokio::test]
async fn probe_fails_wherever_a_commit_would_fail_or_be_unsafe() {
    for (rule, problem) in [
        (Rule::RejectsEveryTag, "rejects a correct If-Match"),
        (Rule::IgnoresConditions, "ignores If-None-Match"),
        (Rule::Retains, "a retention rule"),
    ] {
        let error = probe(rule).await.unwrap_err();
        assert!(error.message.contains(problem), "{rule:?}: {error}");
    }
}

#[tokio::test]
async fn tiering_needs_deletions_but_no_conditions() {
    assert!(
        Mock::new(Rule::IgnoresConditions).run(async |it| failed_steps(it).await).await.is_empty()
    );
    let failed = Mock::new(Rule::Retains).run(async |it| failed_steps(it).await).await;
    assert_eq!(failed, [("delete", ErrorKind::Denied)]);
}

#[tokio::test]
async fn throttled_write_and_deletion_are_repeated_after_a_second() {
    let mut mock = Mock::new(Rule::OneWritePerSecond);
    mock.run(async |store| {
        let first = store.put("key", Bytes::from("1")).await.unwrap();
        store.put_if("key", Bytes::from("2"), Some(&first)).await.unwrap();
        store.delete("key").await.unwrap();
    })
    .await;
    assert!(mock.objects.is_empty());
}
