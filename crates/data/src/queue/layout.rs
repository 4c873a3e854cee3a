//! Defines how a queue is stored as elements.
//!
//! ```text
//! B group id           -> nothing: the message is blocked
//! C                    -> the schedule, with the time of its next tick
//! D id                 -> the reason why a message is dead
//! G group              -> a FIFO group with an active message: how many are blocked behind that
//! I deduplication id   -> the first message that the id index has for it, and how many follow
//! J dedup. id, id      -> nothing: the message is one of those that follow
//! M id                 -> its headers and payload
//! N id                 -> its deduplication id, if that is unique or has outlived its U row
//! O token              -> the result of the request with this token
//! R rank id            -> nothing: the message is ready, and not in the head that the record keeps
//! S id                 -> its status
//! T time kind ...      -> a timer, with the state of the message that waits for it
//! U deduplication id   -> the time until which it is remembered, and
//!                         the id of the message that was pushed with it
//! W worker             -> the receipts that a worker got with its last request
//! X id                 -> the message was removed, so its deduplication id is free
//! ```

use bytes::Bytes;

use crate::codec::{self, Decoder, Encoder, Malformed, Wire, wire};
use crate::collection::{Elements, load, map_range};
use crate::queue::cron::Cron;
use crate::queue::inspection::MessageState;
use crate::queue::operation::{MESSAGES_MAX, Message, PRIORITY_MAX, Receipt};
use crate::queue::results::QueueMessage;
use crate::queue::state::QueueState;
use crate::reply::Reply;
use flin_storage::engine::{EngineError, Result};

/// The maximum number of dead letters that one operation examines.
pub(super) const DEAD_LETTER_SCAN_LIMIT: u32 = 10_000;

/// The element that holds the [`Schedule`].
pub(super) const SCHEDULE: Bytes = Bytes::from_static(b"C");

/// The metadata of a message, including everything that changes while it is in a queue.
#[wire]
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct Status {
    pub priority: u8,
    pub state: MessageState,
    pub deliveries: u32,
    /// The number of deliveries that were postponed or came before the last redrive. They do not
    /// count towards the delivery limit.
    pub forgiven: u32,
    /// The time at which the message's delay or lease ends. For a dead letter, it is not earlier
    /// than the time of its last failure.
    pub until: u64,
    /// The time at which the message expires, or 0 if it never does.
    pub expires: u64,
    /// The size of the message's body, which consists of the headers and the payload.
    pub bytes: u64,
    /// The [number](Message::group_number) of the message's FIFO group.
    #[wire(LaterFields)]
    pub group: u64,
    #[wire(joined)]
    pub job: JobStatus,
}

/// The part of a message's status that feature level 5 added.
#[wire]
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(super) struct JobStatus {
    pub naming: Naming,
    /// The time limit of each delivery, or 0 to use the queue's setting.
    pub timeout_ms: u64,
    /// The time by which the latest delivery must end, or 0 if it has no time limit.
    pub deadline: u64,
}

/// The relation between a message and its deduplication id. The discriminants are persisted.
#[wire]
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
#[repr(u8)]
pub(super) enum Naming {
    /// The message has no id, or was pushed below feature level 5.
    #[default]
    None = 0,
    /// The id is remembered during the deduplication window.
    Recent = 1,
    /// The id is remembered for as long as the message exists.
    Unique = 2,
    /// Another message took over the id while this message was leased.
    Superseded = 3,
    /// The message was cancelled while it was leased.
    Cancelled = 4,
    /// The id is not unique, and its deduplication window is over or belongs to a newer message.
    Retained = 5,
}

/// The encoding of the trailing fields of a status, which older formats lack. Default values at the
/// end are omitted.
struct LaterFields;

impl LaterFields {
    fn put(group: &u64, job: &JobStatus, out: &mut impl Encoder) {
        if *job != JobStatus::default() {
            (*group, *job).put(out);
        } else if *group != 0 {
            group.put(out);
        }
    }

    fn take(input: &mut Decoder) -> std::result::Result<(u64, JobStatus), Malformed> {
        let group = input.take_unless_at_end()?.unwrap_or(0);
        Ok((group, input.take_unless_at_end()?.unwrap_or_default()))
    }
}

/// The message that a deduplication id refers to.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct Holder {
    /// The time until which the id is remembered.
    pub until: u64,
    /// The id of the message.
    pub id: u64,
}

