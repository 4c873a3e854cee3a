//! The workers, which lease messages and acknowledge most of them.

use std::sync::atomic::Ordering;

use anyhow::{Result, anyhow, bail};
use flin_bench::client::{Answer, Message};
use flin_check::queue::{Action, Delivery, Record};
use tokio::time::sleep;

use super::recording_client::{PAUSE, RecordingClient, RequestLog, Stage};

/// The number of messages that a worker takes at a time.
const TAKE_COUNT: u64 = 3;
/// The lease duration of each message.
const LEASE_MS: u64 = 5_000;
/// The amount by which a measured lease may be shorter than requested, because queues count in
/// milliseconds and clocks get adjusted.
const CLOCK_ERROR_US: u64 = 20_000;
/// How long a worker waits for a message.
const WAIT_MS: u64 = 1_000;
/// The redelivery delay of a returned message.
const DELAY_MS: u64 = 200;

/// The action that a worker takes on a delivery.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Disposition {
    Done,
    Returned,
    /// The worker disconnects without acknowledging or returning the message.
    Abandoned,
}

impl Disposition {
    /// Decides what to do with a delivery. Out of every 50 messages, one always fails and three
    /// fail once.
    fn for_delivery(name: &str, delivery: u32) -> Self {
        let number: u32 = name.split('.').next_back().and_then(|n| n.parse().ok()).unwrap_or(0);
        match (number % 50, delivery) {
            (7, _) | (11 | 31, 1) => Self::Returned,
            (23, 1) => Self::Abandoned,
            _ => Self::Done,
        }
    }
}

/// Takes messages from a queue until all queues are empty.
///
/// # Errors
/// Fails if a request is rejected or never answered, or if a reply does not contain valid messages.
pub(super) async fn work(mut client: RecordingClient<'_>, queue: &str) -> Result<RequestLog> {
    let [count, lease, wait] = [TAKE_COUNT, LEASE_MS, WAIT_MS].map(|number| number.to_string());
    let take: [&[u8]; 7] = [
        b"Q.TAKE",
        b"COUNT",
        count.as_bytes(),
        b"VISIBLE",
        lease.as_bytes(),
        b"WAIT",
        wait.as_bytes(),
    ];

    while client.state.stage.get() != Stage::Over {
        let (from, answer) = client.call(queue, &take).await;
        let taken = match answer {
            Answer::Done(answer) => {
                Message::all(&answer).map_err(|why| anyhow!("{queue}: {why}"))?
            }
            Answer::Unknown(_) => {
                client.log.unanswered_takes.push((queue.to_owned(), TAKE_COUNT));
                sleep(PAUSE).await;
                continue;
            }
            Answer::NotDone(_) => {
                sleep(PAUSE).await;
                continue;
            }
            Answer::Refused(why) => bail!("{queue}: refused: {why}"),
        };

        let to = client.now_us();
        client.log.records.extend(taken.iter().map(|message| Record {
            queue: queue.to_owned(),
            message: client.state.name_of(message),
            from,
            to,
            action: Action::Take {
                delivery: delivery(message),
                lease: LEASE_MS * 1_000 - CLOCK_ERROR_US,
            },
        }));

        for message in &taken {
            if finish(&mut client, queue, message).await? == Disposition::Abandoned {
                // The worker's other leases are left to expire too.
                client.reconnect();
                break;
            }
        }
    }
    Ok(client.log)
}

async fn finish(
    client: &mut RecordingClient<'_>,
    queue: &str,
    message: &Message,
) -> Result<Disposition> {
    let name = client.state.name_of(message);
    let delivery = delivery(message);
    let disposition = Disposition::for_delivery(&name, delivery.number);
    let is_good = |answer: Option<u64>| answer.map(|accepted| accepted > 0);

    match disposition {
        Disposition::Done => {
            let acknowledge = |answer| Action::Acknowledge { delivery, accepted: is_good(answer) };
            client.record(queue, &name, &[b"Q.ACK", &message.note], acknowledge).await?;
            client.state.done.fetch_add(1, Ordering::Relaxed);
        }
        Disposition::Returned => {
            let delay = DELAY_MS.to_string();
            let parts: [&[u8]; 7] = [
                b"Q.NACK",
                b"DELAY",
                delay.as_bytes(),
                b"REASON",
                b"not today",
                b"RECEIPTS",
                &message.note,
            ];
            let give_back = |answer| Action::Return { delivery, accepted: is_good(answer) };
            client.record(queue, &name, &parts, give_back).await?;
        }
        Disposition::Abandoned => {}
    }
    Ok(disposition)
}

fn delivery(message: &Message) -> Delivery {
    Delivery { id: message.id, number: message.deliveries }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn messages_fail_at_most_once_except_for_one_in_fifty() {
        for (name, ends) in [
            ("3.57", [Disposition::Returned, Disposition::Returned]),
            ("3.61", [Disposition::Returned, Disposition::Done]),
            ("0.23", [Disposition::Abandoned, Disposition::Done]),
            ("0.24", [Disposition::Done, Disposition::Done]),
        ] {
            assert_eq!(
                [1, 2].map(|delivery| Disposition::for_delivery(name, delivery)),
                ends,
                "{name}"
            );
        }
    }
}
