//! Checks the delivery order within FIFO groups. A message may only be delivered once the queue is
//! done with all messages in its group that have smaller ids. The history must not contain
//! redrives.

use std::collections::BTreeMap;

use super::record::{Action, History, Record};
use super::verdict::{Anomaly, AnomalyKind};

pub(super) fn anomalies(history: &History) -> Vec<Anomaly> {
    let mut groups = BTreeMap::<(&str, &str), BTreeMap<u64, Vec<&Record>>>::new();
    for record in &history.records {
        if let Some((group, id)) = history.groups.get(&record.message).zip(record.action.id()) {
            groups.entry((&record.queue, group)).or_default().entry(id).or_default().push(record);
        }
    }

    let mut found = Vec::new();
    for ((queue, group), messages) in groups {
        // The latest record which proves that one of the earlier messages was still in the queue.
        let mut last: Option<&Record> = None;
        for records in messages.values() {
            let takes =
                records.iter().filter(|record| matches!(record.action, Action::Take { .. }));
            if let Some((earlier, take)) = last.zip(takes.min_by_key(|take| take.to))
                && take.to < earlier.from
            {
                found.push(Anomaly {
                    queue: queue.to_owned(),
                    message: Some(take.message.clone()),
                    kind: AnomalyKind::GroupOutOfOrder,
                    reason: format!(
                        "it was delivered before {} of the group {group} was done",
                        earlier.message
                    ),
                    records: vec![(*take).clone(), earlier.clone()],
                });
            }

            last = records
                .iter()
                .copied()
                .filter(|record| proves_message_in_queue(record))
                .chain(last)
                .max_by_key(|record| record.from);
        }
    }
    found
}

/// Returns whether the record proves that the message was ready or leased when the queue executed
/// the operation.
fn proves_message_in_queue(record: &Record) -> bool {
    match record.action {
        Action::Push { .. } => false,
        Action::Take { .. } => true,
        Action::Acknowledge { accepted, .. } | Action::Return { accepted, .. } => {
            accepted == Some(true)
        }
    }
}
