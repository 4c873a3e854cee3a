//! Tests that removing a very large number of keys or elements neither blocks a group's clients nor
//! exhausts its nodes' memory.

use std::ops::Range;

use bytes::Bytes;
use flin_data::operation::{
    AddCondition, Condition, ConsumerGroupWrite, EntryId, Expiry, Kind, MembersWrite, NewEntryId,
    Read, Reply, Score, SortedRange, SortedSetWrite, StartPosition, StreamWrite, Write,
};
use flin_groups::Input;
use flin_groups::routing::requests::RequestError;
use flin_storage::ids::NodeId;

use crate::query;
use crate::test_batch::{Request, SubmittedBatch, done, replied};
use crate::test_cluster::node::{TestNode, poll};
use crate::test_cluster::regrouping::{HandoverTest, OTHER};
use crate::test_cluster::{GROUP, PARTITION, TICK, TestCluster};

fn names(numbers: Range<u32>) -> impl Iterator<Item = Bytes> {
    numbers.map(|number| number.to_string().into())
}

#[test]
fn client_write_does_not_wait_for_key_expiry_in_all_partitions() {
    let mut test = HandoverTest::merged();
    let leader = test.leader(GROUP).unwrap();
    let cluster = &mut test.cluster;
    let groups = cluster.nodes[leader].groups.clone();
    let log = cluster.nodes[leader].log.clone();
    let expiry = Expiry::In(50);
    let condition = Condition::Always;
    let set = |key| Write::Set { key, value: Bytes::new(), expiry, condition, return_old: false };
    for partition in [PARTITION, OTHER] {
        cluster.wait(groups.write(partition, names(0..1_000).map(set).collect())).unwrap();
    }
    let before = log.last_index(GROUP);

    // The executor receives its next sweep, and the write arrives right after it.
    cluster.nodes[leader].is_executor_paused = true;
    (0..1_000 / TICK.as_millis()).for_each(|_| cluster.run_tick());
    cluster.nodes[leader].is_executor_paused = false;
    cluster.nodes[leader].execute();
    let written = cluster.nodes[leader].write(Write::set("client", "1"));
    assert_eq!(cluster.wait(written), Ok(Reply::Ok));
    cluster.settle();

    let writes = cluster.nodes[leader].logged_writes(GROUP, before).into_iter();
    let are_expirations = writes.map(|write| matches!(write, Write::ExpireDue { .. }));

    // Each partition has filled its step, so it gets another one, which finds nothing.
    assert_eq!(are_expirations.collect::<Vec<_>>(), [true, false, true, true, true]);
    let keys =
        [PARTITION, OTHER].map(|partition| cluster.wait(groups.read(partition, vec![Read::Count])));
    assert_eq!(keys, [2, 1].map(|count| Ok(vec![Reply::Int(count)])));
}

#[test]
fn removals_of_expired_keys_do_not_pile_up_ahead_of_a_client_write() {
    let (mut cluster, leader, _) = TestCluster::start();
    let groups = cluster.nodes[leader].groups.clone();
    let log = cluster.nodes[leader].log.clone();
    let expiry = Expiry::In(50);
    let condition = Condition::Always;
    let set = |key| Write::Set { key, value: Bytes::new(), expiry, condition, return_old: false };
    cluster.wait(groups.write(PARTITION, names(0..20_000).map(set).collect())).unwrap();
    let before = log.last_index(GROUP);

    // The executor has several turns after its sweep, but nothing is committed in the meantime.
    cluster.nodes[leader].is_executor_paused = true;
    (0..1_000 / TICK.as_millis()).for_each(|_| cluster.run_tick());
    cluster.nodes[leader].is_executor_paused = false;
    (0..10).for_each(|_| cluster.nodes[leader].execute());
    let written = cluster.nodes[leader].write(Write::set("client", "1"));
    assert_eq!(cluster.wait(written), Ok(Reply::Ok));
    cluster.settle();

    let mut writes = cluster.nodes[leader].logged_writes(GROUP, before).into_iter();
    assert_eq!(writes.position(|write| matches!(write, Write::Set { .. })), Some(1));

    // The removals continue without another sweep.
    assert!(writes.count() >= 19);
    assert_eq!(cluster.wait(groups.read(PARTITION, vec![Read::Count])), Ok(vec![Reply::Int(1)]));
}

