//! A group member's background task, which sends heartbeats, fetches and delivers entries, and
//! commits positions.

use std::collections::{HashMap, VecDeque};
use std::time::{Duration, Instant};

use bytes::Bytes;
use futures::FutureExt;
use futures::future::Fuse;
use redis::{FromRedisValue, ParsingError, Value, from_redis_value};
use tokio::sync::{mpsc, oneshot};
use tokio::time::{Interval, MissedTickBehavior, interval, sleep, timeout};
use tracing::{debug, warn};

use super::assignments::{Assignments, Finished, Grant, Position};
use super::{Delivery, HELD_MAX, Membership, Start};
use crate::error::{Error, Result};
use crate::request::{Effect, Request, WAIT_MAX, ms};
use crate::stream::{KeyedEntry, read};
use crate::topic::{NO_TOPIC, Topic};

/// The maximum interval between heartbeats. Heartbeat replies carry the shard assignments, so a
/// membership change can take this long to take effect.
const HEARTBEAT_INTERVAL_MAX: Duration = Duration::from_secs(3);

/// The pause after a fetch that returned entries, which lets more entries accumulate. Fetching
/// entries one by one would cost the nodes more than the entries themselves.
const FETCH_DELAY: Duration = Duration::from_millis(5);

/// How often positions are committed.
const COMMIT_INTERVAL: Duration = Duration::from_millis(250);

/// The interval between attempts to join a group whose topic does not exist yet.
const TOPIC_POLL_INTERVAL: Duration = Duration::from_millis(500);

/// The maximum time for the final commit and for leaving the group.
const LEAVE_TIMEOUT: Duration = Duration::from_secs(5);

/// The maximum time for a request while the member drains. It is short, so that an unreachable
/// cluster does not delay the shutdown.
const DRAIN_REQUEST_TIMEOUT: Duration = Duration::from_secs(1);

pub(super) struct Member {
    topic: Topic,
    group: String,
    membership: Membership,
    assignments: Assignments,
    /// Lost shards that have not been reported to the application yet.
    lost: VecDeque<Bytes>,
    /// The time of the last successful heartbeat. One session timeout after this time, the shards
    /// may belong to other members.
    heard: Instant,
    /// The number of entries that the application currently holds.
    held: usize,
    finished: (mpsc::Sender<Finished>, mpsc::Receiver<Finished>),
}

impl Member {
    pub(super) async fn join(
        topic: Topic,
        group: String,
        membership: Membership,
    ) -> Result<Member> {
        let mut member = Member {
            topic,
            group,
            membership,
            assignments: Assignments::default(),
            lost: VecDeque::new(),
            heard: Instant::now(),
            held: 0,
            finished: mpsc::channel(HELD_MAX),
        };
        member.wait_for_topic().await?;

        // A predecessor with the same name may have been killed while it was draining.
        if let Err(error) = member.topic.client.ask::<bool>(member.drain().arg("CANCEL")).await {
            debug!(%error, "cannot cancel an earlier drain");
        }
        Ok(member)
    }

    /// Sends the first heartbeat, and repeats it for as long as the topic does not exist.
    async fn wait_for_topic(&mut self) -> Result<()> {
        let mut has_warned = false;
        loop {
            match self.show().await {
                Err(Error::Refused(message)) if message == NO_TOPIC => {}
                Err(error) if has_warned && error.is_transient() => {}
                result => return result,
            }
            if !has_warned {
                let topic = String::from_utf8_lossy(&self.topic.name);
                warn!(%topic, "waiting for the topic to be created");
                has_warned = true;
            }
            sleep(TOPIC_POLL_INTERVAL).await;
        }
    }