/// The messages that the id index has for one deduplication id.
#[wire]
#[derive(Clone, Copy, Debug)]
pub(super) struct IndexedMessages {
    /// The lowest message id.
    pub first: u64,
    /// The number of other messages, each of which has a row of its own.
    pub later: u64,
}

/// The last request that leased messages to a worker.
#[wire]
#[derive(Clone, Debug)]
pub(super) struct LastTake {
    pub sequence: u64,
    pub receipts: Vec<Receipt>,
}

/// A queue's schedule. The default value stands for no schedule.
#[wire]
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(super) struct Schedule {
    pub cron: Cron,
    pub payload: Bytes,
    /// The time of the first tick that has not been pushed yet.
    pub next_tick: Option<u64>,
}

/// A FIFO group that has an active message.
#[wire]
#[derive(Clone, Copy, Debug, Default)]
pub(super) struct FifoGroup {
    /// The number of blocked messages in the group.
    pub blocked: u64,
    /// A lower bound on the ids of the blocked messages.
    pub first: u64,
}

impl Status {
    fn decode(bytes: Bytes) -> Result<Self> {
        Decoder::new(bytes).take().map_err(|e| EngineError::new("read a message's status", e))
    }

    pub fn has_expired(self, now: u64) -> bool {
        self.expires > 0 && self.expires <= now
    }

    /// Returns whether the message is alive at `now`, but expires within the next `ms`.
    pub fn expires_within(self, now: u64, ms: u64) -> bool {
        (1..=ms).contains(&self.expires.saturating_sub(now))
    }

    /// Returns whether the message is leased or is waiting to be leased.
    pub fn will_run(self, now: u64) -> bool {
        match self.state {
            MessageState::Leased => true,
            MessageState::Dead => false,
            _ => !self.has_expired(now),
        }
    }

    /// Returns whether the message must stay in the shard that its FIFO group or unique id selects.
    pub fn is_pinned(self) -> bool {
        self.group != 0 || self.job.naming == Naming::Unique
    }

    /// Returns the number of deliveries that count towards the delivery limit.
    pub fn counted_deliveries(self) -> u32 {
        self.deliveries.saturating_sub(self.forgiven)
    }

    pub fn rank(self) -> usize {
        usize::from(PRIORITY_MAX - self.priority.min(PRIORITY_MAX))
    }
}

impl JobStatus {
    /// Returns the end of a lease that should last until `until`, within the time limit.
    pub fn limit(self, until: u64) -> u64 {
        if self.deadline > 0 { until.min(self.deadline) } else { until }
    }

    /// Returns whether the message must not be delivered again.
    pub fn is_withdrawn(self) -> bool {
        matches!(self.naming, Naming::Superseded | Naming::Cancelled)
    }
}

impl Holder {
    /// Returns the holder of a unique id, which is remembered without a time limit.
    pub fn unique(id: u64) -> Self {
        Holder { until: u64::MAX, id }
    }

    pub fn parse(value: &[u8]) -> Option<Self> {
        let (until, id) = value.split_first_chunk::<8>()?;
        Some(Holder { until: u64::from_be_bytes(*until), id: id_of(id) })
    }

    pub fn is_unique(self) -> bool {
        self.until == u64::MAX
    }

    pub fn to_bytes(self) -> Bytes {
        [self.until.to_be_bytes(), self.id.to_be_bytes()].concat().into()
    }
}

/// The action that a timer performs when it fires.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) enum Timer {
    /// Ends the delay or the lease of a message.
    EndWait(u64),
    /// Removes an expired message.
    Expire(u64),
    /// Forgets a deduplication id.
    Forget(Bytes),
    /// Removes an element that was only needed for a while.
    Discard(Bytes),
    /// Pushes the schedule's message.
    Tick,
}

fn id_key(space: &[u8], id: u64) -> Bytes {
    [space, &id.to_be_bytes()].concat().into()
}

pub(super) fn dead(id: u64) -> Bytes {
    id_key(b"D", id)
}

pub(super) fn body(id: u64) -> Bytes {
    id_key(b"M", id)
}

pub(super) fn status(id: u64) -> Bytes {
    id_key(b"S", id)
}

pub(super) fn fifo_group(group: u64) -> Bytes {
    id_key(b"G", group)
}

