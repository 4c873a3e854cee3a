//! Tests reads from followers.

use redis::RedisResult;
use redis::aio::MultiplexedConnection;

use super::cluster::{Cluster, TIMEOUT};
use super::{retry_until_ok, settled};

async fn get(mut redis: MultiplexedConnection) -> RedisResult<Option<String>> {
    redis::cmd("GET").arg("a").query_async(&mut redis).await
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "needs running nodes"]
async fn every_replica_answers_after_readonly_and_only_the_leader_after_readwrite() {
    let cluster = Cluster::start(3, 4, &[]).await;
    cluster.ready().await;
    cluster.wait_for(0, |answer| settled(answer, 3)).await;
    let mut redis = cluster.redis(0).await;
    redis::cmd("SET").arg("a").arg("1").query_async::<()>(&mut redis).await.expect("acknowledged");

    let mut followers = 0;
    for node in 0..3 {
        let client =
            redis::Client::open(format!("redis://{}/", cluster.cluster_resp_address(node)));
        let config = redis::AsyncConnectionConfig::new().set_response_timeout(Some(TIMEOUT));
        let client = client.expect("an address");
        let connecting = client.get_multiplexed_async_connection_with_config(&config);
        let mut redis = connecting.await.expect("the node serves");

        let moved = |answer: RedisResult<Option<String>>| {
            answer.is_err_and(|error| error.code() == Some("MOVED"))
        };
        if !moved(get(redis.clone()).await) {
            continue;
        }

        followers += 1;
        redis::cmd("READONLY").query_async::<()>(&mut redis).await.expect("answered");
        // A busy replica may redirect some reads to the leader.
        assert_eq!(retry_until_ok(|| get(redis.clone())).await.as_deref(), Some("1"));
        redis::cmd("READWRITE").query_async::<()>(&mut redis).await.expect("answered");
        assert!(moved(get(redis.clone()).await), "node {node} does not lead");
    }
    assert_eq!(followers, 2);
}
