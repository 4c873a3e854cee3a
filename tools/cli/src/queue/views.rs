//! The table and JSON output of `flin queue`.

use std::collections::BTreeMap;

use flin_proto::keys::messages_response::Message as ReceivedMessage;
use flin_proto::keys::{Lengths, QueueSettings};
use serde::Serialize;

use crate::data::Data;
use crate::output::{NONE, Printable, columns, key_value_table};

#[derive(Debug, Serialize)]
pub(super) struct Overview {
    #[serde(flatten)]
    pub(super) lengths: Lengths,
    #[serde(flatten)]
    pub(super) settings: QueueSettings,
}

impl Printable for Overview {
    fn table(&self) -> String {
        let mut lines = vec![
            ("Ready", self.lengths.ready.to_string()),
            ("Leased", self.lengths.leased.to_string()),
            ("Delayed", self.lengths.delayed.to_string()),
            ("Dead", self.lengths.dead.to_string()),
        ];
        lines.extend(setting_lines(&self.settings));
        key_value_table(&lines)
    }
}

impl Printable for QueueSettings {
    fn table(&self) -> String {
        key_value_table(&setting_lines(self))
    }
}

fn setting_lines(settings: &QueueSettings) -> [(&'static str, String); 9] {
    [
        ("max-deliveries", settings.max_deliveries().to_string()),
        ("visibility-ms", settings.visibility_ms().to_string()),
        ("retention-ms", settings.retention_ms().to_string()),
        ("max-length", settings.max_length().to_string()),
        ("drop-oldest", u64::from(settings.drop_oldest()).to_string()),
        ("deduplication-ms", settings.deduplication_ms().to_string()),
        ("shards", settings.shards().to_string()),
        ("retry-delay-ms", settings.retry_delay_ms().to_string()),
        ("retry-delay-max-ms", settings.retry_delay_max_ms().to_string()),
    ]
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
