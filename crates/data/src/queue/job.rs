//! Defines the arguments of the queue operations that feature level 5 added.

use bytes::Bytes;

use crate::codec::wire;
use crate::queue::cron::Cron;
use crate::queue::operation::{MESSAGES_MAX, Message, PRIORITY_MAX, check_ms, shard_of};
use crate::refusal::{Refusal, check_name};

/// The maximum size of the payload that a schedule pushes.
pub const SCHEDULE_PAYLOAD_BYTES_MAX: usize = 64 << 10;

/// A message to add to a queue, with its own delivery options.
#[wire]
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Job {
    /// The message. Its deduplication id is the id by which the job can be found.
    pub message: Message,
    /// What happens if the queue already knows the job's id.
    pub uniqueness: Uniqueness,
    /// The priority, from 0 to [`PRIORITY_MAX`].
    pub priority: u8,
    /// The delay before the job becomes ready, in milliseconds.
    pub delay_ms: u64,
    /// The time to live in milliseconds, or `None` to use the queue's setting.
    pub ttl_ms: Option<u64>,
    /// The time limit of each delivery in milliseconds, or 0 to use the queue's setting.
    pub timeout_ms: u64,
    /// A random value that identifies the request. A job with a known token changes nothing, and
    /// gets the same result as the first time.
    pub token: Option<Bytes>,
}

/// The rule that decides whether a job with a known id is a duplicate. The discriminants are
/// persisted.
#[wire]
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
#[repr(u8)]
pub enum Uniqueness {
    /// The job is a duplicate if the queue has seen its id within the deduplication window.
    #[default]
    Recent = 0,
    /// The job is a duplicate while another job with its id is ready, delayed or leased.
    Unique = 1,
    /// The job replaces any other job with its id, and then counts as unique.
    Replace = 2,
}

/// A worker that numbers its lease requests, so that it can retry a request whose reply was lost.
#[wire]
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Taker {
    /// A name that no other worker of the queue uses.
    pub name: Bytes,
    /// The number of the request. The worker increases it after each reply with messages.
    pub sequence: u64,
    /// Whether an earlier attempt may have leased messages. The queue then has to be asked even if
    /// it has no ready message.
    pub is_retry: bool,
}

/// A change to a queue's schedule. `None` leaves a part unchanged.
#[wire]
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct ScheduleChange {
    /// The times at which a message is pushed. An empty expression removes the schedule along with
    /// its old payload.
    pub cron: Option<Cron>,
    /// The payload of these messages.
    pub payload: Option<Bytes>,
}

impl Job {
    /// Returns the shard that must receive this job in a queue with `shards` shards, or `None` if
    /// any shard may receive it.
    pub fn shard(&self, shards: u32) -> Option<u32> {
        let of_token = || self.token.as_ref().map(|token| shard_of(token, shards));
        self.message.shard(shards).or_else(of_token)
    }

    /// Checks the limits of one request's jobs that do not depend on the queue.
    ///
    /// # Errors
    /// Returns the error that the queue would reject the request with.
    pub fn check_all(jobs: &[Job]) -> Result<(), Refusal> {
        if jobs.len() > MESSAGES_MAX as usize {
            return Err(Refusal::TooManyJobs);
        }
        jobs.iter().try_for_each(Job::check)
    }

    fn check(&self) -> Result<(), Refusal> {
        if self.priority > PRIORITY_MAX {
            return Err(Refusal::QueueSettingOutOfRange);
        }
        match &self.message.deduplication {
            None if self.uniqueness != Uniqueness::Recent => return Err(Refusal::MissingJobId),
            Some(id) if id.is_empty() => return Err(Refusal::MissingJobId),
            _ => {}
        }

        let durations = [self.delay_ms, self.ttl_ms.unwrap_or(0), self.timeout_ms];
        durations.into_iter().try_for_each(check_ms)?;
        self.token.iter().try_for_each(check_name)?;
        self.message.check()
    }
}

impl ScheduleChange {
    pub(super) fn check(&self) -> Result<(), Refusal> {
        if self.payload.as_ref().is_some_and(|payload| payload.len() > SCHEDULE_PAYLOAD_BYTES_MAX) {
            return Err(Refusal::SchedulePayloadTooLong);
        }
        self.cron.iter().try_for_each(|cron| check_name(cron.text()))
    }
}
