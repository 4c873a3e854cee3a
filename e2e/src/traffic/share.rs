//! Publishers add numbered entries to a topic, and a consumer group processes them while members
//! join and leave. At the end, each entry must have been processed exactly once, and each
//! customer's entries must have been processed in order.

use std::collections::{BTreeMap, VecDeque};
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::sync::{Arc, Mutex, PoisonError};
use std::time::Duration;

use anyhow::{Context, Result, bail, ensure};
use clap::Args;
use flin_client::{Error, Membership, Once, Retention, Topic};
use futures::StreamExt as _;
use futures::future::try_join_all;
use tokio::signal::unix::{SignalKind, signal};
use tokio::sync::oneshot;
use tokio::task::JoinHandle;
use tokio::time::{Instant, sleep};

use super::TargetOptions;
use super::note::{self, Note};
use super::recorder::with_progress;
use super::results::TopicResult;

const TOPIC: &str = "e2e-orders";
const GROUP: &str = "billing";
const SHARDS: u32 = 12;
const MEMBERS: usize = 3;
/// The number of publishers. Each has its own subset of the customers.
const PUBLISHERS: u64 = 4;
const CUSTOMERS: u64 = 40;
/// The number of entries published in one batch. Entries that land in the same shard are compressed
/// together.
const BATCH_ENTRIES: u64 = 8;
/// The session timeout. No session expires during a run, so a shard only moves after its member has
/// released it, which keeps the counts exact.
const SESSION_TIMEOUT: Duration = Duration::from_secs(30);
/// The interval at which a new member joins and the oldest member leaves.
const MEMBER_ROTATION_INTERVAL: Duration = Duration::from_secs(4);
/// How long publishing an entry may take, and how long to wait for the last entries to be
/// processed.
const TIMEOUT: Duration = Duration::from_secs(60);
/// The pause before a request is retried.
const POLL_INTERVAL: Duration = Duration::from_millis(50);

/// The options of `traffic share`.
#[derive(Debug, Clone, Args)]
pub(crate) struct Options {
    #[command(flatten)]
    target: TargetOptions,
    /// How long a publisher pauses per entry, in milliseconds.
    #[arg(long, default_value_t = 40)]
    think_ms: u64,
    /// Stop after this many seconds if no SIGTERM arrives.
    #[arg(long, default_value_t = 900)]
    seconds_max: u64,
}

/// The state shared by publishers and members.
#[derive(Default)]
struct GroupState {
    /// The entry numbers in the order in which they were processed, each with the member that
    /// processed it.
    done: Mutex<Vec<(u64, u64)>>,
    count: AtomicU64,
    is_stopped: AtomicBool,
}

/// A running member of the group.
struct Member {
    leave: oneshot::Sender<()>,
    task: JoinHandle<Result<()>>,
}

/// Publishes and consumes until SIGTERM, waits until every entry is processed, and checks them.
///
/// # Errors
/// Fails if a request is rejected or never answered, or if an entry was not processed exactly once
/// and in order.
pub(super) async fn run(options: &Options) -> Result<()> {
    let mut terminated = signal(SignalKind::terminate())?;
    let client = options.target.target().library_client().await.context("connect")?;
    let topic = client.topic(TOPIC);
    topic.create(SHARDS, Retention::default()).await.context("create the topic")?;

    let state = Arc::<GroupState>::default();
    let stop = async {
        tokio::select! {
            _ = terminated.recv() => {}
            () = sleep(Duration::from_secs(options.seconds_max)) => {}
        }
        state.is_stopped.store(true, Ordering::Relaxed);
        anyhow::Ok(())
    };
    let think = Duration::from_millis(options.think_ms);
    let publishing = try_join_all((0..PUBLISHERS).map(|n| publish(&topic, n, &state, think)));
    let working = rotate_members(&topic, &state);
    let all = async { futures::try_join!(stop, publishing, working) };
    let ((), published, (members, remaining)) = with_progress(&state.count, all).await?;

    // Let the members finish the remaining entries before they leave.
    let published: u64 = published.into_iter().sum();
    let deadline = Instant::now() + TIMEOUT;
    while state.count.load(Ordering::Relaxed) < published && Instant::now() < deadline {
        sleep(POLL_INTERVAL).await;
    }
    for member in remaining {
        member.leave().await?;
    }

    let done = state.done.lock().unwrap_or_else(PoisonError::into_inner).clone();
    check(&done, published, members)?;
    note::print(&Note::TopicResult(TopicResult { entries: published, members }));
    Ok(())
}

