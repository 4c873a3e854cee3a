//! The topic workload: the members of a consumer group share a topic's shards while they join,
//! leave and crash. Each entry must be processed exactly once, by the member that its shard is
//! assigned to.

use std::cell::RefCell;
use std::collections::{BTreeMap, BTreeSet};
use std::rc::Rc;

use bytes::Bytes;
use flin_batch::{Batch, Entry, Field};
use flin_data::operation::{
    EntryId, Position, Producer, Read, Reply, Start, StreamRead, StreamWrite, TopicGroupWrite,
    TopicWrite, Write, shard_key,
};

use super::client::{Activity, Client, RequestOutcome, entries};
use super::connection::Request;

const TOPIC: Bytes = Bytes::from_static(b"orders");
const GROUP: Bytes = Bytes::from_static(b"billing");
const SHARDS: u32 = 12;
/// The maximum number of entries that are published together. Several entries form a batch.
const BATCH_ENTRIES_MAX: u64 = 4;
/// A member's maximum pause.
const PAUSE_US: u64 = 200_000;
/// A member's session timeout.
const SESSION_MS: u64 = 1_500;
/// The maximum time that a member stalls before it commits. Meanwhile, its session may expire and
/// its shards may be reassigned.
const STALL_US: u64 = 3_000_000;

/// What all members have observed. Clones share the same history.
#[derive(Clone, Default)]
pub struct TopicHistory(Rc<RefCell<State>>);

#[derive(Default)]
struct State {
    /// The values of published entries.
    published: BTreeSet<u64>,
    /// The values of entries whose publication has an unknown outcome.
    pending: BTreeSet<u64>,
    /// How many times each entry was processed and committed.
    commits: BTreeMap<EntryPosition, u32>,
    /// The entries whose commit has an unknown outcome.
    pending_commits: BTreeSet<EntryPosition>,
    /// The number of values created so far, which is also the latest value.
    values: u64,
    anomalies: Vec<String>,
}

/// A shard and the id of an entry in it.
type EntryPosition = (u32, EntryId);

impl TopicHistory {
    /// Returns the anomalies that members have found.
    pub fn anomalies(&self) -> Vec<String> {
        self.0.borrow().anomalies.clone()
    }

    /// Returns the number of processed entries.
    pub fn deliveries(&self) -> usize {
        self.0.borrow().commits.len()
    }

    fn report(&self, anomaly: String) {
        self.0.borrow_mut().anomalies.push(anomaly);
    }
}

/// A member of the consumer group, which also publishes entries.
pub struct TopicMember {
    /// The client that sends the requests.
    pub client: Client,
    /// The history that observations are recorded in.
    pub history: TopicHistory,
    /// The number that distinguishes this member from the others.
    pub number: u32,
}

/// A shard that is assigned to a member.
struct Assignment {
    shard: u32,
    generation: u64,
    position: EntryId,
    /// Whether the member should release the shard to another member.
    release: bool,
}

impl TopicMember {
    /// Creates the topic.
    pub async fn prepare(mut self) {
        let write = TopicWrite::Create { shards: SHARDS };
        self.client.write_until_ok(&TOPIC, &Write::Topic { key: TOPIC, write }).await;
    }

    /// Repeatedly joins the consumer group and then leaves it or crashes, until the workload is
    /// stopped.
    pub async fn run(mut self) {
        let _active = self.client.activity.start();
        for session in 0.. {
            if self.client.activity.is_stopped() {
                break;
            }
            let name = Bytes::from(format!("member-{}-{session}", self.number));
            self.run_session(&name).await;
        }
    }

    async fn run_session(&mut self, name: &Bytes) {
        while !self.client.activity.is_stopped() {
            self.client.pause(PAUSE_US).await;
            match self.client.prng.below(100) {
                0..40 => self.publish().await,
                40..96 => {
                    for assignment in self.join(name).await.unwrap_or_default() {
                        self.process(assignment).await;
                    }
                }
                96..98 => {
                    let leave = group_write(TopicGroupWrite::Leave { member: name.clone() });
                    self.client.request(&TOPIC, Request::Write(leave)).await;
                    return;
                }
                // Simulate a crash by letting the session expire.
                _ => return,
            }
        }
    }

