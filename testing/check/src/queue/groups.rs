//! The order of FIFO groups. A message is delivered only when the queue is done with all those of
//! its group that have smaller ids. Nothing may be redriven.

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
        // Among the earlier messages: the last sign that one was still in the queue.
        let mut last: Option<&Record> = None;
        for records in messages.values() {
            let takes = records.iter().filter(|it| matches!(it.action, Action::Take { .. }));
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
                .filter(|it| is_alive(it))
                .chain(last)
                .max_by_key(|it| it.from);
        }
    }
    found
}

/// Whether the message was ready or leased when the queue executed this operation.
fn is_alive(record: &Record) -> bool {
    match record.action {
        Action::Push { .. } => false,
        Action::Take { .. } => true,
        Action::Acknowledge { accepted, .. } | Action::Return { accepted, .. } => {
            accepted == Some(true)
        }
    }
}