pub(super) fn blocked(group: u64, id: u64) -> Bytes {
    id_key(&id_key(b"B", group), id)
}

pub(super) fn ready(rank: usize, id: u64) -> Bytes {
    id_key(&[b'R', rank as u8], id)
}

pub(super) fn deduplication(id: &[u8]) -> Bytes {
    Bytes::from([b"U", id].concat())
}

pub(super) fn name_of(id: u64) -> Bytes {
    id_key(b"N", id)
}

pub(super) fn id_index(name: &[u8]) -> Bytes {
    Bytes::from([b"I", name].concat())
}

/// The length separates a name's rows from the rows of longer names with the same prefix.
pub(super) fn later_in_index(name: &[u8], id: u64) -> Bytes {
    id_key(&[b"J", &(name.len() as u32).to_be_bytes()[..], name].concat(), id)
}

pub(super) fn removed(id: u64) -> Bytes {
    id_key(b"X", id)
}

pub(super) fn token(token: &[u8]) -> Bytes {
    Bytes::from([b"O", token].concat())
}

pub(super) fn last_take(worker: &[u8]) -> Bytes {
    Bytes::from([b"W", worker].concat())
}

pub(super) fn timer(time: u64, timer: &Timer) -> Bytes {
    let (kind, id): (u8, &[u8]) = match timer {
        Timer::EndWait(id) => (0, &id.to_be_bytes()),
        Timer::Expire(id) => (1, &id.to_be_bytes()),
        Timer::Forget(id) => (2, id),
        Timer::Discard(element) => (3, element),
        Timer::Tick => (4, &[]),
    };
    [b"T", &time.to_be_bytes()[..], &[kind], id].concat().into()
}

/// Parses an element created by [`timer`]. Returns `None` for any other element.
pub(super) fn parse_timer(element: &[u8]) -> Option<(u64, Timer)> {
    let (time, rest) = element.strip_prefix(b"T")?.split_first_chunk::<8>()?;
    let (kind, rest) = rest.split_first()?;
    let id = || Some(u64::from_be_bytes(*rest.first_chunk::<8>()?));
    let timer = match kind {
        0 => Timer::EndWait(id()?),
        1 => Timer::Expire(id()?),
        2 => Timer::Forget(Bytes::copy_from_slice(rest)),
        3 => Timer::Discard(Bytes::copy_from_slice(rest)),
        4 => Timer::Tick,
        _ => return None,
    };
    Some((u64::from_be_bytes(*time), timer))
}

/// Returns the message id at the end of an element.
pub(super) fn id_of(element: &[u8]) -> u64 {
    element.last_chunk::<8>().map_or(0, |id| u64::from_be_bytes(*id))
}

/// Encodes a message's headers and payload for storage.
pub(super) fn encode_body(message: &Message) -> Bytes {
    let mut out = Vec::with_capacity(message.headers.encoded_len() + message.payload.encoded_len());
    message.headers.append_to(&mut out);
    message.payload.append_to(&mut out);
    Bytes::from(out)
}

/// Loads a message's headers and payload.
pub(super) fn load_body(queue: &dyn Elements, id: u64) -> Result<(Vec<Bytes>, Bytes)> {
    let body = queue.get(&body(id))?.unwrap_or_default();
    codec::decode(body).map_err(|error| EngineError::new("read a message", error))
}

/// Returns whether a dead letter's reason contains `part`. Every reason contains the empty string.
pub(super) fn reason_contains(reason: &[u8], part: &[u8]) -> bool {
    part.is_empty() || reason.windows(part.len()).any(|window| window == part)
}

/// Loads a message's status. Returns `None` if the message does not exist.
pub(super) fn load_status(queue: &dyn Elements, id: u64) -> Result<Option<Status>> {
    queue.get(&status(id))?.map(Status::decode).transpose()
}

/// Loads the row of a deduplication id, even if its time has passed.
pub(super) fn load_holder(queue: &dyn Elements, name: &[u8]) -> Result<Option<Holder>> {
    Ok(queue.get(&deduplication(name))?.and_then(|value| Holder::parse(&value)))
}

/// Loads the id index's row for a deduplication id.
pub(super) fn load_indexed(
    queue: &dyn Elements,
    state: &QueueState,
    name: &[u8],
) -> Result<Option<IndexedMessages>> {
    if state.indexed_ids == 0 { Ok(None) } else { load(queue, &id_index(name)) }
}

