//! Randomized tests of consumer groups that share the shards of a topic. Whatever the members do,
//! each entry must be processed exactly once.

use std::collections::BTreeMap;

use bytes::Bytes;
use flin_data::operation::{
    EntryId, ExpireCondition, ExpireTime, GROUPS_MAX, Position, Read, Refusal, Reply, Start,
    TopicGroupWrite, TopicRead, TopicWrite, Write,
};
use flin_storage::ids::FeatureLevel;
use proptest::prelude::*;

use crate::partition::Partition;

const SHARDS: u32 = 7;
/// The number of entries in each shard. Their ids are 1-0, 2-0 and so on.
const ENTRIES: u64 = 30;
const SESSION_MS: u64 = 10_000;

/// A member's view of a shard that it owns.
#[derive(Clone, Copy, Debug, PartialEq)]
struct Share {
    generation: u64,
    /// The last entry that the member has committed.
    committed: u64,
    /// The last entry that the member has read.
    read: u64,
    wanted: bool,
}

#[derive(Default)]
struct World {
    partition: Partition,
    now: u64,
    members: BTreeMap<&'static str, BTreeMap<u32, Share>>,
    /// The number of entries that have been processed and committed, per shard.
    done: BTreeMap<u32, u64>,
}

fn topic(write: TopicWrite) -> Write {
    Write::Topic { key: "orders".into(), write }
}

impl World {
    fn new(shards: u32) -> Self {
        let mut world = World { partition: Partition::at_level_5(), ..World::default() };
        assert_eq!(world.partition.write(0, topic(TopicWrite::Create { shards })), Reply::Int(1));
        world
    }

    fn change(&mut self, write: TopicGroupWrite) -> Reply {
        let write = TopicWrite::Group { name: "billing".into(), write };
        self.partition.write(self.now, topic(write))
    }

    fn join(&mut self, name: &'static str) {
        let start = Some(Start::After(EntryId::default()));
        let member = Bytes::from(name);
        let assignment =
            self.change(TopicGroupWrite::Join { member, session_ms: SESSION_MS, start });
        let Reply::Array(assignment) = assignment else { panic!("{assignment:?}") };

        let before = self.members.remove(name).unwrap_or_default();
        let shares = assignment.into_iter().map(|row| {
            let Reply::Array(row) = row else { panic!("{row:?}") };
            let [shard, Reply::Bytes(stream), generation, Reply::Bytes(position), wanted] =
                &row[..]
            else {
                panic!("{row:?}")
            };
            let number = |reply: &Reply| if let Reply::Int(n) = reply { *n as u64 } else { 0 };
            let shard = number(shard) as u32;
            let generation = number(generation);
            assert_eq!(*stream, format!("orders[{shard}]"));
            let committed = EntryId::parse(position, 0).expect("an id").ms;
            let read = before.get(&shard).filter(|share| share.generation == generation);
            let read = read.map_or(committed, |share| share.read);
            (shard, Share { generation, committed, read, wanted: number(wanted) == 1 })
        });
        self.members.insert(name, shares.collect());
    }

    fn drain(&mut self, name: &'static str, cancel: bool) -> Reply {
        self.change(TopicGroupWrite::Drain { member: name.into(), cancel })
    }

    /// Releases one of the member's shards without being asked to.
    fn release_one(&mut self, name: &'static str) {
        let shares = self.members.get_mut(name).expect("a member");
        shares.values_mut().next().expect("a shard").wanted = true;
        self.commit(name);
    }

    fn read(&mut self, name: &str, count: u64) {
        for share in self.members.get_mut(name).into_iter().flat_map(BTreeMap::values_mut) {
            share.read = (share.read + count).min(ENTRIES);
        }
    }

