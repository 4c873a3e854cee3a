//! The audit log: one JSON object a line, on standard output.
//!
//! Requests never wait for it. Within an interval, repetitions of an event are counted instead of
//! written, and each kind of event has a limit of its own, so that a flood of refusals cannot hide
//! the change of a user.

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
/// The most different events of one kind in an interval.
const EVENTS_MAX: usize = 1_000;

/// Where a request comes from.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Client {
    /// `resp`, `grpc` or `http`.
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

/// Something that a client did.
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
    /// Neither `action` nor `detail` may contain a password, its hash, or a value.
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

/// Collects events until [`AuditLog::write`] writes them.
#[derive(Debug)]
pub(super) struct AuditLog {
    /// Whether a kind is recorded.
    filter: fn(Kind) -> bool,
    buffer: Mutex<Buffer>,
    filled: Notify,
    dropped: Counter,
}

/// It is bounded even if the output blocks, because only the writer ends an interval.
#[derive(Debug, Default)]
struct Buffer {
    lines: String,
    /// The events of this interval, and how often each came again.
    repetitions: HashMap<Event, u64>,
    /// How many events of this interval were not repetitions.
    counts: HashMap<Kind, usize>,
}

impl AuditLog {
    /// `level` is the setting `audit_log`.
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

    /// Writes the lines as they come, and the last ones at `stop`.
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
    /// Returns false if there were too many of its kind.
    fn insert(&mut self, event: Event) -> bool {
        let count = self.counts.entry(event.audit).or_default();
        *count += 1;
        if *count > EVENTS_MAX {
            return false;
        }
        self.push_line(&event, 1);
        // The order of changes matters.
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
        self.lines += &serde_json::to_string(&line).expect("strings and numbers are always JSON");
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
    fn flood_is_cut_off_and_hides_no_other_kind() {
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
