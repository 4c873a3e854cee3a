//! Tests FIFO groups, retry delays and the removal of individual messages at feature level 4.

use std::collections::{BTreeMap, BTreeSet};

use bytes::Bytes;
use flin_data::command::Command;
use flin_data::operation::{
    Inspection, Message, MessageDescription, MessagePage, MessagePosition, MessageState,
    QueueLengths, QueueMessage, QueueRead, QueueSetting, QueueWrite, Read, Receipt, Refusal, Reply,
    Write,
};
use flin_data::read::ReadOutcome;
use flin_storage::ids::Timestamp;
use proptest::prelude::*;

use crate::partition::Partition;

/// A partition with a queue named `jobs`, and the current time.
pub struct Jobs {
    pub partition: Partition,
    pub now: u64,
    pub log: Vec<Command>,
}

pub fn push(group: Option<&str>, delay_ms: u64, ttl_ms: Option<u64>) -> QueueWrite {
    let group = group.map(|name| Bytes::copy_from_slice(name.as_bytes()));
    let message =
        Message { payload: group.clone().unwrap_or_default(), group, ..Message::default() };
    QueueWrite::Push { messages: vec![message], priority: 0, delay_ms, ttl_ms, to_shard: false }
}

pub fn nack(message: &QueueMessage, delay_ms: u64) -> QueueWrite {
    QueueWrite::Return { receipts: vec![receipt(message)], delay_ms, reason: Bytes::new() }
}

pub const REDRIVE: QueueWrite =
    QueueWrite::Redrive { count: 1_000, after: 0, reason: Bytes::new() };

pub fn receipt(message: &QueueMessage) -> Receipt {
    Receipt { id: message.id, delivery: message.deliveries }
}

fn ids(messages: &[QueueMessage]) -> Vec<u64> {
    messages.iter().map(|message| message.id).collect()
}

impl Jobs {
    pub fn with(partition: Partition, settings: &[(QueueSetting, u64)]) -> Self {
        let mut jobs = Jobs { partition, now: 1_000, log: Vec::new() };
        jobs.write(QueueWrite::Configure { settings: settings.to_vec(), schedule: None });
        jobs
    }

    pub fn new(settings: &[(QueueSetting, u64)]) -> Self {
        Jobs::with(Partition::at_level_4(), settings)
    }

    pub fn apply(&mut self, write: Write) -> Reply {
        self.log.push(Command { stamp: Timestamp(self.now), writes: vec![write.clone()] });
        self.partition.write(self.now, write)
    }

    pub fn write(&mut self, write: QueueWrite) -> Reply {
        self.apply(Write::Queue { key: "jobs".into(), write })
    }

    pub fn read(&self, read: QueueRead) -> Reply {
        match self.partition.try_read(self.now, &Read::Queue { key: "jobs".into(), read }) {
            ReadOutcome::Reply(reply) => reply,
            ReadOutcome::ExpireFirst => panic!("the queue does not expire"),
        }
    }

    pub fn push(&mut self, write: QueueWrite) -> u64 {
        self.write(write).parse::<Vec<u64>>().expect("its reply")[0]
    }

    pub fn take(&mut self, count: u32, visible_ms: u64) -> Vec<QueueMessage> {
        self.write(QueueWrite::Lease { count, visible_ms: Some(visible_ms), taker: None })
            .parse()
            .expect("its reply")
    }

    /// Returns the numbers of ready, leased, delayed and dead-lettered messages.
    pub fn lengths(&self) -> [u64; 4] {
        let QueueLengths { ready, leased, delayed, dead } =
            self.read(QueueRead::Lengths).parse().expect("its reply");
        [ready, leased, delayed, dead]
    }

    pub fn ack(&mut self, message: &QueueMessage) -> Reply {
        self.write(QueueWrite::Acknowledge { receipts: vec![receipt(message)] })
    }

    pub fn list(&self, state: MessageState) -> Vec<MessageDescription> {
        let mut all = Vec::new();
        let mut next = Some(MessagePosition::default());
        while let Some(from) = next {
            let list = Inspection::List { state, from, count: 3, reason: Bytes::new() };
            let page: MessagePage = self.read(QueueRead::Inspect(list)).parse().expect("its reply");
            all.extend(page.messages);
            next = page.next;
        }
        all
    }
}

#[test]
fn fifo_group_leases_one_message_at_a_time_and_does_not_block_other_groups() {
    let mut jobs = Jobs::new(&[]);
    let [a1, a2, b1, plain] =
        [Some("a"), Some("a"), Some("b"), None].map(|group| jobs.push(push(group, 0, None)));
    assert_eq!(jobs.lengths(), [3, 0, 1, 0]);
    let taken = jobs.take(10, 500);
    assert_eq!(ids(&taken), [a1, b1, plain]);

    // A retried message keeps its place, even while it is delayed.
    jobs.write(nack(&taken[0], 100));
    assert_eq!(jobs.take(10, 500), []);
    jobs.now += 100;
    let again = jobs.take(10, 500);
    assert_eq!(ids(&again), [a1]);
    jobs.ack(&again[0]);
    assert_eq!(ids(&jobs.take(10, 500)), [a2]);
}