    /// Commits the member's progress and releases the shards that other members are waiting for.
    fn commit(&mut self, name: &'static str) {
        let Some(shares) = self.members.get(name).cloned() else { return };
        let position = |(shard, share): (&u32, &Share)| Position {
            shard: *shard,
            generation: share.generation,
            id: EntryId { ms: share.read, sequence: 0 },
            release: share.wanted,
        };
        let positions = shares.iter().map(position).collect();
        let Reply::Array(accepted) = self.change(TopicGroupWrite::Commit { positions }) else {
            panic!()
        };

        let own = self.members.get_mut(name).expect("it was there");
        for ((shard, share), accepted) in shares.into_iter().zip(accepted) {
            if accepted == Reply::Int(1) {
                *self.done.entry(shard).or_default() += share.read - share.committed;
            }
            if accepted == Reply::Int(0) || share.wanted {
                own.remove(&shard);
            } else {
                own.insert(shard, Share { committed: share.read, ..share });
            }
        }
    }

    /// Makes every member join, read `count` entries and commit, repeatedly, until the assignment
    /// is stable.
    fn settle(&mut self, names: &[&'static str], count: u64) {
        for _ in 0..2 * SHARDS {
            for name in names {
                self.join(name);
                self.read(name, count);
                self.commit(name);
            }
        }
    }

    fn owners(&mut self) -> Vec<Reply> {
        let read = TopicRead::Group { name: "billing".into() };
        let read = Read::Topic { key: "orders".into(), read };
        let Reply::Array(group) = self.partition.read(self.now, &read) else { panic!() };
        let Reply::Array(shards) = &group[2] else { panic!() };
        let owner = |shard: &Reply| match shard {
            Reply::Array(row) => row[1].clone(),
            other => panic!("{other:?}"),
        };
        shards.iter().map(owner).collect()
    }
}

#[derive(Clone, Copy, Debug)]
enum Step {
    Join,
    Read(u64),
    Commit,
    Leave,
    Drain,
    /// The member loses all its state, and may rejoin under the same name.
    Crash,
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(400))]

    #[test]
    fn each_entry_is_processed_once(
        steps in prop::collection::vec(
            (
                prop::sample::select(vec!["ada", "bob", "eve"]),
                prop_oneof![
                    4 => Just(Step::Join),
                    4 => (0..5_u64).prop_map(Step::Read),
                    4 => Just(Step::Commit),
                    1 => Just(Step::Leave),
                    1 => Just(Step::Drain),
                    1 => Just(Step::Crash),
                ],
                prop_oneof![9 => 0..2_000_u64, 1 => Just(SESSION_MS)],
            ),
            1..80,
        ),
    ) {
        let mut world = World::new(SHARDS);
        for (name, step, later) in steps {
            world.now += later;
            match step {
                Step::Join => world.join(name),
                Step::Read(count) => world.read(name, count),
                Step::Commit => world.commit(name),
                Step::Leave => {
                    world.commit(name);
                    world.members.remove(name);
                    world.change(TopicGroupWrite::Leave { member: name.into() });
                }
                Step::Drain => drop(world.drain(name, false)),
                Step::Crash => drop(world.members.remove(name)),
            }
        }

        world.drain("ada", true);
        world.drain("eve", true);
        world.settle(&["ada", "eve"], ENTRIES);
        world.now += SESSION_MS;
        world.settle(&["ada", "eve"], ENTRIES);

        let all: BTreeMap<u32, u64> = (0..SHARDS).map(|shard| (shard, ENTRIES)).collect();
        prop_assert_eq!(&world.done, &all);
        let owned = |name: &str| world.members[name].len();
        prop_assert_eq!((owned("ada").min(owned("eve")), owned("ada") + owned("eve")), (3, 7));
    }
}

