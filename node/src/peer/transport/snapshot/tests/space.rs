//! Tests receivers that are low on disk space.

use flin_data::keys::GroupState;
use flin_storage::ids::{LogIndex, Term};

use super::*;

#[tokio::test]
async fn snapshot_is_rejected_and_discarded_when_the_disk_runs_out_of_space() {
    let network = Network::new(Limits::default(), []);
    network.space.store(3, Ordering::Relaxed);
    let (outcome, _) = network.send(GroupId(1), 1, 8).await;
    assert!(format!("{outcome:?}").contains("no room"), "{outcome:?}");
    assert_eq!(network.installed(GroupId(1)), None);
}

#[tokio::test]
async fn old_data_is_discarded_only_if_that_makes_the_snapshot_fit() {
    // If the sender underestimates the size, the shortage is detected during the transfer.
    for (space, announced, discards) in [(30, 16, false), (4, 16, true), (4, 2, true)] {
        let network = Network::with_old_data(space, announced);
        network.send(GroupId(1), 1, 16).await.0.unwrap();
        assert_eq!(network.has_discarded.load(Ordering::Relaxed), discards, "{space} {announced}");
    }
}

#[tokio::test]
async fn snapshot_larger_than_the_disk_is_rejected_immediately_and_old_data_is_kept() {
    let network = Network::with_old_data(4, 40);
    let (outcome, sent) = network.send(GroupId(1), 1, 40).await;
    let why = outcome.unwrap_err().to_string();
    assert!(why.contains("needs about 10 MiB, and 1 MiB are free"), "{why}");
    assert_eq!((sent.bytes, network.has_discarded.load(Ordering::Relaxed)), (0, false));
}

#[tokio::test]
async fn replica_that_discarded_its_data_accepts_a_snapshot_whose_estimate_is_too_high() {
    let network = Network { announced: 80, ..Network::new(Limits::default(), []) };
    network.space.store(30, Ordering::Relaxed);
    let needed_snapshot = Some((LogIndex(9), Term(2)));
    let state = GroupState { is_separate: true, needed_snapshot, ..GroupState::default() };
    let mut batch = WriteBatch::default();
    state.save(GroupId(1), &mut batch);
    network.engine.write(batch).unwrap();

    network.send(GroupId(1), 1, 16).await.0.unwrap();
}
