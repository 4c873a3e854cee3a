//! Checks message queue histories. Every pushed message must either be acknowledged once or become
//! a dead letter, and must be leased to only one worker at a time.
//!
//! Producers and workers record their requests and the queue's responses ([`Record`]). The history
//! ends when no ready, leased or delayed messages remain, and it includes the dead letters.
//! Requests that got no response are recorded as such, and later records reveal what happened to
//! them:
//! - A push is retried with the same deduplication id until it gets a response, so the message must
//!   exist exactly once.
//! - An acknowledgement took effect unless the message was delivered again.
//! - A take may have leased messages that no worker received. For each queue, the number of
//!   deliveries missing from the history must not exceed the number of messages that these takes
//!   requested.
//!
//! The queue numbers the deliveries of each message, so most checks need no clock. Only the check
//! of lease durations does.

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
    // The number of deliveries that no worker recorded, by queue.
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

    // Takes that got no response are the only valid explanation for missing deliveries.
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