#[test]
fn dead_letter_unblocks_its_fifo_group_and_is_delivered_next_after_redrive() {
    let mut jobs = Jobs::new(&[(QueueSetting::MaxDeliveries, 1)]);
    let [first, second, third] = [0; 3].map(|_| jobs.push(push(Some("a"), 0, None)));
    jobs.take(1, 100);
    jobs.now += 100;
    let taken = jobs.take(10, 100);
    assert_eq!(ids(&taken), [second]);

    jobs.write(REDRIVE);
    assert_eq!(jobs.take(10, 100), [], "the group has a lease");
    jobs.ack(&taken[0]);
    assert_eq!(
        [jobs.take(10, 0), jobs.take(10, 0)].map(|messages| ids(&messages)),
        [[first], [third]]
    );
}

#[test]
fn popping_many_fifo_groups_in_one_call_does_not_hide_their_next_messages() {
    let mut jobs = Jobs::new(&[]);
    for number in 0..200 {
        jobs.push(push(Some(&(number / 2).to_string()), 0, None));
    }
    assert_eq!([0; 3].map(|_| jobs.take(1_000, 0).len()), [100, 100, 0]);
    assert_eq!(jobs.partition.records().len(), 0);
}

#[test]
fn shard_rejects_fifo_groups_that_belong_to_other_shards() {
    let mut jobs = Jobs::new(&[(QueueSetting::Shards, 4)]);
    for name in ["a", "b", "c", "d", "e", "f", "g", "h"] {
        let is_own = Message { group: Some(name.into()), ..Message::default() }.shard(4) == Some(0);
        assert_eq!(jobs.write(push(Some(name), 0, None)) != Refusal::NoShard.into(), is_own);
    }
}

#[test]
fn delay_between_attempts_doubles_up_to_its_limit() {
    let mut jobs =
        Jobs::new(&[(QueueSetting::RetryDelayMs, 100), (QueueSetting::RetryDelayMaxMs, 350)]);
    jobs.push(push(None, 0, None));
    let mut taken = jobs.take(1, 5_000);
    // An explicit delay from the worker overrides the configured delay.
    for (named_ms, delay_ms) in [(0, 100), (0, 200), (7, 7), (0, 350)] {
        jobs.write(nack(&taken[0], named_ms));
        jobs.now += delay_ms - 1;
        assert_eq!(jobs.take(1, 5_000), []);
        jobs.now += 1;
        taken = jobs.take(1, 5_000);
    }

    jobs.now += 5_000;
    assert_eq!(
        (jobs.take(1, 5_000), jobs.lengths()),
        (vec![], [0, 0, 1, 0]),
        "the lease has expired"
    );
}

#[test]
fn messages_in_any_state_except_leased_can_be_removed() {
    let mut jobs = Jobs::new(&[(QueueSetting::MaxDeliveries, 1)]);
    let [dead, leased] = [0; 2].map(|_| jobs.push(push(None, 0, None)));
    let taken = jobs.take(2, 500);
    jobs.write(nack(&taken[0], 0));
    let [ready, blocked, kept] = [0; 3].map(|_| jobs.push(push(Some("a"), 0, None)));
    let delayed = jobs.push(push(None, 900, None));

    let named = vec![dead, leased, ready, blocked, delayed, delayed, 5];
    assert_eq!(jobs.write(QueueWrite::Remove { ids: named }), Reply::Int(4));
    assert_eq!(jobs.lengths(), [1, 1, 0, 0]);
    assert_eq!(ids(&jobs.take(5, 500)), [kept]);
}

#[derive(Clone, Debug)]
enum Step {
    Write(QueueWrite),
    Take(u32, u64),
    /// Acknowledges one of the messages taken so far. The following variants similarly select a
    /// message that was taken or pushed earlier.
    Acknowledge(usize),
    Return(usize, u64),
    Remove(usize),
    Sweep(u32),
}