    /// Publishes the next values, retrying until there is a response.
    async fn publish(&mut self) {
        let count = self.client.prng.range(1, BATCH_ENTRIES_MAX);
        let values = {
            let mut state = self.history.0.borrow_mut();
            state.values += count;
            state.values + 1 - count..=state.values
        };

        let shard = u32::try_from(self.client.prng.below(SHARDS.into())).unwrap_or(0);
        let key = shard_key(&TOPIC, shard);
        let name = format!("shop-{}", self.number).into();
        let producer = Some(Producer { name, sequence: *values.end() });
        let entries = values.clone().map(|value| {
            let field = Field { name: "number".into(), value: value.to_string().into() };
            Entry { key: Bytes::new(), fields: vec![field] }
        });
        let write = match Batch::pack(entries.clone().collect()) {
            Ok(batch) if count > 1 => {
                StreamWrite::AppendBatch { batch, producer, if_present: false }
            }
            _ => {
                let entries = entries.map(Entry::into_parts).collect();
                StreamWrite::Append { entries, producer, if_present: false }
            }
        };
        let write = Write::Stream { key: key.clone(), write };

        let mut is_pending = false;
        while !self.client.activity.is_stopped() {
            match self.client.request(&key, Request::Write(write.clone())).await {
                RequestOutcome::Ok(Reply::Array(_) | Reply::Nil) => {
                    self.history.0.borrow_mut().published.extend(values);
                    return;
                }
                RequestOutcome::Ok(other) => {
                    return self.history.report(format!("a publication returned {other:?}"));
                }
                RequestOutcome::Unknown => is_pending = true,
                RequestOutcome::Failed => {}
            }
        }

        if is_pending {
            self.history.0.borrow_mut().pending.extend(values);
        }
    }

    /// Joins the consumer group or renews the session. Returns the assigned shards, or `None` if
    /// there was no response.
    async fn join(&mut self, name: &Bytes) -> Option<Vec<Assignment>> {
        let start = Some(Start::After(EntryId::default()));
        let join = TopicGroupWrite::Join { member: name.clone(), session_ms: SESSION_MS, start };
        match self.client.request(&TOPIC, Request::Write(group_write(join))).await {
            RequestOutcome::Ok(Reply::Array(shards)) => {
                Some(shards.iter().filter_map(assignment).collect())
            }
            RequestOutcome::Ok(other) => {
                self.history.report(format!("a join returned {other:?}"));
                None
            }
            RequestOutcome::Unknown | RequestOutcome::Failed => None,
        }
    }

    /// Processes some entries of a shard and commits the position. Releases the shard if another
    /// member should have it.
    async fn process(&mut self, assignment: Assignment) {
        let Assignment { shard, generation, position, release } = assignment;
        let count = u32::try_from(self.client.prng.range(1, 4)).unwrap_or(1);
        let Some(entries) = self.read(shard, position, count).await else { return };
        let last = entries.last().map(|(id, _)| *id);
        if last.is_none() && !release {
            return;
        }

        let position = Position { shard, generation, id: last.unwrap_or_default(), release };
        if self.client.prng.percent(2) {
            self.client.pause(STALL_US).await;
        }
        let commit = group_write(TopicGroupWrite::Commit { positions: vec![position] });
        let processed = entries.into_iter().map(|(id, _)| (shard, id));

        let mut is_pending = false;
        while !self.client.activity.is_stopped() {
            match self.client.request(&TOPIC, Request::Write(commit.clone())).await {
                RequestOutcome::Ok(Reply::Array(accepted)) if accepted == [Reply::Int(1)] => {
                    let mut state = self.history.0.borrow_mut();
                    processed.for_each(|entry| *state.commits.entry(entry).or_default() += 1);
                    return;
                }
                // The shard has been reassigned. The new member processes the entries again, unless
                // an earlier attempt was committed.
                RequestOutcome::Ok(Reply::Array(accepted)) if accepted == [Reply::Int(0)] => break,
                RequestOutcome::Ok(other) => {
                    return self.history.report(format!("a commit returned {other:?}"));
                }
                RequestOutcome::Unknown => is_pending = true,
                RequestOutcome::Failed => {}
            }
        }

        if is_pending {
            self.history.0.borrow_mut().pending_commits.extend(processed);
        }
    }

