//! Trace export over OTLP/HTTP to a mock collector.

use std::sync::Arc;

use parking_lot::Mutex;
use tokio::net::TcpListener;

use super::*;

const TRACE: &str = "0af7651916cd43dd8448eb211c80319c";
const PARENT: &str = "b7ad6b7169203331";

/// A mock collector that stores the spans it receives.
struct Collector {
    address: String,
    spans: Arc<Mutex<Vec<Value>>>,
}

impl Collector {
    async fn start() -> Self {
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let address = format!("http://otel:secret@{}", listener.local_addr().unwrap());
        let spans = Arc::new(Mutex::new(Vec::new()));
        tokio::runtime::Handle::current().spawn(take(listener, Arc::clone(&spans)));
        Self { address, spans }
    }

    /// Waits for a span with this name and returns it.
    async fn span(&self, name: &str) -> Value {
        let find = || self.spans.lock().iter().find(|span| span["name"] == name).cloned();
        until(format!("there is a span {name}"), async || find().is_some()).await;
        find().unwrap()
    }
}

async fn take(listener: TcpListener, spans: Arc<Mutex<Vec<Value>>>) {
    let mut is_overloaded = true;
    loop {
        let (stream, _) = listener.accept().await.unwrap();
        let mut stream = BufReader::new(stream);
        let (mut head, mut length) = (String::new(), 0);
        while !head.ends_with("\r\n\r\n") {
            let begin = head.len();
            stream.read_line(&mut head).await.unwrap();
            let line = head[begin..].to_lowercase();
            if let Some(bytes) = line.strip_prefix("content-length:") {
                length = bytes.trim().parse().unwrap();
            }
        }
        assert!(head.starts_with("POST /v1/traces HTTP/1.1\r\n"), "{head}");
        let mut body = vec![0; length];
        stream.read_exact(&mut body).await.unwrap();
        assert!(head.contains("authorization: Basic b3RlbDpzZWNyZXQ=\r\n"), "{head}");
        assert!(!head.contains("secret"), "{head}");
        // The first request is rejected, so its spans arrive only if the broker retries.
        if std::mem::take(&mut is_overloaded) {
            let response =
                b"HTTP/1.1 503 Unavailable\r\nretry-after: 0\r\ncontent-length: 0\r\n\r\n";
            stream.write_all(response).await.unwrap();
            continue;
        }
        let message: Value = serde_json::from_slice(&body).unwrap();
        let resource = &message["resourceSpans"][0];
        assert_eq!(resource["resource"]["attributes"][0]["value"]["stringValue"], "highwater");
        let new = resource["scopeSpans"][0]["spans"].as_array().unwrap().clone();
        spans.lock().extend(new);
        stream.write_all(b"HTTP/1.1 200 OK\r\ncontent-length: 2\r\n\r\n{}").await.unwrap();
    }
}

#[tokio::test]
async fn broker_continues_a_sampled_trace() {
    let collector = Collector::start().await;
    let broker = TestBroker::start_with(|config| {
        config.web.listen = Some("127.0.0.1:0".into());
        config.traces.otlp = Some(collector.address.clone());
    })
    .await;
    broker.clients().create_topic("orders", 1).await;
    let address = broker.broker.web_addr().unwrap();
    let site = WebBroker { broker, address };
    let publish = async |topic: &str, flags: &str| {
        let head = format!(
            "traceparent: 00-{TRACE}-{PARENT}-{flags}\r\ntracestate: a=1\r\ncontent-type: text/plain\r\n"
        );
        site.send_request("POST", &format!("/v1/topics/{topic}/events"), &head, "tea").await.code
    };
    assert_eq!(publish("orders", "00").await, 201, "this trace is not sampled");
    assert_eq!(publish("orders", "01").await, 201);
    let span = collector.span("http/publish").await;
    assert_eq!((&span["traceId"], &span["parentSpanId"]), (&json!(TRACE), &json!(PARENT)));
    assert_eq!(span["traceState"], "a=1");
    let time = |value: &Value| value.as_str().unwrap().parse::<i64>().unwrap();
    let (began, ended) = (time(&span["startTimeUnixNano"]), time(&span["endTimeUnixNano"]));
    assert!(began < ended, "{span}");
    let events = span["events"].as_array().unwrap();
    let names: Vec<&Value> = events.iter().map(|event| &event["name"]).collect();
    assert_eq!(names, ["appended", "acknowledged"]);
    assert!(time(&events[1]["timeUnixNano"]) <= ended, "{span}");
    assert_eq!(span["status"], json!({}));

    let mut request = tonic::Request::new(v1::TopicServiceGetRequest { name: "missing".into() });
    let trace = format!("00-{TRACE}-{PARENT}-01").parse().unwrap();
    request.metadata_mut().insert("traceparent", trace);
    site.broker.clients().topics().get(request).await.unwrap_err();
    let span = collector.span("TopicService/Get").await;
    assert_eq!(span["status"], json!({"code": 2}));
    assert_eq!(collector.spans.lock().len(), 2, "the unsampled call has no span");
}
