//! Redrives dead letters at a fixed rate, as a background job on the node that received the
//! request.
//!
//! The job's record is a key in the system database, so any node can show or cancel the job. If the
//! job's node stops, the job ends, and the messages that it has not reached remain dead letters.

use std::time::Duration;

use bytes::Bytes;
use flin_data::database::Database;
use flin_data::operation::{
    ExpireCondition, ExpireTime, MessagePosition, MessageState, NAME_BYTES_MAX, QueueWrite, Read,
    Reply, Write, queue_shard_key,
};
use flin_groups::routing::requests::Operations;
use serde::{Deserialize, Serialize};
use serde_json::json;
use tokio::time::{Instant, sleep, sleep_until};
use tracing::info;

use super::call::{Call, Target};
use super::error::{ApiError, ApiResult};
use super::messages::{Cursor, ReasonFilter, cursor_after, why_still_dead};
use super::queues::shards;
use super::reader::{ReadResult, Reader};
use super::text::text;

/// The maximum number of concurrent jobs on a node.
pub(super) const JOBS_MAX: usize = 16;
/// The maximum rate, in messages per second.
const RATE_MAX: u64 = 10_000;
const STEPS_PER_SECOND: u64 = 10;
/// The maximum number of dead letters that a step lists.
const LISTED_PER_STEP: u32 = 200;
/// How long a job can go without updating its record before its node is presumed to have stopped.
const STALE_AFTER_MS: u64 = 15_000;
/// How long the record is kept after its last update.
const RECORD_TTL_MS: i64 = 600_000;
/// The pause after a failed step.
const RETRY_PAUSE: Duration = Duration::from_millis(500);

#[derive(Deserialize)]
pub(super) struct StartRequest {
    #[serde(flatten)]
    queue: Target,
    #[serde(flatten)]
    filter: ReasonFilter,
    /// The rate, in messages per second.
    rate: u64,
    /// The maximum number of messages to redrive. This is the count from the preview, so that the
    /// job does not chase messages that become dead letters in the meantime.
    limit: u64,
}

/// A job's record. It is persisted for several minutes, so any new field must have a default.
#[derive(Clone, Debug, Deserialize, Serialize)]
#[serde(rename_all = "camelCase")]
struct RedriveJob {
    id: u32,
    user: String,
    reason: String,
    rate: u64,
    limit: u64,
    done: u64,
    /// The number of chosen messages that have stayed dead letters, and the first reason for that.
    #[serde(default)]
    kept: u64,
    #[serde(default)]
    kept_because: Option<String>,
    state: State,
    /// The reason that the job failed.
    error: Option<String>,
    updated_ms: u64,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Deserialize, Serialize)]
#[serde(rename_all = "camelCase")]
enum State {
    Running,
    Finished,
    Cancelled,
    Failed,
}

/// The location of a queue's most recent job record.
struct Record {
    reader: Reader,
    key: Bytes,
}

pub(super) async fn status(call: &Call, queue: Target) -> ApiResult {
    let record = Record::of(call, &call.key_for("q.dead", &queue)?);
    Ok(json!(record.load().await?.1))
}

pub(super) async fn cancel(call: &Call, queue: Target) -> ApiResult {
    let record = Record::of(call, &call.key_for("q.redrive", &queue)?);
    let cancel = |job: Option<RedriveJob>| {
        Some(RedriveJob {
            state: State::Cancelled,
            ..job.filter(|job| job.state == State::Running)?
        })
    };
    Ok(json!(record.update(cancel).await?))
}

pub(super) async fn start(call: &Call, request: StartRequest) -> ApiResult {
    let StartRequest { queue, filter, rate, limit } = request;
    let key = call.key_for("q.redrive", &queue)?;
    if !(1..=RATE_MAX).contains(&rate) || filter.reason.0.len() > NAME_BYTES_MAX {
        return Err(ApiError::invalid(format!(
            "the rate must be 1 to {RATE_MAX} messages per second, and the text at most \
             {NAME_BYTES_MAX} bytes"
        )));
    }

    let busy = |_| ApiError::unavailable(format!("this node already runs {JOBS_MAX} redrives"));
    let permit = call.console.redrives.clone().try_acquire_owned().map_err(busy)?;
    let job = RedriveJob {
        id: rand::random(),
        user: call.login.name().to_owned(),
        reason: text(&filter.reason.0),
        rate,
        limit,
        done: 0,
        kept: 0,
        kept_because: None,
        state: State::Running,
        error: None,
        updated_ms: 0,
    };

    let record = Record::of(call, &key);
    let is_free = |last: Option<RedriveJob>| last.is_none_or(|last| last.state != State::Running);
    let job = record.update(|last| is_free(last).then(|| job.clone())).await?.ok_or_else(|| {
        ApiError::conflict("another job is running for this queue; cancel it first")
    })?;

    call.audit("q.redrive", &queue.name.0);
    let reply = json!(job);
    let runner = Runner { call: call.clone(), queue, filter, record, job };
    call.console.spawn(async move {
        runner.run().await;
        drop(permit);
    });
    Ok(reply)
}

struct Runner {
    call: Call,
    queue: Target,
    filter: ReasonFilter,
    record: Record,
    job: RedriveJob,
}

impl Runner {
    async fn run(mut self) {
        let error = self.redrive().await.err().map(|error| error.to_string());
        let RedriveJob { id, done, .. } = self.job;
        let end = |job: Option<RedriveJob>| {
            let job = job.filter(|job| job.id == id)?;
            let (state, error) = match job.state {
                State::Running if error.is_some() => (State::Failed, error.clone()),
                State::Running => (State::Finished, None),
                ended => (ended, job.error),
            };
            Some(RedriveJob { state, error, ..self.job.clone() })
        };
        if let Err(error) = self.record.update(end).await {
            info!(error = error.reason(), done, "cannot record the end of a redrive");
        }
    }

