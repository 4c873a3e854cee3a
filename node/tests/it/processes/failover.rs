//! Tests that the clients of a surviving node notice the failure of a leader only as a pause.

use std::collections::BTreeSet;

use tokio::task::JoinSet;

use super::cluster::Cluster;
use super::pubsub::connect;
use crate::resp::wire::{Wire, shown};
use crate::test_cluster::wait_until;

/// Returns the node that leads the only data group of `cluster`.
async fn leader_of(cluster: &Cluster) -> usize {
    let status = cluster.poll_status(0, |status| status.raft_groups[0].leader != 0).await;
    status.raft_groups[0].leader as usize - 1
}

/// Waits until the counter at `key` has reached `least`.
async fn wait_for_count(wire: &mut Wire, key: &str, least: usize) {
    let request = format!("INCRBY {key} 0");
    wait_until(async || wire.query(&request).await[1..].parse::<usize>().unwrap() >= least).await;
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "needs running nodes"]
async fn workers_and_subscribers_lose_nothing_when_the_leader_hangs_and_dies() {
    const WORKERS: usize = 16;
    const JOBS_EACH: usize = 250;
    const JOBS: usize = WORKERS * JOBS_EACH;

    let mut cluster = Cluster::start(3, 4, &[]).await;
    let leader = leader_of(&cluster).await;
    let follower = (leader + 1) % 3;

    let mut client = connect(&cluster, follower).await;
    let jobs: Vec<_> = (0..JOBS).map(|job| job.to_string()).collect();
    assert_eq!(client.query(&format!("RPUSH jobs {}", jobs.join(" "))).await, format!(":{JOBS}"));
    let mut subscriber = connect(&cluster, (leader + 2) % 3).await;
    subscriber.query("SUBSCRIBE done").await;

    let mut workers = JoinSet::new();
    for _ in 0..WORKERS {
        let mut worker = connect(&cluster, follower).await;
        workers.spawn(async move {
            let mut popped = Vec::new();
            for _ in 0..JOBS_EACH {
                let reply = worker.query("BRPOP jobs 0").await;
                let job = reply.split('"').nth(3).unwrap_or_else(|| panic!("{reply}")).to_owned();
                let script = format!(
                    "MULTI => OK\nINCR count => QUEUED\nPUBLISH done {job} => QUEUED\nEXEC => *"
                );
                worker.check_pipeline(&script).await;
                popped.push(job);
            }
            popped
        });
    }

    // The leader hangs first, so that requests are in flight when it dies.
    wait_for_count(&mut client, "count", JOBS / 10).await;
    cluster.suspend(leader);
    cluster.poll_status(follower, |status| status.raft_groups[0].leader != leader as u64 + 1).await;
    cluster.kill(leader);

    let popped: BTreeSet<_> = workers.join_all().await.into_iter().flatten().collect();
    assert_eq!(popped.len(), JOBS);
    assert_eq!(client.query("GET count").await, format!("\"{JOBS}\""));

    client.query("PUBLISH done end").await;
    let mut published = BTreeSet::new();
    for _ in 0..=JOBS {
        let message = shown(&subscriber.reply().await.unwrap());
        assert!(published.insert(message.clone()), "{message} arrived twice");
    }
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "needs running nodes"]
async fn write_of_a_client_that_has_left_does_not_run_after_the_election() {
    let mut cluster = Cluster::start(3, 4, &[]).await;
    let leader = leader_of(&cluster).await;
    let [survivor, other] = [1, 2].map(|offset| (leader + offset) % 3);
    cluster.kill(leader);
    cluster.kill(other);
    cluster.poll_status(survivor, |status| status.raft_groups[0].leader == 0).await;

    // The client closes only its sending side, so that it sees how its request ends.
    let client = connect(&cluster, survivor).await;
    let reply = client.send_and_read_to_end(b"INCR payments\r\n").await;
    let reply = String::from_utf8(reply).unwrap();
    assert!(reply.starts_with("-TRYAGAIN the client closed the connection"), "{reply}");

    cluster.launch(leader);
    cluster.launch(other);
    cluster.ready().await;
    assert_eq!(connect(&cluster, survivor).await.query("INCR payments").await, ":1");
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "needs running nodes"]
async fn change_to_a_user_outlasts_a_frozen_leader() {
    let cluster = Cluster::start(3, 4, &[]).await;
    let status = cluster.poll_status(0, |status| status.meta_leader != 0).await;
    let leader = status.meta_leader as usize - 1;
    let mut client = connect(&cluster, (leader + 1) % 3).await;

    cluster.suspend(leader);
    assert_eq!(client.query("ACL SETUSER ada on").await, "OK");
    cluster.resume(leader);
}
