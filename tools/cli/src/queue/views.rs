//! What `flin queue` prints, as tables and as JSON.

use std::collections::BTreeMap;

use flin_proto::keys::messages_response::Message as ReceivedMessage;
use flin_proto::keys::{Lengths, QueueSettings};
use serde::Serialize;

use crate::data::Data;
use crate::output::{NONE, Printable, columns, facts};

#[derive(Debug, Serialize)]
#[serde(rename_all = "camelCase")]
pub(super) struct Overview {
    ready: u64,
    leased: u64,
    delayed: u64,
    dead: u64,
    #[serde(flatten)]
    settings: Settings,
}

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
}

impl Overview {
    pub(super) fn of(lengths: &Lengths, settings: &QueueSettings) -> Self {
        let Lengths { ready, leased, delayed, dead } = *lengths;
        Overview { ready, leased, delayed, dead, settings: Settings::of(settings) }
    }
}

impl Printable for Overview {
    fn table(&self) -> String {
        let lengths = [
            ("Ready", self.ready.to_string()),
            ("Leased", self.leased.to_string()),
            ("Delayed", self.delayed.to_string()),
            ("Dead", self.dead.to_string()),
        ];
        facts(&lengths.into_iter().chain(self.settings.facts()).collect::<Vec<_>>())
    }
}

impl Settings {
    pub(super) fn of(settings: &QueueSettings) -> Self {
        Settings {
            max_deliveries: settings.max_deliveries(),
            visibility_ms: settings.visibility_ms(),
            retention_ms: settings.retention_ms(),
            max_length: settings.max_length(),
            drop_oldest: settings.drop_oldest(),
            deduplication_ms: settings.deduplication_ms(),
            shards: settings.shards(),
        }
    }

    fn facts(&self) -> [(&'static str, String); 7] {
        [
            ("max-deliveries", self.max_deliveries.to_string()),
            ("visibility-ms", self.visibility_ms.to_string()),
            ("retention-ms", self.retention_ms.to_string()),
            ("max-length", self.max_length.to_string()),
            ("drop-oldest", u64::from(self.drop_oldest).to_string()),
            ("deduplication-ms", self.deduplication_ms.to_string()),
            ("shards", self.shards.to_string()),
        ]
    }
}

impl Printable for Settings {
    fn table(&self) -> String {
        facts(&self.facts())
    }
}

#[derive(Debug, Serialize)]
#[serde(transparent)]
pub(super) struct Messages(Vec<MessageRow>);

/// A message.
#[derive(Debug, Serialize)]
struct MessageRow {
    id: u64,
    receipt: String,
    deliveries: u32,
    reason: String,
    payload: Data,
    headers: BTreeMap<String, String>,
}

impl Messages {
    pub(super) fn of(messages: Vec<ReceivedMessage>) -> Self {
        Messages(messages.into_iter().map(MessageRow::of).collect())
    }
}

impl MessageRow {
    fn of(told: ReceivedMessage) -> Self {
        MessageRow {
            id: told.id,
            receipt: told.receipt,
            deliveries: told.deliveries,
            reason: told.reason,
            payload: Data(told.payload),
            headers: told.headers.into_iter().collect(),
        }
    }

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

impl Printable for Messages {
    fn table(&self) -> String {
        let names = ["ID", "RECEIPT", "DELIVERIES", "REASON", "PAYLOAD"];
        columns(&names, &["ID", "DELIVERIES"], self.0.iter().map(MessageRow::row))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn messages_are_a_table_for_people_and_a_list_for_programs() {
        let told = ReceivedMessage {
            id: 7,
            receipt: "7-1".into(),
            payload: "a\nb".into(),
            deliveries: 1,
            ..ReceivedMessage::default()
        };
        let messages = Messages::of(vec![told]);
        let table =
            "ID  RECEIPT  DELIVERIES  REASON  PAYLOAD\n 7  7-1               1  -       a\\nb\n";
        assert_eq!(messages.table(), table);
        let json = serde_json::to_value(&messages).unwrap();
        assert_eq!((&json[0]["receipt"], &json[0]["payload"]), (&"7-1".into(), &"a\nb".into()));
    }
}