    /// Runs until the job is finished or cancelled. Failed steps are retried for as long as the job
    /// counts as running. Retrying is safe because a step changes only dead letters.
    async fn redrive(&mut self) -> ApiResult<()> {
        let mut last_success = Instant::now();
        let mut cursor = Some(Cursor::default());
        while let Some(from) = cursor.filter(|_| self.job.left() > 0) {
            self.call.login.renew()?;
            let key = self.call.key_for("q.redrive", &self.queue)?;

            let began = Instant::now();
            let left_before = self.job.left();
            match self.step(&key, from).await {
                Ok(next) => {
                    cursor = next;
                    last_success = Instant::now();
                }
                Err(error) if last_success.elapsed() >= Duration::from_millis(STALE_AFTER_MS) => {
                    return Err(error.into());
                }
                Err(_) => sleep(RETRY_PAUSE).await,
            }

            // Pace the steps to match the requested rate.
            let ms = match left_before - self.job.left() {
                0 => 1_000 / STEPS_PER_SECOND,
                tried => tried * 1_000 / self.job.rate,
            };
            sleep_until(began + Duration::from_millis(ms)).await;
        }
        Ok(())
    }

    /// Records the job's progress and, unless the job was cancelled, redrives some messages.
    /// Returns the cursor to continue from.
    async fn step(&mut self, key: &Bytes, from: Cursor) -> ReadResult<Option<Cursor>> {
        // A job that has been silent for too long was shown as stopped, and must stay so.
        let progress = |stored: Option<RedriveJob>| {
            stored.filter(|job| job.id == self.job.id && job.state == State::Running)?;
            Some(self.job.clone())
        };
        if self.record.update(progress).await?.is_none() {
            return Ok(None);
        }

        // The messages come from the same listing as on the page, so the filter means the same.
        let reader = &self.record.reader;
        let shards = shards(reader, key).await?;
        let mut page =
            self.filter.read_page(reader, key, MessageState::Dead, from, LISTED_PER_STEP).await?;
        let count = self.job.rate.div_ceil(STEPS_PER_SECOND).min(self.job.left()) as usize;
        if let Some(first_left_out) = page.messages.get(count) {
            page.next = Some(MessagePosition { order: 0, id: first_left_out.id });
            page.messages.truncate(count);
        }

        let (shard, _) = from;
        let mut writes = Vec::new();
        for message in &page.messages {
            let write = QueueWrite::RedriveOne { id: message.id };
            writes.push(Write::Queue { key: queue_shard_key(key, shard), write });
        }
        if !writes.is_empty() {
            for reply in reader.keyspace()?.run(Operations::Writes(writes)).await? {
                self.job.count(&reply);
            }
        }
        Ok(Some(cursor_after(shard, &page)).filter(|(shard, _)| *shard < shards))
    }
}

impl RedriveJob {
    /// Returns the number of messages that the job may still try.
    fn left(&self) -> u64 {
        self.limit - self.done - self.kept
    }

    /// Counts the reply to one message's redrive.
    fn count(&mut self, reply: &Reply) {
        if *reply == Reply::Int(1) {
            self.done += 1;
        } else if let Some(reason) = why_still_dead(reply) {
            self.kept += 1;
            self.kept_because.get_or_insert(reason);
        }
    }
}

impl Record {
    fn of(call: &Call, queue: &Bytes) -> Record {
        let name = [b"redrive:", &queue[..]].concat().into();
        Record { reader: call.console.reader.clone(), key: Database::SYSTEM.key(&name) }
    }

    /// Returns the stored bytes and the job that they encode. A running job whose node has gone
    /// silent is reported as failed.
    async fn load(&self) -> ReadResult<(Option<Bytes>, Option<RedriveJob>)> {
        let reply = self.reader.read(Read::Get { key: self.key.clone() }).await?;
        let Reply::Bytes(stored) = reply else { return Ok((None, None)) };
        let mut job = serde_json::from_slice::<RedriveJob>(&stored).ok();
        if let Some(job) = job.as_mut().filter(|job| job.state == State::Running)
            && job.updated_ms + STALE_AFTER_MS < self.reader.now_ms()
        {
            job.state = State::Failed;
            job.error = Some("its node has stopped".to_owned());
        }
        Ok((Some(stored), job))
    }

    /// Applies `change` to the job, then stores and returns the result. Stores nothing if `change`
    /// returns `None`.
    async fn update(
        &self,
        change: impl Fn(Option<RedriveJob>) -> Option<RedriveJob>,
    ) -> ReadResult<Option<RedriveJob>> {
        loop {
            let (expected, job) = self.load().await?;
            let Some(job) = change(job) else { return Ok(None) };
            let job = RedriveJob { updated_ms: self.reader.now_ms(), ..job };

            let key = self.key.clone();
            let value = Some(json!(job).to_string().into());
            let at = ExpireTime::In(RECORD_TTL_MS);
            let condition = ExpireCondition::Always;
            let writes = vec![
                Write::CompareAndSet { key: key.clone(), expected, value },
                Write::Expire { key, at, condition },
            ];

            let replies = self.reader.keyspace()?.write(Write::Atomic(writes)).await?;
            let [stored, _] = replies.into_parts()?;
            if stored.accepted()? == Reply::Ok {
                return Ok(Some(job));
            }
        }
    }
}
