//! Tests receivers that are low on disk space.

use flin_data::keys::GroupState;
use flin_storage::ids::{LogIndex, Term};

use super::*;

#[tokio::test]
async fn snapshot_is_refused_and_discarded_when_the_disk_runs_out_of_room() {
    let network = Network::new(Limits::default(), []);
    network.room.store(3, Ordering::Relaxed);
    let (outcome, _) = network.send(GroupId(1), 1, 8).await;
    assert!(format!("{outcome:?}").contains("no room"), "{outcome:?}");
    assert_eq!(network.installed(GroupId(1)), None);
}

#[tokio::test]
async fn old_data_are_discarded_only_if_the_snapshot_fits_without_them_and_not_beside_them() {
    // If the sender underestimates the size, the shortage is detected during the transfer.
    for (room, announced, discards) in [(30, 16, false), (4, 16, true), (4, 2, true)] {
        let network = Network::with_old_data(room, announced);
        network.send(GroupId(1), 1, 16).await.0.unwrap();
        assert_eq!(network.has_discarded.load(Ordering::Relaxed), discards, "{room} {announced}");
    }
}

#[tokio::test]
async fn snapshot_that_is_larger_than_the_disk_is_refused_at_once_and_the_old_data_stay() {
    let network = Network::with_old_data(4, 40);
    let (outcome, sent) = network.send(GroupId(1), 1, 40).await;
    let why = outcome.unwrap_err().to_string();
    assert!(why.contains("needs about 10 MiB, and 1 MiB are free"), "{why}");
    assert_eq!((sent.bytes, network.has_discarded.load(Ordering::Relaxed)), (0, false));
}

#[tokio::test]
async fn replica_that_has_discarded_its_data_takes_a_snapshot_whose_estimate_is_too_high() {
    let network = Network { announced: 80, ..Network::new(Limits::default(), []) };
    network.room.store(30, Ordering::Relaxed);
    let needed_snapshot = Some((LogIndex(9), Term(2)));
    let state = GroupState { is_separate: true, needed_snapshot, ..GroupState::default() };
    let mut batch = WriteBatch::default();
    state.save(GroupId(1), &mut batch);
    network.engine.write(batch).unwrap();

    network.send(GroupId(1), 1, 16).await.0.unwrap();
}
