//! Tests that a read with a thread of its own delays nothing else.

use std::sync::mpsc::{self, Receiver, Sender};
use std::thread::{self, JoinHandle};
use std::time::Duration;

use bytes::Bytes;
use flin_data::operation::{Read, Reply, Write};
use flin_data::partitioner::Partitioner;
use flin_data::transaction::{Abort, Slice, Transaction, TransactionId, TransactionWrite};
use flin_groups::routing::requests::{RequestError, Requests, Route};
use flin_groups::routing::router::{Attempt, Router};
use flin_groups::{BatchProgress, Input, RequestBatch};
use flin_storage::ids::{NodeId, PartitionId, Timestamp};

use crate::query;
use crate::test_batch::{declined_after, done};
use crate::test_cluster::node::{TestNode, poll};
use crate::test_cluster::regrouping::{HandoverTest, OTHER, OTHER_GROUP};
use crate::test_cluster::{GROUP, PARTITION};

/// How long a read waits for the test, which is blocked if it needs something that the read holds.
const TIMEOUT: Duration = Duration::from_secs(30);

/// A read of the key `n` that is too slow for the event loop, and pauses on its own thread.
struct PausingRead {
    partition: PartitionId,
    started: Sender<()>,
    resumed: Receiver<()>,
    reply: Option<Reply>,
}

impl RequestBatch for PausingRead {
    fn count(&self) -> usize {
        1
    }

    fn partitioner(&self) -> Partitioner {
        Partitioner::new(1)
    }

    fn partition(&self, _: usize) -> PartitionId {
        self.partition
    }

    fn each_key(&self, _: usize, visit: &mut dyn FnMut(PartitionId, &Bytes)) {
        visit(self.partition, &"n".into());
    }

    fn run(&mut self, _: usize, _: &mut Transaction<'_>) -> Result<usize, Abort> {
        Err(Abort::Declined)
    }

    fn slice_on_own_thread(&self, _: usize) -> Option<Slice> {
        Some(Slice::Bulk)
    }

    fn run_on_own_thread(
        &mut self,
        _: usize,
        transaction: &mut Transaction<'_>,
    ) -> Result<usize, Abort> {
        self.started.send(()).expect("the test waits");
        self.resumed.recv_timeout(TIMEOUT).expect("the read has blocked the test");

        if self.partition == PARTITION {
            self.reply = Some(transaction.read(Read::Get { key: "n".into() })?);
        }
        Ok(0)
    }

    fn refuse(&mut self, _: usize, error: RequestError) {
        panic!("{error}");
    }
}

/// A [`PausingRead`] that has paused or ended.
struct PausedRead {
    has_own_thread: bool,
    resume: Sender<()>,
    thread: JoinHandle<(Option<BatchProgress>, Option<Reply>)>,
}

impl PausedRead {
    fn start(router: Router, partition: PartitionId) -> Self {
        let (started, has_started) = mpsc::channel();
        let (resume, resumed) = mpsc::channel();

        let thread = thread::spawn(move || {
            let mut batch = PausingRead { partition, started, resumed, reply: None };
            let topology = router.topology();
            let read = router.read_here(&topology, &mut batch, 1, Route::LOCAL);
            let progress = match poll(&mut Box::pin(read)) {
                Some(Attempt::Done(Ok(progress))) => Some(progress),
                _ => None,
            };
            (progress, batch.reply)
        });

        PausedRead { has_own_thread: has_started.recv().is_ok(), resume, thread }
    }

    /// Returns the progress if the read has ended without waiting again, and its last reply.
    fn finish(self) -> (Option<BatchProgress>, Option<Reply>) {
        let _ = self.resume.send(());
        self.thread.join().expect("the read does not panic")
    }
}

/// Returns a leader that has a lease, the key `n`, and two permits of each kind.
fn leader() -> TestNode {
    let mut node = TestNode::configured(NodeId(1), 1, |deps| deps.answer_bytes_max = 64 << 20);
    node.send(Input::Cluster(node.state().into()));
    node.learn_state();
    node.run_seconds(3);
    assert_eq!(query(&mut node, Write::set("n", "old")), Ok(Reply::Ok));

    node.read_now("lease");
    node.turn();
    node
}

#[test]
fn handover_does_not_wait_for_a_slow_read_and_discards_its_result() {
    let mut test = HandoverTest::start();
    let router = test.cluster.nodes[test.leader(OTHER_GROUP).unwrap()].router();
    test.cluster.wait(router.read(OTHER, vec![Read::Get { key: "lease".into() }])).unwrap();

    let read = PausedRead::start(router, OTHER);
    assert!(read.has_own_thread);
    let id = test.begin(Some(GROUP));
    assert!(test.finish(id));

    assert_ne!(read.finish().0, Some(done(1)));
}

#[test]
fn slow_read_returns_its_snapshot_despite_later_writes_and_locks() {
    let mut node = leader();
    let read = PausedRead::start(node.router(), PARTITION);

    let id = TransactionId { started: Timestamp(0), nonce: 1 };
    let lock = TransactionWrite::Lock { keys: vec!["n".into()] };
    assert_eq!(query(&mut node, Write::set("n", "new")), Ok(Reply::Ok));
    assert!(query(&mut node, Write::Transaction { id, write: lock }).is_ok());

    assert_eq!(read.finish(), (Some(done(1)), Some(Reply::Bytes("old".into()))));
}

#[test]
fn no_read_waits_for_the_permit_of_a_slow_read() {
    let mut node = leader();
    let keys: Vec<_> = (0..5).map(|number| Bytes::from(number.to_string())).collect();
    for key in &keys {
        assert_eq!(query(&mut node, Write::set(key.clone(), vec![7; 1 << 20])), Ok(Reply::Ok));
    }
    let router = node.router();
    let [first, second, third] = [(); 3].map(|()| PausedRead::start(node.router(), PARTITION));

    let long_read = poll(&mut Box::pin(router.read(PARTITION, vec![Read::GetMany { keys }])));
    assert_eq!(long_read.expect("it does not wait").unwrap()[0].value_bytes(), 5 << 20);
    assert_eq!(third.finish().0, Some(declined_after(0)));
    assert_eq!([first.finish().0, second.finish().0], [Some(done(1)); 2]);
}