/// Returns the ids of up to `count` messages that follow the first one in the id index.
pub(super) fn later_indexed_ids(
    queue: &dyn Elements,
    name: &[u8],
    indexed: IndexedMessages,
    count: u64,
) -> Result<Vec<u64>> {
    let from = later_in_index(name, indexed.first);
    let to = later_in_index(name, u64::MAX);
    let count = indexed.later.min(count) as usize;
    map_range(queue, (&from, Some(&to)), count, |element, _| id_of(element))
}

/// Returns the messages that have the deduplication id `name`, starting with its holder. If there
/// are more than [`MESSAGES_MAX`], the result is incomplete but still longer than that.
pub(super) fn messages_with_id(
    queue: &dyn Elements,
    state: &QueueState,
    name: &[u8],
    now: u64,
) -> Result<Vec<(u64, Status)>> {
    let mut ids = Vec::new();

    // From feature level 6, a holder whose window has passed is about to move to the id index.
    if let Some(holder) = load_holder(queue, name)?
        && (holder.until > now || state.is_format_6())
    {
        ids.push(holder.id);
    }
    if let Some(indexed) = load_indexed(queue, state, name)? {
        ids.push(indexed.first);
        ids.extend(later_indexed_ids(queue, name, indexed, MESSAGES_MAX.into())?);
    }

    let mut messages = Vec::with_capacity(ids.len());
    for id in ids {
        messages.extend(load_status(queue, id)?.map(|status| (id, status)));
    }
    Ok(messages)
}

/// Returns whether any message may have a deduplication id. The row of a recent id can outlive its
/// message, but finding that out would mean reading all such rows.
pub(super) fn may_have_messages_with_ids(queue: &dyn Elements) -> Result<bool> {
    // The first byte of an element is its kind.
    let has_rows_like = |element: Bytes| -> Result<bool> {
        let kind = element[0];
        Ok(!map_range(queue, (&[kind], Some(&[kind + 1])), 1, |_, _| ())?.is_empty())
    };
    if !has_rows_like(status(0))? {
        return Ok(false);
    }
    Ok(has_rows_like(name_of(0))? || has_rows_like(deduplication(b""))?)
}

pub(super) fn load_schedule(queue: &dyn Elements) -> Result<Schedule> {
    Ok(load(queue, &SCHEDULE)?.unwrap_or_default())
}

/// Returns the ranks and ids of up to `count` messages that would be leased next.
pub(super) fn next_ready(
    queue: &dyn Elements,
    state: &QueueState,
    count: u32,
) -> Result<Vec<(usize, u64)>> {
    let mut found = Vec::new();
    let count = count.min(MESSAGES_MAX) as usize;
    for (rank, ready) in state.ready.iter().enumerate() {
        let head = ready.head.iter().take(count - found.len());
        found.extend(head.map(|id| (rank, *id)));
        let others = ready.count_after_head().min((count - found.len()) as u64);
        let others = first_ids_after_head(queue, state, rank, others as usize)?;
        found.extend(others.into_iter().map(|id| (rank, id)));
    }
    Ok(found)
}

/// Returns the ids of the first `count` ready messages of a rank that are stored as elements rather
/// than in the record's head list. At least `count` such messages must exist.
pub(super) fn first_ids_after_head(
    queue: &dyn Elements,
    state: &QueueState,
    rank: usize,
    count: usize,
) -> Result<Vec<u64>> {
    if count == 0 {
        return Ok(Vec::new());
    }
    let from = ready(rank, state.ready[rank].first);
    let to = [b'R', rank as u8 + 1];
    map_range(queue, (&from, Some(&to)), count, |element, _| id_of(element))
}

/// Builds the reply for a message. `note` is its receipt or, for a dead letter, its reason.
pub(super) fn message_reply(
    queue: &dyn Elements,
    id: u64,
    status: Status,
    note: Option<Bytes>,
) -> Result<Reply> {
    let (headers, payload) = load_body(queue, id)?;
    Ok(Reply::of(QueueMessage { id, note, payload, deliveries: status.deliveries, headers }))
}

pub(super) fn receipt(id: u64, delivery: u32) -> Bytes {
    Bytes::from(Receipt { id, delivery }.to_string())
}