#[test]
fn membership_change_moves_the_minimum_number_of_shards() {
    let mut world = World::new(12);
    world.settle(&["ada", "bob", "eve"], 1);
    let three = world.owners();
    for name in ["ada", "bob", "eve"] {
        assert_eq!(three.iter().filter(|o| **o == Reply::Bytes(name.into())).count(), 4);
    }
    let moved =
        |one: &[Reply], other: &[Reply]| one.iter().zip(other).filter(|(a, b)| a != b).count();

    world.settle(&["ada", "bob", "eve", "zoe"], 1);
    let four = world.owners();
    assert_eq!(moved(&three, &four), 3);

    assert_eq!(world.change(TopicGroupWrite::Leave { member: "zoe".into() }), Reply::Int(1));
    assert_eq!(moved(&four, &world.owners()), 3);
    assert_eq!(world.change(TopicGroupWrite::Leave { member: "zoe".into() }), Reply::Int(0));
}

#[test]
fn draining_member_keeps_its_shards_but_gets_no_new_ones() {
    let mut world = World::new(4);
    assert_eq!(world.drain("ada", false), Reply::Int(0), "the group does not exist");
    world.settle(&["ada", "bob"], 1);
    assert_eq!(world.drain("ada", false), Reply::Int(1));

    world.release_one("ada");
    world.settle(&["ada", "bob"], 1);
    assert_eq!((world.members["ada"].len(), world.members["bob"].len()), (1, 3));

    // The member's own heartbeats do not give it the shards that no other member reads.
    world.change(TopicGroupWrite::Leave { member: "bob".into() });
    world.settle(&["ada"], 1);
    assert_eq!(world.owners().iter().filter(|owner| **owner == Reply::Nil).count(), 3);
}

#[test]
fn drain_ends_when_it_is_cancelled_or_the_membership_ends() {
    let endings: [fn(&mut World); 3] = [
        |world| drop(world.drain("ada", true)),
        |world| drop(world.change(TopicGroupWrite::Leave { member: "ada".into() })),
        |world| {
            world.now += SESSION_MS;
            world.drain("nobody", false);
        },
    ];
    for end in endings {
        let mut world = World::new(2);
        world.join("ada");
        world.drain("ada", false);
        world.release_one("ada");

        end(&mut world);
        world.join("ada");
        assert_eq!(world.members["ada"].len(), 2);
    }
}

#[test]
fn invalid_topic_and_consumer_group_operations_are_rejected() {
    let mut world = World::new(2);
    let mut create = |shards| world.partition.write(0, topic(TopicWrite::Create { shards }));
    assert_eq!(create(2), Reply::Int(0), "it is there");
    assert_eq!(create(3), Refusal::ShardsAreFixed.into());
    assert_eq!(create(0), Refusal::ShardsOutOfRange.into());
    assert_eq!(create(257), Refusal::ShardsOutOfRange.into());

    let key = Bytes::from("a{b}");
    let write = TopicWrite::Create { shards: 2 };
    let reply = world.partition.write(0, Write::Topic { key, write });
    assert_eq!(reply, Refusal::TagWithShards.into());

    let seek = || TopicGroupWrite::Seek { start: Start::After(EntryId { ms: 5, sequence: 0 }) };
    assert_eq!(world.change(seek()), Reply::Ok, "creates the group");
    world.join("ada");
    assert_eq!(world.members["ada"][&0].committed, 5);
    assert_eq!(world.change(seek()), Refusal::GroupInUse.into());
    let join = |member: &'static str, session_ms| TopicGroupWrite::Join {
        member: member.into(),
        session_ms,
        start: None,
    };
    assert_eq!(world.change(join("ada", 999)), Refusal::SessionOutOfRange.into());

    // A group that is recreated with the same name is a different group.
    world.read("ada", 1);
    assert_eq!(world.change(TopicGroupWrite::Delete), Reply::Int(1));
    world.commit("ada");
    assert_eq!(world.done, BTreeMap::new());
    assert_eq!(world.change(TopicGroupWrite::Delete), Reply::Int(0));

    let key = Bytes::from("other");
    let write = TopicWrite::Group { name: "g".into(), write: seek() };
    assert_eq!(world.partition.write(0, Write::Topic { key, write }), Refusal::NoTopic.into());
    let shards = |key: &'static str| Read::Topic { key: key.into(), read: TopicRead::Shards };
    world.partition.write(0, Write::set("word", "value"));
    assert_eq!(world.partition.read(0, &shards("word")), Reply::Nil);
    assert_eq!(world.partition.read(0, &shards("orders")), Reply::Int(2));
}