    /// Runs until the application drops the consumer or a non-retryable error occurs.
    pub(super) async fn run(
        mut self,
        program: mpsc::Sender<Result<Delivery>>,
        mut should_drain: oneshot::Receiver<()>,
    ) -> Result<()> {
        // Abandon any request in flight, because it can take long to fail.
        let mut result = tokio::select! {
            () = program.closed() => Ok(()),
            result = self.work(&program) => result,
        };
        if result.is_ok() && should_drain.try_recv().is_ok() {
            result = self.wait_for_held_entries().await;
        }
        if let Err(error) = &result {
            // The send fails only if the application has already dropped the consumer.
            let _ = program.send(Err(error.clone())).await;
        }

        within(LEAVE_TIMEOUT, self.leave()).await.and(result)
    }

    /// Commits the remaining progress and leaves the group.
    async fn leave(&mut self) -> Result<()> {
        while let Ok(finished) = self.finished.1.try_recv() {
            self.finish(finished);
        }
        self.commit().await?;
        let leave = self.request("T.LEAVE").arg(&self.membership.member);
        self.topic.client.ask::<bool>(leave).await.map(drop)
    }

    /// Keeps the session alive until the application has dropped all entries, and releases each
    /// shard as soon as it is idle.
    async fn wait_for_held_entries(&mut self) -> Result<()> {
        // If this fails, the group may hand released shards back. They are then released again.
        let drain = self.topic.client.ask::<bool>(self.drain());
        if let Err(error) = within(DRAIN_REQUEST_TIMEOUT, drain).await {
            debug!(%error, "cannot announce a drain");
        }

        let (mut heartbeat, mut commits) = self.timers();
        while self.held > 0 {
            self.assignments.end_all();
            let result = tokio::select! {
                biased;
                Some(finished) = self.finished.1.recv() => {
                    self.finish(finished);
                    Ok(())
                }
                _ = heartbeat.tick() => within(DRAIN_REQUEST_TIMEOUT, self.show()).await,
                _ = commits.tick() => within(DRAIN_REQUEST_TIMEOUT, self.commit()).await,
            };
            ignore_transient(result)?;
        }
        Ok(())
    }

    /// Returns the timers for heartbeats and for commits.
    fn timers(&self) -> (Interval, Interval) {
        let mut heartbeat =
            interval((self.membership.session / 3).clamp(COMMIT_INTERVAL, HEARTBEAT_INTERVAL_MAX));
        let mut commits = interval(COMMIT_INTERVAL);
        heartbeat.set_missed_tick_behavior(MissedTickBehavior::Delay);
        commits.set_missed_tick_behavior(MissedTickBehavior::Delay);
        (heartbeat, commits)
    }

    /// Delivers entries until a non-retryable error occurs.
    async fn work(&mut self, program: &mpsc::Sender<Result<Delivery>>) -> Result<()> {
        let (mut heartbeat, mut commits) = self.timers();
        let client = self.topic.client.clone();
        let mut places = Vec::new();
        let mut pause = Duration::ZERO;
        let mut reading = Fuse::terminated();

        loop {
            let to_read = self.assignments.to_read();
            if to_read != places {
                places = to_read;
                reading = Fuse::terminated();
                if !places.is_empty() {
                    let client = client.clone();
                    let places = places.clone();
                    let fetch = async move {
                        sleep(pause).await;
                        read(&client, &places, WAIT_MAX, true).await
                    };
                    reading = fetch.boxed().fuse();
                }
            }

            tokio::select! {
                _ = heartbeat.tick() => ignore_transient(self.show().await)?,
                _ = commits.tick() => ignore_transient(self.commit().await)?,
                Some(finished) = self.finished.1.recv() => self.finish(finished),
                found = &mut reading => {
                    let found = ignore_transient(found)?;
                    pause = if found.is_empty() { Duration::ZERO } else { FETCH_DELAY };
                    places.clear();
                    self.assignments.keep(found);
                }
                Ok(permit) = program.reserve(), if self.has_delivery() => {
                    if let Some(news) = self.next_delivery() {
                        permit.send(news);
                    }
                }
            }
        }
    }

    fn finish(&mut self, finished: Finished) {
        self.held -= 1;
        self.assignments.finish(finished);
    }