/// Returns a single node with enough memory to remove 100 rows in one write.
fn small_node() -> TestNode {
    let mut node = TestNode::configured(NodeId(1), 1, |deps| deps.write_bytes_max = 1_600);
    node.send(Input::Cluster(node.state().into()));
    node.run_seconds(3);
    node
}

#[track_caller]
fn assert_refused(node: &mut TestNode, write: Write) {
    let last = node.log.last_index(GROUP);
    let result = query(node, write);
    assert!(matches!(result, Err(RequestError::Refused(_))), "{result:?}");
    assert_eq!(node.log.last_index(GROUP), last, "nothing is logged");
}

#[test]
fn sorted_set_range_that_exceeds_memory_is_rejected_unless_it_is_the_whole_set() {
    let mut node = small_node();
    let sorted_set = |write| Write::SortedSet { key: "k".into(), write };
    let members = names(0..2_000).map(|name| (name, Score::default())).collect();
    let add = SortedSetWrite::Add { members, condition: AddCondition::default() };
    query(&mut node, sorted_set(add)).unwrap();

    let remove =
        |last| sorted_set(SortedSetWrite::RemoveRange { range: SortedRange::Rank(0, last) });
    assert_refused(&mut node, remove(100));
    assert_refused(&mut node, Write::Atomic(vec![remove(60), remove(60)]));
    assert_eq!(query(&mut node, remove(99)), Ok(Reply::Int(100)));
    assert_eq!(query(&mut node, remove(-1)), Ok(Reply::Int(1_900)));
}

#[test]
fn group_or_consumer_whose_pending_entries_exceed_the_memory_is_not_deleted() {
    let mut node = small_node();
    let stream = |write| Write::Stream { key: "k".into(), write };
    let group = |write| stream(StreamWrite::Group { name: "g".into(), write });
    let create = ConsumerGroupWrite::Create { since: StartPosition::Now, create: true };
    query(&mut node, group(create)).unwrap();

    for ms in 1..=101 {
        let id = NewEntryId::Exactly(EntryId { ms, sequence: 0 });
        let fields = names(0..2).collect();
        query(&mut node, stream(StreamWrite::Add { id, fields, trim: None, if_present: false }))
            .unwrap();
    }

    for (consumer, count) in [("a", 50), ("b", 51)] {
        let consumer = consumer.into();
        query(
            &mut node,
            group(ConsumerGroupWrite::Deliver { consumer, count, acknowledged: false }),
        )
        .unwrap();
    }

    let delete =
        |name: &'static str| group(ConsumerGroupWrite::DeleteConsumer { consumer: name.into() });
    assert_refused(&mut node, group(ConsumerGroupWrite::Delete));
    assert_refused(&mut node, delete("b"));
    assert_eq!(query(&mut node, delete("a")), Ok(Reply::Int(50)));
}

#[test]
fn deletion_of_collections_whose_elements_together_exceed_the_memory_is_rejected() {
    let mut node = small_node();
    for key in names(0..2) {
        // Each field is too large to be packed into the record, and there are too few fields for a
        // range deletion.
        let members = names(0..60).map(|name| (name, Bytes::from(vec![0; 8 << 10]))).collect();
        let write = MembersWrite::Put { members, if_absent: false };
        query(&mut node, Write::Members { key, kind: Kind::Hash, write }).unwrap();
    }

    let mut delete = |keys| {
        let requests = vec![Request::write(Write::Delete { keys: names(keys).collect() })];
        let mut batch = SubmittedBatch::new(&node.router(), requests);
        node.run_seconds(1);
        assert_eq!(poll(&mut batch.progress), Some(done(1)));
        batch.results().remove(0)
    };
    assert!(matches!(delete(0..2), Some(Err(RequestError::Refused(_)))));
    assert_eq!(delete(1..9), replied(Reply::Int(1)));
}
