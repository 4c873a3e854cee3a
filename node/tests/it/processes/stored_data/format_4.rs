//! The content that format 4 adds to the stored data: [FIFO groups](fifo_groups), [`timers`],
//! strings larger than 16 MiB, long trims and new kinds of cluster changes. Partition roles have
//! [their own sample](super::standby).

use flin_proto::admin::admin_client::AdminClient;
use flin_proto::admin::{ResetTimeRequest, UpdateDrainingRequest, UpdateRebalanceRequest};
use redis::aio::MultiplexedConnection;
use redis::{Value, pipe};

use super::content::send;
use super::dev_cluster::DevCluster;
use super::format_2::replies;
use super::{fifo_groups, timers};

/// The database that holds these keys in a cluster sample.
const DATABASE: u8 = 5;
/// The database for the keys that are written just before the nodes are killed.
const LATE_DATABASE: u8 = 6;

/// Enough entries that a trim removes them as a single range of rows.
const TRIMMED_ENTRIES: usize = 3_000;
/// More entries than a trim could remove before format 4.
const LATE_TRIMMED_ENTRIES: usize = 101_000;
const ENTRIES_PER_PIPELINE: usize = 1_000;
/// The rate limit for replica moves that is set just before the nodes are killed.
const LATE_BYTES_PER_SECOND: u64 = 123_456_789;

/// Requests that create a FIFO queue and a stream whose timers are due far in the future.
pub const WRITES: [&str; 7] = [
    "Q.CONFIG grouped retry-delay-ms 315360000000 retry-delay-max-ms 315360000000",
    "Q.PUSH grouped GROUP ada VALUES first second",
    "Q.TAKE grouped VISIBLE 315360000000",
    "Q.PUSH grouped GROUP eve VALUES third fourth",
    "XADD retained 4102444800000-0 n 1",
    "T.CONFIG retained RETENTION-MS 1000",
    "Q.PUSH grouped TTL 315360000000 VALUES fifth",
];
/// Requests that read back the queue and the stream. The lengths change after ten years, so samples
/// use [`STORED_READS`] instead.
pub const READS: [&str; 4] =
    ["Q.CONFIG grouped", "Q.LEN grouped", "T.CONFIG retained", "XRANGE retained - +"];
/// Read-only requests for the keys that [`create`] writes. Their replies do not depend on the date.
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

/// Writes the content of format 4, except for the pending timers, to a cluster that already has the
/// content of format 3.
pub async fn write(redis: &mut MultiplexedConnection) {
    send(redis, &format!("SELECT {DATABASE}")).await;
    create(redis).await;
}

/// Adds the timers, which are due after `delay_ms`.
pub async fn write_timers(cluster: &DevCluster, delay_ms: u64) {
    timers::write(&mut select(cluster, DATABASE).await, delay_ms).await;
}

/// Creates the keys in the selected database.
pub async fn create(redis: &mut MultiplexedConnection) {
    for request in WRITES {
        send(redis, request).await;
    }
    fifo_groups::write(redis).await;

    send(redis, "SETRANGE string:long 16777212 over-16-MiB").await;
    send(redis, "SETRANGE string:long 17000000 far").await;
    send(redis, "APPEND string:long -appended").await;

    add_and_trim(redis, "trimmed", TRIMMED_ENTRIES).await;
}

/// Adds `count` entries and two more to a stream, then trims the stream to those last two entries.
async fn add_and_trim(redis: &mut MultiplexedConnection, key: &str, count: usize) {
    // The requests are identical, so they take almost no space in a compressed sample.
    let mut adds = pipe();
    for _ in 0..ENTRIES_PER_PIPELINE {
        adds.cmd("XADD").arg(key).arg(&["1-*", "n", "0"]);
    }
    for _ in 0..count / ENTRIES_PER_PIPELINE {
        adds.exec_async(redis).await.expect("the entries are added");
    }

    send(redis, &format!("XADD {key} 2-0 n 1")).await;
    send(redis, &format!("XADD {key} 3-0 n 2")).await;
    assert_eq!(send(redis, &format!("XTRIM {key} MAXLEN 2")).await, Value::Int(count as i64));
}

/// Writes the entry types that are new in format 4, and leaves them in the logs of the partitions
/// and the meta group.
pub async fn write_late(cluster: &DevCluster) {
    // Wait for the earlier timers, so that the entries that fire them end up in the log.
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

    // These two requests change nothing, but a later version must be able to decode their log
    // entries.
    let draining = UpdateDrainingRequest {
        cluster_id: cluster_id.clone(),
        drain_node_ids: Vec::new(),
        undo_node_ids: vec![3],
    };
    admin.update_draining(draining).await.expect("the node is not drained");
    admin.reset_time(ResetTimeRequest { cluster_id }).await.expect("the time is reset");
}

/// Returns one line for each request in [`STORED_READS`].
pub async fn read(redis: &mut MultiplexedConnection) -> Vec<String> {
    send(redis, &format!("SELECT {DATABASE}")).await;
    replies(redis, &STORED_READS).await
}

/// Checks the behavior that the lines from [`read`] cannot show, namely that timers fire and that
/// FIFO groups keep their order.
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

    assert_eq!(send(&mut redis, "XLEN trimmed:long").await, Value::Int(2));
    let kept = send(&mut redis, "XRANGE trimmed:long - +").await;
    assert_eq!(kept, send(&mut redis, "XRANGE trimmed - +").await);

    let rebalance = cluster.overview().await.rebalance.expect("the state of the balancer");
    assert_eq!(rebalance.settings.expect("its settings").bytes_per_second, LATE_BYTES_PER_SECOND);
}

async fn select(cluster: &DevCluster, database: u8) -> MultiplexedConnection {
    let mut redis = cluster.redis().await;
    send(&mut redis, &format!("SELECT {database}")).await;
    redis
}