    /// Returns whether there is an entry or a lost shard to pass on to the application.
    fn has_delivery(&self) -> bool {
        let is_member = self.heard.elapsed() < self.membership.session;
        let has_entries = is_member && self.held < HELD_MAX && self.assignments.has_waiting();
        has_entries || !self.lost.is_empty()
    }

    fn next_delivery(&mut self) -> Option<Result<Delivery>> {
        if let Some(stream) = self.lost.pop_front() {
            let stream = String::from_utf8_lossy(&stream).into_owned();
            return Some(Err(Error::ShardLost { stream }));
        }
        let (position, stream, KeyedEntry { key, entry }) = self.assignments.next()?;
        self.held += 1;
        let finished = self.finished.0.clone();
        Some(Ok(Delivery { stream, entry, key, position, is_done: false, finished }))
    }

    fn request(&self, name: &'static str) -> Request {
        self.topic.request(name, Effect::Idempotent).arg(&self.group)
    }

    fn drain(&self) -> Request {
        self.request("T.DRAIN").arg(&self.membership.member)
    }

    /// Sends a heartbeat and updates the assigned shards.
    async fn show(&mut self) -> Result<()> {
        let sent_at = Instant::now();
        let request = self.request("T.JOIN").arg(&self.membership.member);
        let request = request.arg("SESSION").arg(ms(self.membership.session));
        let request = match self.membership.start {
            Start::Oldest => request,
            Start::Now => request.arg("START").arg("$"),
            Start::After(id) => request.arg("START").arg(id.to_string()),
        };

        let grants = self.topic.client.ask(request).await?;
        self.lost.extend(self.assignments.update(grants));
        self.heard = sent_at;
        Ok(())
    }

    /// Commits the current positions and releases shards to other members.
    async fn commit(&mut self) -> Result<()> {
        let done = self.assignments.to_commit();
        let answers = self.send_positions("T.COMMIT", &done).await?;
        for (position, is_good) in done.into_iter().zip(answers) {
            self.lost.extend(self.assignments.commit(position, is_good));
        }

        let releasable = self.assignments.to_release();
        self.send_positions("T.RELEASE", &releasable).await?;
        for position in releasable {
            self.assignments.release(position);
        }
        Ok(())
    }

    async fn send_positions(
        &self,
        name: &'static str,
        positions: &[Position],
    ) -> Result<Vec<bool>> {
        if positions.is_empty() {
            return Ok(Vec::new());
        }
        let with = |request: Request, position: &Position| {
            request.arg(position.shard).arg(position.generation).arg(position.id.to_string())
        };
        self.topic.client.ask(positions.iter().fold(self.request(name), with)).await
    }
}

/// Runs `requests`, and gives up on them after `limit`.
async fn within<T>(limit: Duration, requests: impl Future<Output = Result<T>>) -> Result<T> {
    let timed_out = |_| Error::Unknown(format!("the cluster did not reply within {limit:?}"));
    timeout(limit, requests).await.map_err(timed_out)?
}

/// Turns a transient error into an empty result, because the caller will try again soon.
fn ignore_transient<T: Default>(result: Result<T>) -> Result<T> {
    match result {
        Err(error) if error.is_transient() => {
            warn!(%error, "a consumer group member has to wait");
            Ok(T::default())
        }
        result => result,
    }
}

impl FromRedisValue for Grant {
    fn from_redis_value(value: Value) -> std::result::Result<Grant, ParsingError> {
        let mut parts: HashMap<String, Value> = from_redis_value(value)?;
        let mut part = |name: &str| parts.remove(name).unwrap_or(Value::Nil);
        Ok(Grant {
            shard: from_redis_value(part("shard"))?,
            stream: from_redis_value(part("stream"))?,
            generation: from_redis_value(part("generation"))?,
            position: from_redis_value(part("position"))?,
            wanted: from_redis_value(part("wanted"))?,
        })
    }
}
