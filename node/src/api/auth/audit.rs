//! The audit log, which writes one JSON object per line to standard output.
//!
//! Requests never wait for the log. Within each interval, repeats of an event are counted rather
//! than written. Each kind of event has its own limit, so that a flood of denials cannot hide a
//! change to a user.

use std::collections::HashMap;
use std::io::{self, Write};
use std::mem;
use std::net::{IpAddr, SocketAddr};
use std::sync::Mutex;
use std::time::Duration;

use flin_storage::mutex::lock;
use prometheus_client::metrics::counter::Counter;
use serde::Serialize;
use tokio::sync::Notify;
use tokio::time::{Instant, interval_at};
use tokio_util::sync::CancellationToken;
use tracing::warn;

const INTERVAL: Duration = Duration::from_secs(60);
/// The maximum number of distinct events of one kind per interval.
const EVENTS_MAX: usize = 1_000;

/// The origin of a request.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Client {
    /// The protocol: `resp`, `grpc` or `http`.
    pub(crate) protocol: &'static str,
    pub(crate) address: SocketAddr,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash, Serialize)]
#[serde(rename_all = "snake_case")]
pub(super) enum Kind {
    Login,
    LoginRefused,
    RequestRefused,
    Administration,
    UserChanged,
}

/// An action that a client performed.
#[derive(Clone, Debug, PartialEq, Eq, Hash, Serialize)]
pub(super) struct Event {
    audit: Kind,
    user: String,
    protocol: &'static str,
    client: IpAddr,
    #[serde(skip_serializing_if = "String::is_empty")]
    action: String,
    #[serde(skip_serializing_if = "String::is_empty")]
    detail: String,
}

impl Event {
    /// Creates an event. Neither `action` nor `detail` may contain a password, a password hash or a
    /// value.
    pub(super) fn new(kind: Kind, user: &str, client: Client, action: &str, detail: &str) -> Self {
        Event {
            audit: kind,
            user: user.to_owned(),
            protocol: client.protocol,
            client: client.address.ip().to_canonical(),
            action: action.to_owned(),
            detail: detail.to_owned(),
        }
    }
}

/// A log that buffers events until [`AuditLog::write`] writes them out.
#[derive(Debug)]
pub(super) struct AuditLog {
    /// A predicate that selects the kinds of events to record.
    filter: fn(Kind) -> bool,
    buffer: Mutex<Buffer>,
    filled: Notify,
    dropped: Counter,
}

/// The events of the current interval. The buffer stays bounded even if the output blocks, because
/// only the writer ends an interval.
#[derive(Debug, Default)]
struct Buffer {
    lines: String,
    /// The events seen in this interval, each with its number of repeats.
    repetitions: HashMap<Event, u64>,
    /// The number of events of each kind in this interval, excluding repeats.
    counts: HashMap<Kind, usize>,
}

impl AuditLog {
    /// Creates an audit log. `level` is the value of the `audit_log` setting.
    pub(super) fn new(level: &str, dropped: Counter) -> Self {
        let filter = match level {
            "off" => |_| false,
            "refusals" => |kind| matches!(kind, Kind::LoginRefused | Kind::RequestRefused),
            _ => |_| true,
        };
        AuditLog { filter, buffer: Mutex::default(), filled: Notify::new(), dropped }
    }

    pub(super) fn record(&self, event: Event) {
        if !(self.filter)(event.audit) {
            return;
        }
        let mut buffer = lock(&self.buffer);
        if let Some(repetitions) = buffer.repetitions.get_mut(&event) {
            *repetitions += 1;
        } else if buffer.insert(event) {
            self.filled.notify_one();
        } else {
            self.dropped.inc();
        }
    }

    /// Writes lines as they arrive, and flushes the remaining lines when `stop` is cancelled.
    pub(super) async fn write(&self, stop: CancellationToken) {
        let mut ends = interval_at(Instant::now() + INTERVAL, INTERVAL);
        loop {
            tokio::select! {
                () = stop.cancelled() => break,
                _ = ends.tick() => lock(&self.buffer).end_interval(),
                () = self.filled.notified() => {}
            }
            self.flush().await;
        }
        lock(&self.buffer).end_interval();
        self.flush().await;
    }

    async fn flush(&self) {
        let lines = mem::take(&mut lock(&self.buffer).lines);
        let write = move || io::stdout().write_all(lines.as_bytes());
        if let Ok(Err(error)) = tokio::task::spawn_blocking(write).await {
            warn!(%error, "cannot write the audit log");
        }
    }
}

impl Buffer {
    /// Adds an event. Returns false if its kind has exceeded the limit for this interval.
    fn insert(&mut self, event: Event) -> bool {
        let count = self.counts.entry(event.audit).or_default();
        *count += 1;
        if *count > EVENTS_MAX {
            return false;
        }
        self.push_line(&event, 1);
        // Never coalesce user changes, because their order matters.
        if event.audit != Kind::UserChanged {
            self.repetitions.insert(event, 0);
        }
        true
    }

    fn end_interval(&mut self) {
        for (event, count) in mem::take(&mut self.repetitions) {
            if count > 0 {
                self.push_line(&event, count);
            }
        }
        for (kind, count) in mem::take(&mut self.counts) {
            if count > EVENTS_MAX {
                let dropped = serde_json::json!({ "audit": "dropped", "detail": kind });
                self.push_line(&dropped, (count - EVENTS_MAX) as u64);
            }
        }
    }

    fn push_line(&mut self, event: &impl Serialize, count: u64) {
        #[derive(Serialize)]
        struct Line<E> {
            time: String,
            #[serde(flatten)]
            event: E,
            count: u64,
        }
        let line = Line { time: format!("{:.3}", jiff::Timestamp::now()), event, count };
        self.lines += &serde_json::to_string(&line).expect("strings and numbers serialize");
        self.lines.push('\n');
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn lines(
        level: &str,
        events: impl IntoIterator<Item = (Kind, usize)>,
    ) -> Vec<serde_json::Value> {
        let log = AuditLog::new(level, Counter::default());
        let client = Client { protocol: "resp", address: ([127, 0, 0, 1], 1).into() };
        for (kind, number) in events {
            log.record(Event::new(kind, "ada", client, "", &format!("\"\n{number}")));
        }
        lock(&log.buffer).end_interval();
        lock(&log.buffer)
            .lines
            .lines()
            .map(|line| line.parse().expect("each line is JSON"))
            .collect()
    }

    #[test]
    fn repetitions_are_counted() {
        let lines = lines("all", [(Kind::Login, 0); 50]);
        assert_eq!(lines.iter().map(|line| line["count"].clone()).collect::<Vec<_>>(), [1, 49]);
    }

    #[test]
    fn flood_is_truncated_without_hiding_other_event_kinds() {
        let flood = (0..EVENTS_MAX + 7).map(|number| (Kind::RequestRefused, number));
        let lines = lines("all", flood.chain([(Kind::UserChanged, 0)]));
        let [change, dropped] = &lines[EVENTS_MAX..] else { panic!("{} lines", lines.len()) };
        assert_eq!(change["audit"], "user_changed");
        assert_eq!(dropped["count"], 7);
    }

    #[test]
    fn setting_chooses_the_kinds() {
        let count = |level| lines(level, [(Kind::Login, 0), (Kind::LoginRefused, 0)]).len();
        assert_eq!(["off", "refusals", "all"].map(count), [0, 1, 2]);
    }
}
