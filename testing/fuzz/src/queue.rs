//! Generates writes to queues.

use bytes::Bytes;
use flin_data::operation::{
    Job, Message, QueueMessage, QueueSetting, QueueWrite, Receipt, Reply, ScheduleChange, Taker,
    Uniqueness, Write,
};

use crate::input::Input;

/// The receipts that queues have issued, oldest first. A fuzzer would almost never guess one.
#[derive(Debug, Default)]
pub struct Leases(Vec<Receipt>);

impl Leases {
    /// Collects the receipts from the reply to `write`.
    pub fn observe(&mut self, write: &Write, reply: Reply) {
        let Write::Queue { write: QueueWrite::Lease { .. }, .. } = write else { return };
        let Reply::Array(mut messages) = reply else { return };

        for note in messages.iter_mut().filter_map(QueueMessage::note_mut) {
            let text = str::from_utf8(note).expect("a receipt is text");
            self.0.push(text.parse().expect("a queue issues valid receipts"));
        }
    }

    /// Replaces each placeholder in `write` with a real receipt. A placeholder's id counts back
    /// from the latest receipt.
    pub fn resolve(&self, write: &mut Write) {
        let Write::Queue { write, .. } = write else { return };
        let (QueueWrite::Acknowledge { receipts }
        | QueueWrite::Return { receipts, .. }
        | QueueWrite::Postpone { receipts, .. }
        | QueueWrite::Reject { receipts, .. }
        | QueueWrite::Extend { receipts, .. }) = write
        else {
            return;
        };

        for receipt in receipts {
            *receipt = *self.0.iter().nth_back(receipt.id as usize).unwrap_or(receipt);
        }
    }
}

/// Generates a write to a queue. Names come from a small set, so that jobs conflict and requests
/// are repeated. The receipts are placeholders for [`Leases::resolve`].
pub fn write(input: &mut Input<'_>) -> QueueWrite {
    let ms = input.below(20) as u64;
    let reason = Bytes::new();

    match input.below(16) {
        0..4 => {
            let jobs = (0..input.below(4)).map(|_| job(input)).collect();
            QueueWrite::Add { jobs, to_shard: false }
        }
        4 => QueueWrite::Cancel { job_id: name(input) },
        5 => QueueWrite::Lease { count: 2, visible_ms: Some(ms), taker: None },
        6 | 7 => {
            let name = name(input);
            let taker = Taker { name, sequence: input.below(4) as u64, is_retry: input.flag() };
            QueueWrite::Lease { count: 2, visible_ms: Some(1 + ms * 10), taker: Some(taker) }
        }
        8 => QueueWrite::Acknowledge { receipts: receipts(input) },
        9 => QueueWrite::Return { receipts: receipts(input), delay_ms: ms, reason },
        10 => QueueWrite::Postpone { receipts: receipts(input), delay_ms: ms },
        11 => QueueWrite::Reject { receipts: receipts(input), reason },
        12 => QueueWrite::Extend { receipts: receipts(input), visible_ms: ms },
        13 => QueueWrite::Redrive { count: 2, after: 0, reason },
        14 if input.flag() => QueueWrite::Purge,
        _ => {
            let settings = (0..input.below(3)).map(|_| setting(input)).collect();
            let schedule = input.flag().then(|| ScheduleChange {
                cron: input.choose(&["", "* * * * * *", "invalid"]).parse().ok(),
                payload: input.flag().then(|| name(input)),
            });
            QueueWrite::Configure { settings, schedule: schedule.map(Box::new) }
        }
    }
}

fn job(input: &mut Input<'_>) -> Job {
    let message = Message {
        payload: name(input),
        headers: Vec::new(),
        deduplication: (!input.flag()).then(|| name(input)),
        group: input.flag().then(|| name(input)),
    };
    Job {
        message,
        uniqueness: *input.choose(&[Uniqueness::Recent, Uniqueness::Unique, Uniqueness::Replace]),
        priority: input.below(2) as u8,
        delay_ms: input.below(3) as u64 * 10,
        ttl_ms: input.flag().then_some(90),
        timeout_ms: input.below(3) as u64 * 20,
        token: input.flag().then(|| name(input)),
    }
}

fn setting(input: &mut Input<'_>) -> (QueueSetting, u64) {
    (*input.choose(&QueueSetting::ALL), *input.choose(&[0, 1, 2, 50]))
}

fn receipts(input: &mut Input<'_>) -> Vec<Receipt> {
    let count = 1 + input.below(2);
    (0..count).map(|_| Receipt { id: input.below(4) as u64, delivery: 0 }).collect()
}

fn name(input: &mut Input<'_>) -> Bytes {
    Bytes::from_static(*input.choose(&[b"x", b"y", b"z"]))
}