#[test]
fn member_with_an_expired_session_keeps_shards_that_no_other_member_claimed() {
    let mut world = World::new(2);
    world.join("ada");
    world.read("ada", 3);
    world.now += 2 * SESSION_MS;
    world.commit("ada");
    assert_eq!(world.done, BTreeMap::from([(0, 3), (1, 3)]));

    let before = world.members["ada"].clone();
    world.now += 2 * SESSION_MS;
    world.join("ada");
    assert_eq!(world.members["ada"], before, "the same generations");

    world.now += 2 * SESSION_MS;
    world.join("bob");
    assert_eq!(world.members["bob"].len(), 2, "another member joined first");
    world.read("ada", 1);
    world.commit("ada");
    assert!(world.members["ada"].is_empty());
}

#[test]
fn consumer_group_starts_at_the_given_position_in_each_shard() {
    let mut world = World::new(3);
    let join =
        |start| TopicGroupWrite::Join { member: "ada".into(), session_ms: SESSION_MS, start };
    assert_eq!(world.change(join(None)), Refusal::NoGroup.into());
    let ids = [5, 7].map(|ms| EntryId { ms, sequence: 0 });
    assert!(matches!(world.change(join(Some(Start::AfterEach(ids.into())))), Reply::Array(_)));
    world.join("ada");
    let begins = world.members["ada"].values().map(|share| share.committed);
    assert_eq!(begins.collect::<Vec<_>>(), [5, 7, 0]);

    let member = Bytes::from(vec![b'm'; 257]);
    let start = None;
    let long = TopicGroupWrite::Join { member, session_ms: SESSION_MS, start };
    assert_eq!(world.change(long), Refusal::NameTooLong.into());
    let mut seek = |group: u64| {
        let write = TopicGroupWrite::Seek { start: Start::After(EntryId::default()) };
        let name = group.to_string().into();
        world.partition.write(0, topic(TopicWrite::Group { name, write }))
    };
    assert!((1..GROUPS_MAX).all(|group| seek(group) == Reply::Ok));
    assert_eq!(seek(GROUPS_MAX), Refusal::TooManyGroups.into());
    assert_eq!(seek(1), Reply::Ok, "it is there");
}

#[test]
fn only_its_own_write_removes_a_topic_from_level_6() {
    let key = Bytes::from("orders");
    let expire = Write::Expire {
        key: key.clone(),
        at: ExpireTime::In(0),
        condition: ExpireCondition::Always,
    };
    let set_many = Write::SetMany { pairs: vec![(key.clone(), "v".into())] };

    for removal in
        [Write::Delete { keys: vec![key.clone()] }, Write::set(key, "v"), set_many, expire]
    {
        let [mut partition, mut upgraded] = [Partition::at_level_5(), Partition::at_level_5()];
        partition.write(1, topic(TopicWrite::Create { shards: 2 }));
        upgraded.write(1, topic(TopicWrite::Create { shards: 2 }));
        upgraded.level = FeatureLevel::SIXTH;
        assert!(matches!(partition.write(1, removal.clone()), Reply::Ok | Reply::Int(1)));

        let seek = TopicGroupWrite::Seek { start: Start::After(EntryId::default()) };
        upgraded.write(1, topic(TopicWrite::Group { name: "billing".into(), write: seek }));
        assert_eq!(upgraded.write(1, removal), Refusal::TopicHasShards.into());
        assert_eq!(upgraded.write(1, topic(TopicWrite::Delete)), Reply::Int(1));
        assert_eq!(upgraded.write(1, topic(TopicWrite::Delete)), Reply::Int(0));
        assert!(upgraded.records().is_empty());
    }
}
