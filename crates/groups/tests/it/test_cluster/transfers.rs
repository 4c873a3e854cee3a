//! Helpers that play the network's role in a snapshot transfer.

use flin_groups::Input;
use flin_groups::snapshot::{
    Incoming, SnapshotContent, Transfer, TransferProgress, read_frames, read_handshake,
};
use flin_replica::Message;
use tokio::sync::oneshot;

use super::node::TestNode;
use super::{TICKS_MAX, TestCluster};

/// Runs the cluster until `leader` starts a transfer.
pub fn await_transfer(cluster: &mut TestCluster, leader: usize) -> Transfer {
    let transfer = (0..3 * TICKS_MAX).find_map(|_| {
        cluster.run_tick();
        cluster.nodes[leader].take_snapshot()
    });
    transfer.expect("a follower needs a snapshot")
}

/// Stages a transfer's snapshot on `receiver`, and returns its message and content.
pub fn stage(
    transfer: &Transfer,
    sender: &TestNode,
    receiver: &TestNode,
) -> (Message, SnapshotContent) {
    let mut frames = Vec::new();
    let mut keep = |frame| {
        frames.push(frame);
        true
    };
    read_frames(&*sender.engine, transfer, &mut keep).expect("the state is read");

    let mut frames = frames.into_iter();
    let handshake = read_handshake(sender.cluster_view.node(), frames.next()).expect("the head");
    let mut incoming = Incoming::begin(&*receiver.engine, handshake.identity).expect("a stage");
    for frame in frames {
        match incoming.take(frame).expect("a valid frame") {
            TransferProgress::More(more) => incoming = more,
            TransferProgress::Complete(identity, content) => return (identity.message, content),
        }
    }
    panic!("the snapshot has no end")
}

/// Delivers a snapshot to `follower` and reports the success to `leader`.
pub fn deliver(cluster: &mut TestCluster, transfer: &Transfer, leader: usize, follower: usize) {
    let (message, content) = stage(transfer, &cluster.nodes[leader], &cluster.nodes[follower]);
    cluster.nodes[follower].send(Input::Staged { message, content, done: oneshot::channel().0 });
    cluster.settle();
    report(cluster, leader, transfer, Ok(()));
}

/// Reports the outcome of a transfer to `leader`.
pub fn report(
    cluster: &mut TestCluster,
    leader: usize,
    transfer: &Transfer,
    result: Result<(), &str>,
) {
    let group = transfer.message.group;
    let result = result.map_err(str::to_owned);
    cluster.nodes[leader].send(Input::SnapshotSent { group, transfer: transfer.id, result });
    cluster.settle();
}
