//! Checks histories of message queues: every pushed message is acknowledged once or ends as a dead
//! letter, and is leased to one worker at a time.
//!
//! Producers and workers record what they requested and what the queue responded ([`Record`]). The
//! history ends when no message is ready, leased or delayed any more, and includes the dead
//! letters. Requests without a response are recorded as such; later records tell what became of
//! them:
//! - a push is retried with the same deduplication id until there is a response, so the message
//!   must exist once;
//! - an acknowledgement took effect unless the message was delivered again;
//! - a take may have leased messages that nobody received: for each queue, at most as many
//!   deliveries may be missing from the history as such takes asked for.
//!
//! The queue numbers the deliveries of a message, so most checks need no clock; only the one for
//! the duration of leases does.

mod groups;
mod record;
mod timeline;
mod verdict;

use std::collections::BTreeMap;

pub use record::{Action, DeadLetter, Delivery, History, Record};
pub use verdict::{Anomaly, AnomalyKind, Counts, Verdict};

use self::timeline::Timeline;

/// Finds every anomaly in `history`, in O(n log n) for n records.
pub fn check(history: &History) -> Verdict {
    let mut timelines = BTreeMap::<(&str, &str), Timeline<'_>>::new();
    for record in &history.records {
        timelines.entry((&record.queue, &record.message)).or_default().records.push(record);
    }
    for dead_letter in &history.dead {
        timelines
            .entry((&dead_letter.queue, &dead_letter.message))
            .or_default()
            .dead_letters
            .push(dead_letter);
    }
    let mut verdict = Verdict::default();
    // Deliveries that no worker recorded, by queue.
    let mut missing = BTreeMap::<&str, u64>::new();
    for ((queue, message), mut timeline) in timelines {
        timeline.records.sort_by_key(|record| (record.from, record.to));
        timeline.count(&mut verdict.counts);
        *missing.entry(queue).or_default() += timeline.missing();
        verdict.anomalies.extend(timeline.anomalies(history.deliveries_max).into_iter().map(
            |(kind, reason)| Anomaly {
                queue: queue.to_owned(),
                message: Some(message.to_owned()),
                kind,
                reason,
                records: timeline.records.iter().map(|record| (*record).clone()).collect(),
            },
        ));
    }
    verdict.anomalies.extend(groups::anomalies(history));
    verdict.counts.unknown += history.unanswered_takes.len() as u64;
    for (queue, missing) in missing {
        let requested = history.unanswered_takes.iter().filter(|(name, _)| name == queue);
        let most: u64 = requested.map(|(_, count)| count).sum();
        if missing > most {
            verdict.anomalies.push(Anomaly {
                queue: queue.to_owned(),
                message: None,
                kind: AnomalyKind::WrongDeliveryCount,
                reason: format!(
                    "no worker recorded {missing} deliveries, and takes without a response \
                     requested at most {most}"
                ),
                records: Vec::new(),
            });
        }
    }
    verdict
}
