//! Tests that the requests in a batch run in order, and that a batch that stops early leaves its
//! remaining requests untouched.

use flin_data::operation::{
    AddCondition, End, ExpireCondition, ExpireTime, Expiry, ListRead, ListWrite, Read, Reply,
    Score, SortedRange, SortedSetWrite, WaitFor, WaiterId, WaiterRequest, WaiterStep, Write,
};
use flin_data::transaction::{TransactionId, TransactionRead, TransactionWrite};
use flin_groups::BatchProgress;
use flin_groups::routing::cluster_view::DiskSpace;
use flin_groups::routing::requests::{BatchResult, RequestError};
use flin_groups::routing::requests::{Requests, Route};
use flin_groups::routing::router::Attempt;
use flin_storage::ids::{NodeId, PartitionId, Timestamp};

use crate::test_batch::{Request, SubmittedBatch, TestBatch, declined_after, done, replied};
use crate::test_cluster::node::{TestNode, poll};
use crate::test_cluster::regrouping::{HandoverTest, OTHER, OTHER_GROUP};
use crate::test_cluster::{GROUP, PARTITION, TestCluster};

/// With two partitions, `KEY` is in [`PARTITION`] and `OTHER_KEY` is in [`OTHER`].
const KEY: &str = "b";
const OTHER_KEY: &str = "a";

fn increment(key: &'static str) -> Write {
    Write::Increment { key: key.into(), by: 1 }
}

