//! The table and JSON output of `flin queue`.

use std::collections::BTreeMap;

use flin_data::operation::Cron;
use flin_proto::keys::find_response;
use flin_proto::keys::messages_response::Message as ReceivedMessage;
use flin_proto::keys::{Lengths, QueueSettings};
use jiff::Timestamp;
use serde::Serialize;

use crate::data::Data;
use crate::output::{NONE, Printable, columns, key_value_table, non_empty, or_none};

#[derive(Debug, Serialize)]
pub(super) struct Overview {
    #[serde(flatten)]
    pub(super) lengths: Lengths,
    #[serde(flatten)]
    pub(super) settings: Settings,
}

impl Printable for Overview {
    fn table(&self) -> String {
        let mut lines = vec![
            ("Ready", self.lengths.ready.to_string()),
            ("Leased", self.lengths.leased.to_string()),
            ("Delayed", self.lengths.delayed.to_string()),
            ("Dead", self.lengths.dead.to_string()),
        ];
        lines.extend(self.settings.lines());
        key_value_table(&lines)
    }
}

/// A queue's settings.
#[derive(Debug, Serialize)]
#[serde(rename_all = "camelCase")]
pub(super) struct Settings {
    max_deliveries: u64,
    visibility_ms: u64,
    retention_ms: u64,
    max_length: u64,
    drop_oldest: bool,
    deduplication_ms: u64,
    shards: u64,
    retry_delay_ms: u64,
    retry_delay_max_ms: u64,
    paused: bool,
    max_leased: u64,
    dead_retention_ms: u64,
    timeout_ms: u64,
    schedule: String,
    schedule_payload: Data,
    next_tick_ms: Option<u64>,
}

impl From<QueueSettings> for Settings {
    fn from(settings: QueueSettings) -> Settings {
        Settings {
            max_deliveries: settings.max_deliveries(),
            visibility_ms: settings.visibility_ms(),
            retention_ms: settings.retention_ms(),
            max_length: settings.max_length(),
            drop_oldest: settings.drop_oldest(),
            deduplication_ms: settings.deduplication_ms(),
            shards: settings.shards(),
            retry_delay_ms: settings.retry_delay_ms(),
            retry_delay_max_ms: settings.retry_delay_max_ms(),
            paused: settings.paused(),
            max_leased: settings.max_leased(),
            dead_retention_ms: settings.dead_retention_ms(),
            timeout_ms: settings.timeout_ms(),
            next_tick_ms: next_tick_ms(settings.schedule()),
            schedule: settings.schedule.unwrap_or_default(),
            schedule_payload: Data(settings.schedule_payload.unwrap_or_default()),
        }
    }
}

/// Returns the Unix time of the next tick of `schedule`, or `None` if the queue has no schedule.
fn next_tick_ms(schedule: &str) -> Option<u64> {
    let now_ms = Timestamp::now().as_millisecond().cast_unsigned();
    schedule.parse::<Cron>().ok()?.next_after(now_ms)
}

impl Settings {
    fn lines(&self) -> Vec<(&'static str, String)> {
        let text = |text: String| or_none(non_empty(text).as_ref());
        let mut lines = vec![
            ("max-deliveries", self.max_deliveries.to_string()),
            ("visibility-ms", self.visibility_ms.to_string()),
            ("retention-ms", self.retention_ms.to_string()),
            ("max-length", self.max_length.to_string()),
            ("drop-oldest", u64::from(self.drop_oldest).to_string()),
            ("deduplication-ms", self.deduplication_ms.to_string()),
            ("shards", self.shards.to_string()),
            ("retry-delay-ms", self.retry_delay_ms.to_string()),
            ("retry-delay-max-ms", self.retry_delay_max_ms.to_string()),
            ("paused", u64::from(self.paused).to_string()),
            ("max-leased", self.max_leased.to_string()),
            ("dead-retention-ms", self.dead_retention_ms.to_string()),
            ("timeout-ms", self.timeout_ms.to_string()),
            ("schedule", text(self.schedule.clone())),
            ("schedule-payload", text(self.schedule_payload.to_string())),
        ];

        if let Some(ms) = self.next_tick_ms
            && let Ok(time) = Timestamp::from_millisecond(ms.cast_signed())
        {
            lines.push(("next-tick", time.to_string()));
        }
        lines
    }
}

