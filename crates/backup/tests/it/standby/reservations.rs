//! Tests a new standby whose source has no backup yet.

use flin_backup::{Repository, cancel_reservation};
use flin_data::operation::{Refusal, Reply, Write};

use super::{Regions, follow, follower};
use crate::cluster::Cluster;
use crate::store::MemoryStore;

/// Writes to both partitions, and returns the replies.
fn write(cluster: &Cluster) -> [Reply; 2] {
    ["a", "b"].map(|key| cluster.write(Write::set(key, "client")))
}

fn reserved(repository: &Repository) -> Cluster {
    let standby = Cluster::new(2).with_id(8);
    let error = follower(repository, &standby).round().unwrap_err();
    assert!(error.to_string().contains("no backup"), "{error}");
    standby
}

#[test]
fn new_standby_rejects_clients_and_promotion_and_then_follows_the_first_backup() {
    let repository = MemoryStore::default().open(None);
    let standby = reserved(&repository);
    assert_eq!(write(&standby), [Refusal::Standby; 2].map(Reply::from));
    follower(&repository, &standby).promote().unwrap_err();

    let source = Cluster::new(2);
    source.write(Write::set("a", "1"));
    repository.create(&source, None).unwrap();
    let mut follower = follower(&repository, &standby);
    follow(&mut follower);
    follower.promote().unwrap();
    assert_eq!(standby.existing("ab"), "a");
}

#[test]
fn reservation_can_be_cancelled_even_after_an_interruption() {
    for steps in 0..8 {
        let standby = reserved(&MemoryStore::default().open(None));
        standby.lock().restore_writes_left = Some(steps);
        cancel_reservation(&standby).unwrap_err();
        standby.lock().restore_writes_left = None;

        cancel_reservation(&standby).unwrap();
        assert_eq!(write(&standby), [Reply::Ok, Reply::Ok], "after {steps} steps");
        standby.assert_follower_agrees();
    }
}

#[test]
fn standby_with_data_stays_closed_when_a_reservation_is_cancelled() {
    let regions = Regions::new();
    regions.follow();
    cancel_reservation(&regions.standby).unwrap();
    assert_eq!(write(&regions.standby), [Refusal::Standby; 2].map(Reply::from));
}

#[test]
fn cluster_reopens_if_a_client_wrote_while_it_was_being_closed() {
    let repository = MemoryStore::default().open(None);
    let cluster = Cluster::new(2).with_id(8);

    // Three inquiries precede the step that closes one of the partitions.
    cluster.lock().restore_writes_left = Some(4);
    follower(&repository, &cluster).round().unwrap_err();
    cluster.lock().restore_writes_left = None;
    let replies = write(&cluster);
    assert!(replies.contains(&Reply::Ok) && replies.contains(&Refusal::Standby.into()));

    let error = follower(&repository, &cluster).round().unwrap_err();
    assert!(error.to_string().contains("in use"), "{error}");
    assert_eq!(write(&cluster), [Reply::Ok, Reply::Ok]);
}