fn increments(keys: &[&'static str]) -> Vec<Request> {
    keys.iter().copied().map(increment).map(Request::write).collect()
}

fn get(key: &'static str) -> Read {
    Read::Get { key: key.into() }
}

fn value(text: &'static str) -> Reply {
    Reply::Bytes(text.into())
}

fn leader(cluster: &TestCluster) -> &TestNode {
    cluster.nodes.iter().find(|node| node.leads(GROUP)).expect("a leader")
}

/// Returns a single-node cluster with enough memory to remove 100 rows in one write.
fn small_cluster() -> TestCluster {
    let node = TestNode::configured(NodeId(1), 1, |deps| deps.write_bytes_max = 1_600);
    let (mut cluster, ..) = TestCluster::of(vec![node], 1);
    (0..20).for_each(|_| cluster.run_tick());
    cluster
}

/// Submits `requests` to the leader of [`GROUP`], without retrying.
fn execute(
    cluster: &mut TestCluster,
    requests: Vec<Request>,
) -> (BatchProgress, Vec<Option<BatchResult>>) {
    let mut batch = SubmittedBatch::new(&leader(cluster).router(), requests);
    (cluster.wait(&mut batch.progress), batch.results())
}

fn write(cluster: &mut TestCluster, partition: PartitionId, write: Write) -> Reply {
    let written = leader(cluster).write_to(partition, write);
    cluster.wait(written).expect("the leader has a majority")
}

fn read(cluster: &mut TestCluster, partition: PartitionId, read: Read) -> Reply {
    let groups = leader(cluster).groups.clone();
    cluster.wait(groups.read(partition, vec![read])).expect("the leader has a majority").remove(0)
}

#[test]
fn requests_of_several_partitions_run_in_their_order_in_one_entry() {
    let cluster = &mut HandoverTest::merged().cluster;
    let last = leader(cluster).log.last_index(GROUP);
    let mut requests = increments(&[KEY, OTHER_KEY, KEY]);
    requests.insert(2, Request::read(get(KEY)));

    let results = [Reply::Int(1), Reply::Int(1), value("1"), Reply::Int(2)].map(replied);
    assert_eq!(execute(cluster, requests), (done(4), results.to_vec()));
    assert_eq!(leader(cluster).log.last_index(GROUP), last.next());
}

/// A partition's transaction count tells a reader of several partitions that it may have seen a
/// partial transaction.
#[test]
fn only_a_request_that_writes_several_partitions_counts_as_their_transaction() {
    let cluster = &mut HandoverTest::merged().cluster;
    let together = vec![Request::script(vec![increment(KEY), increment(OTHER_KEY)])];
    for (requests, count) in [(increments(&[KEY, OTHER_KEY]), 0), (together, 1)] {
        execute(cluster, requests);
        let commits = read(cluster, OTHER, Read::Transaction(TransactionRead::Commits));
        assert_eq!(commits, Reply::Int(count));
    }
}

#[test]
fn batch_ends_before_a_request_that_hits_a_lock() {
    let cluster = &mut HandoverTest::merged().cluster;
    let id = TransactionId { started: Timestamp(1), nonce: 1 };
    let lock = TransactionWrite::Lock { keys: vec![OTHER_KEY.into()] };
    write(cluster, OTHER, Write::Transaction { id, write: lock });

    // The script has already written a key when it runs into the lock.
    let script = Request::script(vec![increment(KEY), increment(OTHER_KEY)]);
    for (locked, count) in [(Request::write(increment(OTHER_KEY)), 1), (script, 2)] {
        let mut requests = increments(&[KEY, KEY]);
        requests.insert(1, locked);
        let results = vec![replied(Reply::Int(count)), None, None];
        assert_eq!(execute(cluster, requests), (done(1), results));
    }
    assert_eq!(read(cluster, PARTITION, get(KEY)), value("2"));
}

#[test]
fn batch_ends_before_a_request_whose_partition_was_handed_over() {
    let mut test = HandoverTest::merged();
    test.run_until(|test| {
        test.cluster
            .nodes
            .iter()
            .all(|node| node.replicas().iter().all(|replica| replica.0 != OTHER_GROUP))
    });

    // The meta state, which clients use for routing, is not told about the outcome.
    let id = test.begin(None);
    test.run_until(|test| {
        test.cluster.nodes.iter().for_each(TestNode::flush_if_needed);
        let source = test.leader(GROUP).and_then(|at| test.cluster.nodes[at].ownership(GROUP));
        source.is_some_and(|owned| owned.resolved.id == id && owned.resolved.is_taken)
    });

    let cluster = &mut test.cluster;
    let results = vec![replied(Reply::Int(1)), None, None];
    assert_eq!(execute(cluster, increments(&[KEY, OTHER_KEY, KEY])), (done(1), results));
    assert_eq!(read(cluster, PARTITION, get(KEY)), value("1"));
}

#[test]
fn request_that_needs_another_group_is_rolled_back_and_declined() {
    let cluster = &mut HandoverTest::start().cluster;
    let mut requests = increments(&[KEY, KEY]);
    requests.insert(1, Request::script(vec![increment(KEY), increment(OTHER_KEY)]));

    assert_eq!(execute(cluster, requests).0, declined_after(1));
    assert_eq!(read(cluster, PARTITION, get(KEY)), value("1"));
}

#[test]
fn request_rejected_by_a_full_disk_is_rolled_back_and_does_not_stop_the_next() {
    let cluster = &mut small_cluster();
    write(cluster, PARTITION, Write::set(KEY, "1"));
    leader(cluster).set_disk(DiskSpace { total: 100, free: 5, is_short: true, reserve: 0 });
    let delete = || Write::Delete { keys: vec![KEY.into()] };
    let grow = || Write::set(OTHER_KEY, "2");

    let (progress, results) =
        execute(cluster, vec![Request::write(grow()), Request::read(get(KEY))]);
    assert!(matches!(results[0], Some(Err(RequestError::NoSpace(_)))), "{results:?}");
    assert_eq!((progress, &results[1]), (done(2), &replied(value("1"))));

    let (_, results) = execute(cluster, vec![Request::script(vec![delete(), grow()])]);
    assert!(matches!(results[0], Some(Err(RequestError::NoSpace(_)))), "{results:?}");
    let (_, results) = execute(cluster, vec![Request::write(grow()), Request::write(delete())]);
    assert_eq!(results[1], replied(Reply::Int(1)));
}

#[test]
fn request_that_removes_too_many_rows_is_rejected_and_does_not_stop_the_next() {
    let cluster = &mut small_cluster();
    let sorted_set = |write| Write::SortedSet { key: KEY.into(), write };
    let members = (0..2_000).map(|name| (name.to_string().into(), Score::default())).collect();
    let add = SortedSetWrite::Add { members, condition: AddCondition::default() };
    write(cluster, PARTITION, sorted_set(add));

    let remove = |last| SortedSetWrite::RemoveRange { range: SortedRange::Rank(0, last) };
    let requests = [100, 99].map(|last| Request::write(sorted_set(remove(last))));
    let (progress, results) = execute(cluster, requests.into());
    assert!(matches!(results[0], Some(Err(RequestError::Refused(_)))), "{results:?}");
    assert_eq!((progress, &results[1]), (done(2), &replied(Reply::Int(100))));
}

#[test]
fn request_without_a_time_slice_is_never_declined_for_its_step_count() {
    let cluster = &mut small_cluster();
    let long = |is_sliced| Request { is_sliced, ..Request::script(vec![increment(KEY); 10_000]) };
    assert_eq!(execute(cluster, vec![long(true)]).0, declined_after(0));

    // The time slice of the preceding request does not carry over.
    let requests = vec![Request::script(vec![increment(KEY)]), long(false)];
    assert_eq!(execute(cluster, requests).0, done(2));
    assert_eq!(read(cluster, PARTITION, get(KEY)), value("10001"));
}

#[test]
fn small_requests_that_rewrite_many_large_values_are_split_across_entries() {
    let cluster = &mut HandoverTest::merged().cluster;
    let mut requests = Vec::new();
    for number in 0..6 {
        let (tag, partition) = [(KEY, PARTITION), (OTHER_KEY, OTHER)][number % 2];
        let key = format!("{{{tag}}}{number}");
        write(cluster, partition, Write::set(key.clone(), vec![0; 4 << 20]));
        let at = ExpireTime::In(60_000);
        let condition = ExpireCondition::Always;
        requests.push(Request::write(Write::Expire { key: key.into(), at, condition }));
    }

    let (progress, results) = execute(cluster, requests);
    assert!((1..6).contains(&progress.done), "{progress:?}");
    assert_eq!(progress, done(results.iter().flatten().count()));
}

#[test]
fn reads_without_a_lease_wait_for_a_majority_and_log_nothing() {
    let (mut cluster, at, _) = TestCluster::start();
    cluster.write(at, KEY, "1", Expiry::None);
    let router = leader(&cluster).router();
    let last = leader(&cluster).log.last_index(GROUP);
    let mut batch = TestBatch::new(1, vec![Request::read(get(KEY)), Request::read(get(OTHER_KEY))]);

    let topology = router.topology();
    let mut reading = Box::pin(router.read_here(&topology, &mut batch, 2, Route::LOCAL));
    assert!(poll(&mut reading).is_none(), "nobody has read yet, so there is no lease");
    let attempt = cluster.wait(reading);

    assert!(matches!(attempt, Attempt::Done(Ok(progress)) if progress == done(2)));
    assert_eq!(batch.results, [value("1"), Reply::Nil].map(replied));
    assert_eq!(leader(&cluster).log.last_index(GROUP), last);
}

#[test]
fn read_after_a_push_pauses_the_batch_until_the_blocked_client_is_served() {
    let cluster = &mut small_cluster();
    let groups = leader(cluster).groups.clone();
    let id = WaiterId { since: Timestamp(1), node: NodeId(1), sequence: 0 };
    let waiter = |step| {
        Read::Waiter(Box::new(WaiterRequest { key: KEY.into(), id, what: WaitFor::Value, step }))
    };
    let mut turn = Box::pin(groups.read(PARTITION, vec![waiter(WaiterStep::Wait { ms: 5_000 })]));
    assert_eq!(poll(&mut turn), None);

    let push = ListWrite::Push { values: vec!["job".into()], end: End::Back, if_present: false };
    let requests = vec![
        Request::write(Write::List { key: KEY.into(), write: push }),
        Request::read(Read::List { key: KEY.into(), read: ListRead::Length }),
    ];
    let mut batch = SubmittedBatch::new(&leader(cluster).router(), requests);
    cluster.settle();
    assert_eq!(cluster.wait(turn), Ok(vec![Reply::Int(0)]));
    assert_eq!(poll(&mut batch.progress), None, "the blocked client has not used its turn");

    read(cluster, PARTITION, waiter(WaiterStep::Leave { has_taken: true }));
    assert_eq!(poll(&mut batch.progress), Some(done(1)));
    assert_eq!(batch.results(), [replied(Reply::Int(1)), None]);
}

#[test]
fn batch_that_a_full_disk_rejects_adds_no_entry_to_the_log() {
    let (mut cluster, at, _) = TestCluster::start();
    cluster.write(at, KEY, "1", Expiry::None);
    leader(&cluster).set_disk(DiskSpace { total: 100, free: 5, is_short: true, reserve: 0 });
    let last = leader(&cluster).log.last_index(GROUP);

    let (_, results) = execute(&mut cluster, vec![Request::write(Write::set(KEY, "2"))]);
    assert!(matches!(results[0], Some(Err(RequestError::NoSpace(_)))), "{results:?}");
    assert_eq!(leader(&cluster).log.last_index(GROUP), last);
}

#[test]
fn small_batch_waits_for_one_large_batch_and_not_for_all() {
    let (mut cluster, ..) = TestCluster::start();
    let router = leader(&cluster).router();
    let last = leader(&cluster).log.last_index(GROUP);

    let submit = |write| SubmittedBatch::new(&router, vec![Request::write(write)]);
    let mut batches = Vec::new();
    for number in 1..=4 {
        batches.push(submit(Write::set(KEY, vec![number; 9 << 20])));
    }
    batches.push(submit(Write::set(KEY, vec![0])));
    for batch in &mut batches {
        assert_eq!(cluster.wait(&mut batch.progress), done(1));
    }

    let mut order = Vec::new();
    for write in leader(&cluster).logged_writes(GROUP, last) {
        if let Write::Set { value, .. } = write {
            order.push(value[0]);
        }
    }
    assert_eq!(order, [1, 0, 2, 3, 4]);
}
