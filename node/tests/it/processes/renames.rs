//! Tests `RENAME` and `COPY` with values that do not fit into one transaction.

use std::cell::Cell;

use redis::AsyncCommands;
use redis::aio::MultiplexedConnection;

use super::cluster::Cluster;
use super::settled;

/// The number of list elements. At 100 kB each, they exceed what a transaction can change in one
/// partition.
const VALUES: usize = 700;

async fn length(redis: &MultiplexedConnection, key: &str) -> usize {
    redis.clone().llen(key).await.expect("LLEN")
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "needs running nodes"]
async fn list_of_70_mb_is_renamed_while_a_writer_keeps_pushing() {
    let cluster = Cluster::start(1, 8, &[]).await;
    cluster.ready().await;
    cluster.wait_for(0, |answer| settled(answer, 1)).await;
    let mut redis = cluster.redis(0).await;
    let mut writer = cluster.redis(0).await;
    let value = |number: usize| format!("{number}{}", "x".repeat(100_000));
    for number in 0..VALUES {
        redis.rpush::<_, _, ()>("a", value(number)).await.expect("RPUSH");
    }

    let pushed = Cell::new(0);
    let is_renamed = Cell::new(false);
    let push = async {
        while !is_renamed.get() {
            match writer.rpush::<_, _, ()>("a", "more").await {
                Ok(()) => pushed.set(pushed.get() + 1),
                Err(error) => {
                    assert_eq!(error.code(), Some("TRYAGAIN"), "{error}");
                    writer = cluster.redis(0).await;
                }
            }
        }
    };
    // The three keys are in different partitions. The second request renames the first request's
    // target.
    let rename = async {
        let renamed =
            redis::pipe().rename("a", "b").rename_nx("b", "c").query_async(&mut redis).await;
        is_renamed.set(true);
        assert_eq!(renamed.ok(), Some(("OK".to_owned(), 1)));
    };
    tokio::join!(push, rename);

    assert_eq!(length(&redis, "b").await, 0);
    assert_eq!(length(&redis, "a").await + length(&redis, "c").await, VALUES + pushed.get());
    for number in [0, VALUES / 2, VALUES - 1] {
        let found: String = redis.lindex("c", number as isize).await.expect("LINDEX");
        assert!(found == value(number), "value {number}");
    }

    let mut queued = redis::pipe();
    queued.cmd("MULTI").rename("c", "b").llen("b").exec_async(&mut redis).await.expect("MULTI");
    let error = redis::cmd("EXEC").exec_async(&mut redis).await.expect_err("it uses the target");
    assert!(error.to_string().contains("too much data"), "{error}");
    assert_eq!(length(&redis, "b").await, 0);
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "needs running nodes"]
async fn set_of_several_pages_is_copied_and_renamed_through_every_node() {
    let cluster = Cluster::start(3, 8, &[]).await;
    cluster.ready().await;
    cluster.wait_for(0, |answer| settled(answer, 3)).await;
    let members: Vec<_> = (0..9_000).collect();
    cluster.redis(0).await.sadd::<_, _, ()>("a", &members).await.expect("SADD");
    for node in 0..3 {
        let mut pipeline = redis::pipe();
        pipeline.cmd("COPY").arg("a").arg("b").ignore().rename("b", "c").ignore().smembers("c");
        let (mut found,): (Vec<u32>,) =
            pipeline.query_async(&mut cluster.redis(node).await).await.expect("the pipeline");
        found.sort_unstable();
        assert!(found == members, "through node {node}");
        assert_eq!(cluster.redis(node).await.del::<_, u32>(&["b", "c"]).await.ok(), Some(1));
    }
}
