//! The producer, which adds, replaces and cancels jobs.

use bytes::Bytes;
use flin_check::jobs::{Add, AddReply, Cancel};
use flin_data::operation::{AddOutcome, Added, Job, Message, QueueWrite, Uniqueness};

use super::{IGNORED_REPLY_PERCENT, JOB_QUEUE, JobClient, Outcome};

/// The producer's maximum pause.
const PAUSE_US: u64 = 400_000;
/// The number of unique ids. It is small, so that jobs conflict.
const UNIQUE_IDS: u64 = 4;
/// The time limit of the jobs that have their own.
const TIME_LIMIT_MS: u64 = 600;
const DELAY_MS_MAX: u64 = 1_500;

impl JobClient {
    /// Adds and cancels jobs until the workload is stopped.
    pub async fn produce(mut self) {
        let _active = self.client.activity.start();
        while !self.client.activity.is_stopped() {
            self.client.pause(PAUSE_US).await;
            if self.client.prng.percent(10) {
                self.cancel().await;
            } else {
                self.add().await;
            }
        }
    }

    /// Adds a job, and retries with the same token until there is a response.
    async fn add(&mut self) {
        let number = self.next_job();
        let unique_id = self.client.prng.percent(60).then(|| self.random_unique_id());
        let job = self.random_job(number, unique_id);
        let replaces = job.uniqueness == Uniqueness::Replace;
        let time_limit = (job.timeout_ms > 0).then_some(job.timeout_ms * 1_000);

        while !self.client.activity.is_stopped() {
            let write = QueueWrite::Add { jobs: vec![job.clone()], to_shard: false };
            let (outcome, span) = self.write::<Vec<Added>>(JOB_QUEUE, write).await;
            let reply = match outcome {
                Outcome::Replied(results) => Some(add_reply(results[0])),
                Outcome::Unknown => None,
                Outcome::Failed => continue,
            };
            let add = Add { job: number, unique_id, replaces, time_limit, span, reply };
            self.history.update(|state| state.history.adds.push(add));

            if reply.is_some() && !self.client.prng.percent(IGNORED_REPLY_PERCENT) {
                return;
            }

            // The pause lets workers finish the job before the retry arrives.
            self.client.pause(PAUSE_US).await;
        }
    }

    fn random_job(&mut self, number: u32, unique_id: Option<u32>) -> Job {
        let prng = &mut self.client.prng;
        let uniqueness = match unique_id {
            None => Uniqueness::Recent,
            Some(_) if prng.percent(35) => Uniqueness::Replace,
            Some(_) => Uniqueness::Unique,
        };
        let message = Message {
            payload: to_bytes(number),
            headers: Vec::new(),
            deduplication: unique_id.map(to_bytes),
            group: prng.percent(15).then_some(Bytes::from_static(b"group")),
        };

        Job {
            message,
            uniqueness,
            priority: u8::from(prng.percent(20)),
            delay_ms: if prng.percent(20) { prng.below(DELAY_MS_MAX) } else { 0 },
            ttl_ms: None,
            timeout_ms: if prng.percent(40) { TIME_LIMIT_MS } else { 0 },
            token: Some(to_bytes(number)),
        }
    }

    async fn cancel(&mut self) {
        let unique_id = self.random_unique_id();
        let write = QueueWrite::Cancel { job_id: to_bytes(unique_id) };

        let (outcome, span) = self.write::<u64>(JOB_QUEUE, write).await;
        let found = match outcome {
            Outcome::Replied(count) => Some(count > 0),
            Outcome::Unknown => None,
            Outcome::Failed => return,
        };
        self.history.update(|state| state.history.cancels.push(Cancel { unique_id, span, found }));
    }

    fn next_job(&self) -> u32 {
        self.history.update(|state| {
            state.jobs += 1;
            state.jobs
        })
    }

    fn random_unique_id(&mut self) -> u32 {
        self.client.prng.below(UNIQUE_IDS) as u32
    }
}

fn add_reply(Added { id, outcome }: Added) -> AddReply {
    match outcome {
        AddOutcome::Added => AddReply::Added(id),
        AddOutcome::Duplicate => AddReply::Duplicate(id),
        AddOutcome::Replaced => AddReply::Replaced(id),
    }
}

fn to_bytes(number: u32) -> Bytes {
    number.to_string().into()
}