    /// Reads a shard's next entries and their values.
    async fn read(
        &mut self,
        shard: u32,
        id: EntryId,
        count: u32,
    ) -> Option<Vec<(EntryId, String)>> {
        let key = shard_key(&TOPIC, shard);
        let read = Read::Stream {
            key: key.clone(),
            read: StreamRead::After { id, count, with_keys: false },
        };
        match self.client.request(&key, Request::Read(read)).await {
            RequestOutcome::Ok(found) => Some(entries(found)),
            RequestOutcome::Unknown | RequestOutcome::Failed => None,
        }
    }

    /// Waits until every shard is assigned to this member, processes the remaining entries, and
    /// compares the topic with the history.
    pub async fn drain(mut self) {
        // The shared activity has been stopped, so this member needs its own.
        self.client.activity = Activity::default();
        let name = Bytes::from_static(b"last");
        loop {
            let assignments = self.join(&name).await.unwrap_or_default();
            let mut is_drained = assignments.len() == SHARDS as usize;
            for assignment in assignments {
                let left = self.read(assignment.shard, assignment.position, 1).await;
                is_drained &= left.is_some_and(|left| left.is_empty());
                self.process(assignment).await;
            }
            if is_drained {
                break;
            }
            self.client.pause(PAUSE_US).await;
        }

        let mut values = BTreeMap::<u64, u32>::new();
        for shard in 0..SHARDS {
            let entries = loop {
                if let Some(entries) = self.read(shard, EntryId::default(), 0).await {
                    break entries;
                }
            };
            for (id, value) in entries {
                *values.entry(value.parse().unwrap_or(0)).or_default() += 1;
                self.check_commits((shard, id));
            }
        }
        self.check_values(&values);
    }

    /// Checks that an entry was committed exactly once.
    fn check_commits(&self, entry: EntryPosition) {
        let (commits, is_pending) = {
            let state = self.history.0.borrow();
            let commits = state.commits.get(&entry).copied().unwrap_or(0);
            (commits, state.pending_commits.contains(&entry))
        };
        let (shard, id) = entry;
        if commits != 1 && !(commits == 0 && is_pending) {
            self.history
                .report(format!("entry {id} of shard {shard} was committed {commits} times"));
        }
    }

    /// Checks that the topic contains every published value exactly once, and no other values.
    fn check_values(&self, values: &BTreeMap<u64, u32>) {
        let mut state = self.history.0.borrow_mut();
        let lost = state.published.iter().filter(|value| !values.contains_key(value));
        let lost = lost.map(|value| format!("value {value} of a topic is lost"));
        let is_known = |value| state.published.contains(value) || state.pending.contains(value);
        let wrong = values.iter().filter(|(value, count)| **count > 1 || !is_known(value));
        let wrong =
            wrong.map(|(value, count)| format!("value {value} appears {count} times in the topic"));
        let anomalies: Vec<_> = lost.chain(wrong).collect();
        state.anomalies.extend(anomalies);
    }
}

fn group_write(write: TopicGroupWrite) -> Write {
    Write::Topic { key: TOPIC, write: TopicWrite::Group { name: GROUP, write } }
}

/// Parses an assigned shard, which has the fields listed in [`TopicGroupWrite::ASSIGNMENT_FIELDS`].
fn assignment(reply: &Reply) -> Option<Assignment> {
    let Reply::Array(parts) = reply else { return None };
    let [Reply::Int(shard), _, Reply::Int(generation), Reply::Bytes(position), release] =
        &parts[..]
    else {
        return None;
    };
    Some(Assignment {
        shard: u32::try_from(*shard).ok()?,
        generation: u64::try_from(*generation).ok()?,
        position: EntryId::parse(position, 0).ok()?,
        release: *release == Reply::Int(1),
    })
}