/// Publishes entries for this publisher's customers, retrying each batch until it succeeds. Returns
/// the number of entries published.
async fn publish(topic: &Topic, number: u64, state: &GroupState, think: Duration) -> Result<u64> {
    let producer = format!("shop-{number}");
    for count in (0..).step_by(BATCH_ENTRIES as usize) {
        if state.is_stopped.load(Ordering::Relaxed) {
            return Ok(count);
        }
        let entries = (count..count + BATCH_ENTRIES).map(|count| {
            let entry = count * PUBLISHERS + number;
            ((entry % CUSTOMERS).to_string(), [("number", entry.to_string())])
        });

        let once = Once { producer: &producer, sequence: count + 1 };
        let deadline = Instant::now() + TIMEOUT;
        while let Err(error) = topic.publish_all_once(once, entries.clone()).await {
            ensure!(
                Instant::now() < deadline,
                "the entries from {count} onward could not be published: {error}"
            );
            sleep(POLL_INTERVAL).await;
        }
        sleep(think * BATCH_ENTRIES as u32).await;
    }
    unreachable!("the numbers have no end")
}

/// Makes members join and leave until the run stops. Returns the total number of members, and the
/// members that remain.
async fn rotate_members(topic: &Topic, state: &Arc<GroupState>) -> Result<(u64, VecDeque<Member>)> {
    let mut members = VecDeque::new();
    let mut count = 0;
    while !state.is_stopped.load(Ordering::Relaxed) {
        members.push_back(Member::join(topic, state, count).await?);
        count += 1;
        if members.len() <= MEMBERS {
            continue;
        }
        if let Some(oldest) = members.pop_front() {
            oldest.leave().await?;
        }
        sleep(MEMBER_ROTATION_INTERVAL).await;
    }
    Ok((count, members))
}

impl Member {
    async fn join(topic: &Topic, state: &Arc<GroupState>, name: u64) -> Result<Member> {
        let membership = Membership { session: SESSION_TIMEOUT, ..Membership::default() };
        let deadline = Instant::now() + TIMEOUT;
        let mut consumer = loop {
            match topic.consume_with(GROUP, membership.clone()).await {
                Ok(consumer) => break consumer,
                Err(error) => ensure!(Instant::now() < deadline, "no member can join: {error}"),
            }
        };

        let (leave, mut stop) = oneshot::channel();
        let state = Arc::clone(state);
        let task = tokio::spawn(async move {
            loop {
                let next = tokio::select! {
                    _ = &mut stop => break,
                    next = consumer.next() => next.context("a member's consumer stopped")?,
                };
                match next {
                    Ok(delivery) => {
                        let number =
                            delivery.entry.get("number").context("an entry has no number")?;
                        state.note(std::str::from_utf8(number)?.parse()?, name);
                        delivery.done();
                    }
                    // The member has released the shard, but the reply to its release request was
                    // lost.
                    Err(Error::ShardLost { .. }) => {}
                    Err(error) => bail!("a member: {error}"),
                }
            }
            consumer.close().await.context("leave")
        });
        Ok(Member { leave, task })
    }

    async fn leave(self) -> Result<()> {
        // The send fails if the member has already failed. The member's error is returned below.
        let _ = self.leave.send(());
        self.task.await?
    }
}

impl GroupState {
    fn note(&self, number: u64, member: u64) {
        self.done.lock().unwrap_or_else(PoisonError::into_inner).push((number, member));
        self.count.fetch_add(1, Ordering::Relaxed);
    }
}

/// Checks that every published entry was processed exactly once, that each customer's entries were
/// processed in order, and that several members worked concurrently.
fn check(done: &[(u64, u64)], published: u64, members: u64) -> Result<()> {
    let mut orders: BTreeMap<u64, Vec<u64>> = BTreeMap::new();
    for (number, _) in done {
        orders.entry(number % CUSTOMERS).or_default().push(*number);
    }
    for (customer, numbers) in &orders {
        let pair = numbers.windows(2).find(|pair| pair[0] >= pair[1]);
        if let Some(pair) = pair {
            bail!("customer {customer}: entry {} was done after entry {}", pair[1], pair[0]);
        }
    }

    // Each customer's numbers are strictly increasing, so there are no duplicates.
    ensure!(done.len() as u64 == published, "{} of {published} entries were processed", done.len());
    let turns = done.windows(2).filter(|pair| pair[0].1 != pair[1].1).count();
    ensure!(
        turns as u64 > 2 * members,
        "the {members} members worked sequentially instead of concurrently"
    );
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Returns entries that were processed by two members alternately.
    fn processed_alternately(numbers: &[u64]) -> Vec<(u64, u64)> {
        numbers.iter().copied().zip([1, 2].into_iter().cycle()).collect()
    }

    #[test]
    fn entry_processed_twice_late_or_never_is_detected() {
        let refused = |numbers: &[u64], published| {
            check(&processed_alternately(numbers), published, 1).unwrap_err().to_string()
        };
        let good = processed_alternately(&[1, 0, 40, 41]);
        check(&good, 4, 1).expect("each once and in order");
        assert!(check(&good, 4, 2).is_err(), "three turns are too few for two members");
        assert_eq!(refused(&[0, 40, 40], 3), "customer 0: entry 40 was done after entry 40");
        assert_eq!(refused(&[40, 0], 2), "customer 0: entry 0 was done after entry 40");
        assert_eq!(refused(&[0, 1], 3), "2 of 3 entries were processed");
    }
}