impl Printable for Settings {
    fn table(&self) -> String {
        key_value_table(&self.lines())
    }
}

/// The result of `pause` and `resume`.
#[derive(Debug, Serialize)]
pub(super) struct PauseState {
    #[serde(skip)]
    pub(super) queue: Data,
    pub(super) paused: bool,
}

impl Printable for PauseState {
    fn table(&self) -> String {
        format!("queue `{}` {}\n", self.queue, if self.paused { "paused" } else { "resumed" })
    }
}

/// The result of `find`.
#[derive(Debug, Serialize)]
#[serde(rename_all = "camelCase")]
pub(super) struct FoundMessage {
    id: u64,
    state: String,
    priority: u32,
    deliveries: u32,
    until_ms: Option<u64>,
    reason: String,
    payload: Data,
    headers: BTreeMap<String, String>,
}

impl From<find_response::Message> for FoundMessage {
    fn from(message: find_response::Message) -> FoundMessage {
        FoundMessage {
            id: message.id,
            state: message.state,
            priority: message.priority,
            deliveries: message.deliveries,
            until_ms: (message.until_ms > 0).then_some(message.until_ms),
            reason: message.reason,
            payload: Data(message.payload),
            headers: message.headers.into_iter().collect(),
        }
    }
}

impl Printable for FoundMessage {
    fn table(&self) -> String {
        // Producers and workers choose these texts, so they may contain control characters.
        let escaped = |text: String| Data(text.into()).to_string();
        let until = self.until_ms.and_then(|ms| Timestamp::from_millisecond(ms.cast_signed()).ok());

        let mut lines = vec![
            ("Id", self.id.to_string()),
            ("State", self.state.clone()),
            ("Until", or_none(until.map(|time| time.to_string()).as_ref())),
            ("Priority", self.priority.to_string()),
            ("Deliveries", self.deliveries.to_string()),
            ("Reason", or_none(non_empty(escaped(self.reason.clone())).as_ref())),
            ("Payload", self.payload.to_string()),
        ];
        let header = |(name, value)| ("Header", escaped(format!("{name}: {value}")));
        lines.extend(self.headers.iter().map(header));
        key_value_table(&lines)
    }
}

/// A message prepared for output, with its payload as text where possible and its headers sorted.
#[derive(Debug, Serialize)]
pub(super) struct MessageRow {
    id: u64,
    receipt: String,
    deliveries: u32,
    reason: String,
    payload: Data,
    headers: BTreeMap<String, String>,
}

pub(super) fn rows(messages: Vec<ReceivedMessage>) -> Vec<MessageRow> {
    let row = |ReceivedMessage { id, receipt, deliveries, reason, payload, headers, .. }| {
        let payload = Data(payload);
        let headers = headers.into_iter().collect();
        MessageRow { id, receipt, deliveries, reason, payload, headers }
    };
    messages.into_iter().map(row).collect()
}

impl MessageRow {
    fn row(&self) -> Vec<String> {
        let or_none = |text: &String| if text.is_empty() { NONE.to_owned() } else { text.clone() };
        vec![
            self.id.to_string(),
            or_none(&self.receipt),
            self.deliveries.to_string(),
            or_none(&self.reason),
            self.payload.to_string(),
        ]
    }
}

impl Printable for Vec<MessageRow> {
    fn table(&self) -> String {
        let names = ["ID", "RECEIPT", "DELIVERIES", "REASON", "PAYLOAD"];
        columns(&names, &["ID", "DELIVERIES"], self.iter().map(MessageRow::row))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn messages_are_a_table_in_human_output_and_a_list_in_machine_output() {
        let received = ReceivedMessage {
            id: 7,
            receipt: "7-1".into(),
            payload: "a\nb".into(),
            deliveries: 1,
            ..ReceivedMessage::default()
        };
        let messages = rows(vec![received]);
        let table =
            "ID  RECEIPT  DELIVERIES  REASON  PAYLOAD\n 7  7-1               1  -       a\\nb\n";
        assert_eq!(messages.table(), table);
        let json = serde_json::to_value(&messages).unwrap();
        assert_eq!((&json[0]["receipt"], &json[0]["payload"]), (&"7-1".into(), &"a\nb".into()));
    }
}
