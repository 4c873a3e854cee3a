//! What format 4 adds to the content of stored data: [FIFO groups](fifo_groups), [`timers`],
//! strings beyond 16 MiB, long trims and new changes of the cluster. The roles of partitions have
//! [their own sample](super::standby).

use flin_proto::admin::admin_client::AdminClient;
use flin_proto::admin::{ResetTimeRequest, UpdateDrainingRequest, UpdateRebalanceRequest};
use redis::aio::MultiplexedConnection;
use redis::{Value, pipe};

use super::content::say;
use super::dev_cluster::DevCluster;
use super::format_2::replies;
use super::{fifo_groups, timers};

/// The database of the keys in a sample of a cluster.
const DATABASE: u8 = 5;
/// The database of the keys that are written just before the nodes are killed.
const LATE_DATABASE: u8 = 6;

/// A trim of this many entries removes them as one range of rows.
const TRIMMED_ENTRIES: usize = 3_000;
/// More entries than a trim could remove before format 4.
const LATE_TRIMMED_ENTRIES: usize = 101_000;
const ENTRIES_PER_PIPELINE: usize = 1_000;
/// The limit for moves of replicas that is set just before the nodes are killed.
const LATE_BYTES_PER_SECOND: u64 = 123_456_789;

/// Requests that create a FIFO queue and a stream, with timers that are far away.
pub const WRITES: [&str; 7] = [
    "Q.CONFIG grouped retry-delay-ms 315360000000 retry-delay-max-ms 315360000000",
    "Q.PUSH grouped GROUP ada VALUES first second",
    "Q.TAKE grouped VISIBLE 315360000000",
    "Q.PUSH grouped GROUP eve VALUES third fourth",
    "XADD retained 4102444800000-0 n 1",
    "T.CONFIG retained RETENTION-MS 1000",
    "Q.PUSH grouped TTL 315360000000 VALUES fifth",
];
/// Requests that show them. The lengths change after ten years, so samples use [`STORED_READS`].
pub const READS: [&str; 4] =
    ["Q.CONFIG grouped", "Q.LEN grouped", "T.CONFIG retained", "XRANGE retained - +"];
/// Read-only requests for the keys of [`create`], whose replies do not depend on the date.
pub const STORED_READS: [&str; 8] = [
    "Q.CONFIG grouped",
    "T.CONFIG retained",
    "XRANGE retained - +",
    "STRLEN string:long",
    "GETRANGE string:long 16777210 16777225",
    "GETRANGE string:long -12 -1",
    "XLEN trimmed",
    "XRANGE trimmed - +",
];

/// Writes everything but the pending timers into a cluster that has the content of format 3.
pub async fn write(redis: &mut MultiplexedConnection) {
    say(redis, &format!("SELECT {DATABASE}")).await;
    create(redis).await;
}

/// Adds the timers, which are due after `delay_ms`.
pub async fn write_timers(cluster: &DevCluster, delay_ms: u64) {
    timers::write(&mut select(cluster, DATABASE).await, delay_ms).await;
}

/// Creates the keys in the selected database.
pub async fn create(redis: &mut MultiplexedConnection) {
    for request in WRITES {
        say(redis, request).await;
    }
    fifo_groups::write(redis).await;

    say(redis, "SETRANGE string:long 16777212 over-16-MiB").await;
    say(redis, "SETRANGE string:long 17000000 far").await;
    say(redis, "APPEND string:long -appended").await;

    add_and_trim(redis, "trimmed", TRIMMED_ENTRIES).await;
}

/// Adds `count` entries to a stream, and trims it to the two that follow them.
async fn add_and_trim(redis: &mut MultiplexedConnection, key: &str, count: usize) {
    // The requests are identical, so they take almost no space in a compressed sample.
    let mut adds = pipe();
    for _ in 0..ENTRIES_PER_PIPELINE {
        adds.cmd("XADD").arg(key).arg(&["1-*", "n", "0"]);
    }
    for _ in 0..count / ENTRIES_PER_PIPELINE {
        adds.exec_async(redis).await.expect("the entries are added");
    }

    say(redis, &format!("XADD {key} 2-0 n 1")).await;
    say(redis, &format!("XADD {key} 3-0 n 2")).await;
    assert_eq!(say(redis, &format!("XTRIM {key} MAXLEN 2")).await, Value::Int(count as i64));
}

/// Leaves the entries that format 4 adds in the logs of the partitions and of the meta group.
pub async fn write_late(cluster: &DevCluster) {
    // Waiting for the earlier timers puts the entries that fire them into the log.
    timers::assert_all_fire(&mut select(cluster, DATABASE).await).await;

    let mut redis = select(cluster, LATE_DATABASE).await;
    create(&mut redis).await;
    add_and_trim(&mut redis, "trimmed:long", LATE_TRIMMED_ENTRIES).await;
    change_cluster(cluster).await;
    timers::write(&mut redis, timers::SAMPLE_DELAY_MS).await;
}

async fn change_cluster(cluster: &DevCluster) {
    let cluster_id = cluster.overview().await.cluster_id;
    let mut admin = AdminClient::new(cluster.channel());

    let rebalance = UpdateRebalanceRequest {
        cluster_id: cluster_id.clone(),
        bytes_per_second: Some(LATE_BYTES_PER_SECOND),
        ..UpdateRebalanceRequest::default()
    };
    admin.update_rebalance(rebalance).await.expect("the limit is set");

    // These two change nothing, but a later version has to decode their entries.
    let draining = UpdateDrainingRequest {
        cluster_id: cluster_id.clone(),
        drain_node_ids: Vec::new(),
        undo_node_ids: vec![3],
    };
    admin.update_draining(draining).await.expect("the node is not drained");
    admin.reset_time(ResetTimeRequest { cluster_id }).await.expect("the time is reset");
}

/// A line for each of the [`STORED_READS`].
pub async fn read(redis: &mut MultiplexedConnection) -> Vec<String> {
    say(redis, &format!("SELECT {DATABASE}")).await;
    replies(redis, &STORED_READS).await
}

/// Checks what the lines of [`read`] cannot show: timers fire, and groups keep their order.
pub async fn check(cluster: &DevCluster) {
    let mut redis = select(cluster, DATABASE).await;
    timers::assert_all_fire(&mut redis).await;
    fifo_groups::check(&mut redis).await;
}

/// Checks the effects of [`write_late`].
pub async fn check_late(cluster: &DevCluster) {
    let mut redis = select(cluster, LATE_DATABASE).await;
    timers::assert_all_fire(&mut redis).await;
    fifo_groups::check(&mut redis).await;
    assert_eq!(replies(&mut redis, &STORED_READS).await, read(&mut cluster.redis().await).await);

    assert_eq!(say(&mut redis, "XLEN trimmed:long").await, Value::Int(2));
    let kept = say(&mut redis, "XRANGE trimmed:long - +").await;
    assert_eq!(kept, say(&mut redis, "XRANGE trimmed - +").await);

    let rebalance = cluster.overview().await.rebalance.expect("the state of the balancer");
    assert_eq!(rebalance.settings.expect("its settings").bytes_per_second, LATE_BYTES_PER_SECOND);
}

async fn select(cluster: &DevCluster, database: u8) -> MultiplexedConnection {
    let mut redis = cluster.redis().await;
    say(&mut redis, &format!("SELECT {database}")).await;
    redis
}
