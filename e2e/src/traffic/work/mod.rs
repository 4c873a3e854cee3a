//! Producers push numbered messages to queues. Workers lease the messages and then acknowledge
//! them, return them or disconnect. Every request and reply is recorded, and the checker verifies
//! the history once all queues are drained.

mod producer;
mod recording_client;
mod worker;

use std::time::Duration;

use anyhow::{Result, bail, ensure};
use clap::Args;
use flin_bench::client::{Lengths, Message};
use flin_check::queue::{DeadLetter, Delivery, History, Verdict, check};
use futures::future::try_join_all;
use tokio::signal::unix::{SignalKind, signal};
use tokio::time::sleep;

use self::recording_client::{RecordingClient, Stage, WorkState};
use super::TargetOptions;
use super::note::{self, Note};
use super::recorder::with_progress;
use super::results::QueueResult;

/// The number of deliveries after which a message becomes a dead letter.
const DELIVERIES_MAX: u32 = 5;
/// How often the queue lengths are read while the queues drain.
const POLL_INTERVAL: Duration = Duration::from_millis(250);
/// How long draining may take. Any message may have to wait for several leases to expire.
const DRAIN_TIMEOUT: Duration = Duration::from_secs(60);
/// The maximum number of dead letters that one request can list.
const DEAD_LETTERS_MAX: &[u8] = b"1000";

/// The options of `traffic work`.
#[derive(Debug, Clone, Args)]
pub(crate) struct Options {
    #[command(flatten)]
    target: TargetOptions,
    /// The number of queues, which are spread across the partitions.
    #[arg(long, default_value_t = 6)]
    queues: u16,
    /// The number of producers. Each pushes to the queues in turn.
    #[arg(long, default_value_t = 6)]
    producers: u32,
    /// The number of workers per queue.
    #[arg(long, default_value_t = 2)]
    workers: u32,
    /// How long a producer pauses after each message, in milliseconds.
    #[arg(long, default_value_t = 60)]
    think_ms: u64,
    /// The size of each message in bytes.
    #[arg(long, default_value_t = 1_024)]
    value_bytes: usize,
    /// Stop after this many seconds if no SIGTERM arrives.
    #[arg(long, default_value_t = 900)]
    seconds_max: u64,
}

/// Runs producers and workers until SIGTERM, drains the queues and checks the history.
///
/// # Errors
/// Fails if a request is rejected or never answered, or if the history is incorrect.
pub(super) async fn run(options: &Options) -> Result<()> {
    let mut terminated = signal(SignalKind::terminate())?;
    let state = WorkState::new(options);
    let mut admin = RecordingClient::new(&state, 0);

    // Every second queue is spread across several shards.
    for (queue, shards) in state.queues.iter().zip([b"1", b"4"].into_iter().cycle()) {
        let max_deliveries = DELIVERIES_MAX.to_string();
        let configure: [&[u8]; 7] = [
            b"Q.CONFIG",
            b"max-deliveries",
            max_deliveries.as_bytes(),
            b"retry-delay-ms",
            b"0",
            b"shards",
            shards,
        ];
        admin.call_until_answered(queue, &configure).await?;
    }

    let stop = async {
        tokio::select! {
            _ = terminated.recv() => {}
            () = sleep(Duration::from_secs(options.seconds_max)) => {}
        }
        state.stage.set(Stage::Draining);
        anyhow::Ok(())
    };
    let pushing = async {
        let producers =
            (0..options.producers).map(|n| producer::push(RecordingClient::new(&state, n), n));
        let records = try_join_all(producers).await?;
        drain(&mut admin).await?;
        state.stage.set(Stage::Over);
        anyhow::Ok(records)
    };
    let workers =
        state.queues.iter().flat_map(|queue| (0..options.workers).map(move |n| (n, queue)));
    let working = try_join_all(
        workers.map(|(n, queue)| worker::work(RecordingClient::new(&state, n), queue)),
    );

    let all = async { futures::try_join!(stop, pushing, working) };
    let ((), pushed, worked) = with_progress(&state.done, all).await?;

    let mut history = History { deliveries_max: DELIVERIES_MAX, ..History::default() };
    for log in pushed.into_iter().chain(worked) {
        history.records.extend(log.records);
        history.unanswered_takes.extend(log.unanswered_takes);
    }
    history.dead = dead(&mut admin).await?;
    let verdict = check(&history);
    ensure!(verdict.is_clean(), "{verdict}");
    note::print(&Note::QueueResult(QueueResult::from(verdict)));
    Ok(())
}

/// Waits until all queues are empty, apart from dead letters.
async fn drain(admin: &mut RecordingClient<'_>) -> Result<()> {
    let state = admin.state;
    let deadline = tokio::time::Instant::now() + DRAIN_TIMEOUT;
    for queue in &state.queues {
        loop {
            let lengths = admin.call_until_answered(queue, &[b"Q.LEN"]).await?;
            let lengths = Lengths::parse(&lengths).map_err(anyhow::Error::msg)?;
            if lengths.alive == 0 {
                break;
            }
            if tokio::time::Instant::now() > deadline {
                bail!("{queue} was not drained within {} s: {lengths:?}", DRAIN_TIMEOUT.as_secs());
            }
            sleep(POLL_INTERVAL).await;
        }
    }
    Ok(())
}

/// Returns the dead letters of all queues, and checks that their number matches the count from
/// `Q.LEN`.
async fn dead(admin: &mut RecordingClient<'_>) -> Result<Vec<DeadLetter>> {
    let state = admin.state;
    let mut letters = Vec::new();
    for queue in &state.queues {
        let lengths = admin.call_until_answered(queue, &[b"Q.LEN"]).await?;
        let lengths = Lengths::parse(&lengths).map_err(anyhow::Error::msg)?;
        let dead =
            admin.call_until_answered(queue, &[b"Q.DEAD", b"COUNT", DEAD_LETTERS_MAX]).await?;
        let dead = Message::all(&dead).map_err(anyhow::Error::msg)?;

        let shown = dead.len();
        let counted = lengths.dead;
        ensure!(shown as u64 == counted, "{queue} counts {counted} dead letters but lists {shown}");

        letters.extend(dead.iter().map(|message| DeadLetter {
            queue: queue.clone(),
            message: state.name_of(message),
            delivery: Delivery { id: message.id, number: message.deliveries },
        }));
    }
    Ok(letters)
}

impl From<Verdict> for QueueResult {
    fn from(verdict: Verdict) -> Self {
        let counts = verdict.counts;
        Self {
            messages: counts.messages,
            redeliveries: counts.redeliveries,
            dead: counts.dead,
            unknown: counts.unknown,
            longest_wait_ms: counts.longest_wait / 1_000,
        }
    }
}
