//! Tests that an executor leaves its event loop for work that is likely to be slow, and only for
//! such work.

use std::cell::Cell;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering::Relaxed};
use std::time::Duration;

use flin_data::operation::{Reply, Write};
use flin_groups::clock::{Clock, Sleep};
use flin_groups::routing::cluster_view::ClusterView;
use flin_groups::{Groups, Input, Mailbox, RaftStore, Workers};
use flin_storage::blocking::Blocking;
use flin_storage::ids::{NodeId, Timestamp};

use crate::test_batch::{Request, SubmittedBatch, done};
use crate::test_cluster::PARTITION;
use crate::test_cluster::node::{TestNode, dependencies, poll};

thread_local! {
    /// The number of times that the executor on the test's thread has left its event loop.
    static LEFT: Cell<usize> = const { Cell::new(0) };
}

fn leave_loop(work: &mut dyn FnMut()) {
    LEFT.set(LEFT.get() + 1);
    work();
}

/// A clock that the test advances manually, and that also advances by a fixed step on every
/// reading.
#[derive(Default)]
struct SteppingClock {
    now_us: AtomicU64,
    step_us: AtomicU64,
}

impl Clock for SteppingClock {
    fn now(&self) -> Timestamp {
        Timestamp(self.monotonic_ms())
    }

    fn monotonic_us(&self) -> u64 {
        let step_us = self.step_us.load(Relaxed);
        self.now_us.fetch_add(step_us, Relaxed) + step_us
    }

    fn sleep(&self, _: Duration) -> Sleep {
        Box::pin(std::future::pending())
    }
}

/// The only node in a cluster. Its executor runs its turns the way a real task does, unlike the
/// executor of a [`TestNode`].
struct LoopNode {
    groups: Groups,
    clock: Arc<SteppingClock>,
    workers: Workers,
}

impl LoopNode {
    /// Starts the node and runs it until it is the leader and its executor is idle.
    fn start() -> Self {
        let state = Arc::new(TestNode::member_of(NodeId(1), 1).state());
        let mailbox = Mailbox::new(1);
        let cluster_view = ClusterView::new(NodeId(1));
        let groups = mailbox.groups.clone();
        let clock = Arc::new(SteppingClock::default());
        cluster_view.set_cluster(state.clone());
        assert!(groups.send(Input::Cluster(state)));

        let mut deps = dependencies(cluster_view, clock.clone());
        deps.blocking = Blocking(leave_loop);
        let workers = RaftStore::open(deps, mailbox).expect("an empty disk").workers();

        let mut node = LoopNode { groups, clock, workers };
        for _ in 0..30 {
            node.clock.now_us.fetch_add(100_000, Relaxed);
            node.settle();
        }
        node
    }

    /// Runs one turn of the executor and returns how many times it left the event loop.
    fn execute(&mut self) -> usize {
        LEFT.set(0);
        self.workers.executors[0].turn().expect("nothing fails in memory");
        LEFT.get()
    }

    /// Runs the executor and the worker until all pending writes are committed and applied. Returns
    /// how many times the executor left the event loop.
    fn settle(&mut self) -> usize {
        let mut left = 0;
        for _ in 0..8 {
            left += self.execute();
            self.workers.raft.turn().expect("nothing fails in memory");
        }
        left
    }

    /// Writes a value of size `bytes` and returns how many times the executor left the event loop.
    fn write(&mut self, bytes: usize) -> usize {
        let groups = self.groups.clone();
        let mut written = Box::pin(groups.write(PARTITION, vec![Write::set("a", vec![0; bytes])]));
        assert_eq!(poll(&mut written), None);

        let left = self.settle();
        assert_eq!(poll(&mut written), Some(Ok(vec![Reply::Ok])));
        left
    }
}

#[test]
fn only_the_turn_that_applies_a_large_entry_leaves_the_loop() {
    let mut node = LoopNode::start();
    assert_eq!([1, 1 << 20, 1].map(|bytes| node.write(bytes)), [0, 1, 0]);
}

#[test]
fn turns_leave_the_loop_for_100_ms_after_one_that_was_slow() {
    let mut node = LoopNode::start();
    node.clock.step_us.store(10_000, Relaxed);
    assert_eq!(node.execute(), 0, "nothing has announced it");
    node.clock.step_us.store(0, Relaxed);

    let execute_after = |pause_us| {
        node.clock.now_us.fetch_add(pause_us, Relaxed);
        node.execute()
    };
    assert_eq!([0, 99_999, 1].map(execute_after), [1, 1, 0]);
}

#[test]
fn only_a_bulk_script_leaves_the_loop() {
    let mut node = TestNode::configured(NodeId(1), 1, |deps| deps.blocking = Blocking(leave_loop));
    node.send(Input::Cluster(node.state().into()));
    node.run_seconds(3);

    let run = |is_bulk| {
        LEFT.set(0);
        let script = Request { is_bulk, ..Request::script(vec![Write::set("a", "1")]) };
        let mut batch = SubmittedBatch::new(&node.router(), vec![script]);
        node.run_seconds(1);
        assert_eq!(poll(&mut batch.progress), Some(done(1)));
        LEFT.get()
    };
    assert_eq!([false, true].map(run), [0, 1]);
}
