//! Tests the request spans that an application using OpenTelemetry sees.

use std::io::{Result, Write};
use std::sync::{Arc, Mutex};

use serde_json::Value;
use tracing::Dispatch;
use tracing::subscriber::NoSubscriber;
use tracing_subscriber::fmt::format::FmtSpan;

use crate::processes::cluster::Cluster;

#[derive(Clone, Default)]
struct Log(Arc<Mutex<Vec<u8>>>);

impl Write for Log {
    fn write(&mut self, bytes: &[u8]) -> Result<usize> {
        self.0.lock().unwrap().write(bytes)
    }

    fn flush(&mut self) -> Result<()> {
        Ok(())
    }
}

#[tokio::test]
#[ignore = "needs running nodes"]
async fn every_request_has_a_span_that_records_its_outcome() {
    let (_cluster, client) = Cluster::client().await;
    let log = Log::default();
    let writer = log.clone();
    let subscriber = tracing_subscriber::fmt()
        .json()
        .with_env_filter("flin_client=debug")
        .with_span_events(FmtSpan::CLOSE)
        .with_writer(move || writer.clone())
        .finish();
    // With only one subscriber, `tracing` disables a span for all threads if another test's thread
    // reaches it first. A second subscriber prevents that.
    let _second = Dispatch::new(NoSubscriber::new());
    let guard = tracing::subscriber::set_default(subscriber);

    client.set("traces/text", "a").await.unwrap();
    let refused = client.queue("traces/text").push("b").await.unwrap_err();
    drop(guard);

    let log = String::from_utf8(log.0.lock().unwrap().clone()).unwrap();
    let spans = log.lines().map(|line| serde_json::from_str::<Value>(line).unwrap());
    // Keep only the span-close events, because retry messages may appear between them.
    let ends = spans.filter(|line| line["fields"]["message"] == "close");
    let spans: Vec<_> = ends.map(|line| line["span"].clone()).collect();
    let told = |name| spans.iter().map(|span| span[name].as_str()).collect::<Vec<_>>();
    assert_eq!(told("otel.name"), [Some("SET"), Some("Q.PUSH")], "{log}");
    assert_eq!(told("otel.status_code"), [None, Some("ERROR")]);
    assert_eq!(told("otel.status_description"), [None, Some(&*refused.to_string())]);
}