fn steps() -> impl Strategy<Value = Vec<(u64, Step)>> {
    let group = prop::option::weighted(0.8, prop::sample::select(vec!["a", "b", "c"]));
    let pushes = (
        group,
        prop_oneof![3 => Just(0), 1 => 1..300_u64],
        prop::option::weighted(0.3, 1..900_u64),
    );
    let limit = |length| vec![(QueueSetting::MaxLength, length), (QueueSetting::DropOldest, 1)];
    let step = prop_oneof![
        8 => {
            pushes.prop_map(|(group, delay_ms, ttl_ms)| Step::Write(push(group, delay_ms, ttl_ms)))
        },
        4 => (1..30_u32, prop_oneof![1 => Just(0), 4 => 1..300_u64])
            .prop_map(|(count, ms)| Step::Take(count, ms)),
        2 => (0..4_usize).prop_map(Step::Acknowledge),
        2 => (0..4_usize, 0..50_u64).prop_map(|(which, delay_ms)| Step::Return(which, delay_ms)),
        1 => (0..9_usize).prop_map(Step::Remove),
        1 => Just(Step::Write(REDRIVE)),
        1 => (0..40_u64)
            .prop_map(move |length| {
                QueueWrite::Configure { settings: limit(length), schedule: None }
            })
            .prop_map(Step::Write),
        1 => (1..4_u32).prop_map(Step::Sweep),
    ];
    prop::collection::vec((prop_oneof![4 => 0..5_u64, 1 => 0..200_u64], step), 1..120)
}

/// Checks the counts, and returns the ids of each FIFO group's messages, excluding dead letters.
fn check_groups(jobs: &Jobs) -> BTreeMap<Bytes, BTreeSet<u64>> {
    let states =
        [MessageState::Ready, MessageState::Leased, MessageState::Delayed, MessageState::Dead];
    let lists = states.map(|state| jobs.list(state));
    assert_eq!(lists.each_ref().map(|list| list.len() as u64), jobs.lengths());

    let group_of = |message: &MessageDescription| {
        message.payload.clone().filter(|payload| !payload.is_empty())
    };
    let grouped = lists.iter().flatten().filter_map(group_of).count();
    assert_eq!(jobs.read(QueueRead::Pinned), Reply::Int(grouped as i64));
    let active: Vec<_> = lists[..2].iter().flatten().filter_map(group_of).collect();
    assert_eq!(active.len(), active.iter().collect::<BTreeSet<_>>().len(), "{lists:?}");

    let mut groups = BTreeMap::<_, BTreeSet<_>>::new();
    for message in lists[..3].iter().flatten() {
        group_of(message)
            .into_iter()
            .for_each(|group| _ = groups.entry(group).or_default().insert(message.id));
    }
    groups
}

proptest! {
    #[test]
    fn fifo_groups_stay_ordered_and_consistent_and_never_stall(steps in steps()) {
        let mut jobs =
            Jobs::new(&[(QueueSetting::MaxDeliveries, 2), (QueueSetting::RetryDelayMs, 10)]);
        let mut taken = Vec::<QueueMessage>::new();
        let mut pushed = Vec::new();
        let mut ever_dead = BTreeSet::new();
        for (ms, step) in steps {
            jobs.now += ms;
            let recent = |which| taken.iter().nth_back(which);
            match step {
                Step::Write(write @ QueueWrite::Push { .. }) => {
                    pushed.extend(jobs.write(write).parse::<Vec<u64>>().unwrap_or_default())
                }
                Step::Write(write) => {
                    jobs.take(0, 1);
                    ever_dead
                        .extend(jobs.list(MessageState::Dead).iter().map(|message| message.id));
                    jobs.write(write);
                }
                Step::Take(count, visible_ms) => {
                    let leased = jobs.take(count, visible_ms);
                    let groups = check_groups(&jobs);
                    for message in &leased {
                        let mut earlier = groups
                            .get(&message.payload)
                            .into_iter()
                            .flat_map(|ids| ids.range(..message.id));
                        prop_assert!(
                            earlier.all(|id| ever_dead.contains(id)),
                            "{message:?} overtakes in {groups:?}"
                        );
                    }
                    taken.extend(leased);
                }
                Step::Acknowledge(which) => {
                    recent(which).into_iter().for_each(|message| _ = jobs.ack(message))
                }
                Step::Return(which, ms) => {
                    recent(which).into_iter().for_each(|message| _ = jobs.write(nack(message, ms)))
                }
                Step::Remove(which) => {
                    _ = jobs.write(QueueWrite::Remove {
                        ids: pushed.iter().rev().skip(which).take(2).copied().collect(),
                    })
                }
                Step::Sweep(limit) => _ = jobs.apply(Write::ExpireDue { limit }),
            }
            jobs.partition.records();
        }

        let mut follower = Partition::at_level_4();
        follower.run(jobs.log.clone());
        prop_assert_eq!(&follower.store, &jobs.partition.store);

        while jobs.lengths() != [0; 4] {
            prop_assert!(jobs.now < 1_000_000, "a group is stuck: {:?}", jobs.lengths());
            jobs.now += 2_000;
            jobs.take(1_000, 0);
            jobs.write(REDRIVE);
        }
        jobs.now += 2_000;
        jobs.take(1, 0);
        let extent =
            flin_data::keys::Extent::decode(jobs.partition.records()[&b"jobs"[..]].value.clone())
                .unwrap()
                .0;
        prop_assert_eq!((extent.count, extent.bytes), (0, 0));
    }
}
