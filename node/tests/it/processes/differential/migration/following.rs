use flin_migrate::Stage;

use super::*;
use crate::processes::proxy::Proxy;

impl Migration {
    async fn follow(source: &Server, target: Target) -> Self {
        let it = Self::copy(source, target, Method::Follow);
        wait_until(async || {
            it.monitor.progress().stage == Stage::Following || it.thread.is_finished()
        })
        .await;
        it
    }

    async fn cut_over(self) {
        self.monitor.cut_over();
        self.complete().await;
    }
}

#[tokio::test]
async fn writes_until_the_cut_over_arrive_once_despite_lost_connections() {
    let (mut redis, mut flin) = tokio::join!(Server::redis(""), Server::flin());
    redis.run("SET flushed 1").await;
    let migration = Migration::follow(&redis, flin.target()).await;
    redis.run("FLUSHALL").await;
    redis.fill().await;
    let writes = "MULTI | INCR number | LMOVE list other LEFT LEFT | EXEC | SPOP set
        XREADGROUP GROUP group ada STREAMS stream > | XACK stream group 3-0
        MOVE small 3 | COPY hash hash DB 4 | SORT integers STORE sorted | RPUSH sorted a | RENAME sorted renamed
        EVAL redis.call('incr','counter') 0";
    redis.run(writes).await;
    flin.wait_for("GET counter", "1").await;
    let pending = redis.run("XPENDING stream group").await;
    let read = flin_rdb::request!["XPENDING", "stream", "group"];
    wait_until(async || flin.connection.ask(&read).await == pending).await;
    redis.run("INCR counter | CLIENT KILL TYPE replica | INCR counter").await;
    flin.wait_for("GET counter", "3").await;
    flin.run("CLIENT KILL TYPE normal").await;
    redis.run("INCR number | RPUSH list last").await;
    migration.cut_over().await;
    assert_eq!(flin.exported().await.content().await, redis.content().await);
}

#[tokio::test]
async fn redis_8_is_followed_with_its_released_entries_but_without_its_arrays() {
    let mut redis = Server::recent_redis().await;
    let mut flin = Server::flin().await;
    let script = "XADD K 1-1 f 1 | XADD K 2-1 f 2 | XADD K 3-1 f 3 | XADD K IDMP shop order * f 4
        XGROUP CREATE K g 0 | XREADGROUP GROUP g ada COUNT 3 STREAMS K > | XNACK K g FAIL IDS 1 2-1
        XNACK K g FATAL IDS 1 3-1 | ARSET K-array 0 text 1 3.5 x100 | ARINSERT K-array x";
    redis.run(&script.replace(" K", " before")).await;
    let migration = Migration::follow(&redis, flin.target()).await;
    redis.run(&script.replace(" K", " after")).await;
    migration.monitor.cut_over();
    let omitted = ["after", "before"].map(|key| {
        format!(
            "not carried over: key \"{key}-array\" of database 0: the type array has no counterpart"
        )
    });
    assert_eq!(migration.result().await.unwrap(), omitted);
    for key in ["before", "after"] {
        let claim = format!("XAUTOCLAIM {key} g bob 3600000 0 JUSTID");
        for read in [format!("XRANGE {key} - +"), claim, format!("XPENDING {key} g")] {
            assert_eq!(flin.run(&read).await, redis.run(&read).await, "{read}");
        }
    }
}

#[tokio::test]
async fn only_the_source_expires_keys_until_the_cut_over() {
    let (mut redis, mut flin) = tokio::join!(Server::redis(""), Server::flin());
    redis.run("SET old v EX 9000").await;
    let proxy = Proxy::to(flin.endpoint.address.clone()).await;
    let endpoint = Endpoint { address: proxy.address(), ..flin.endpoint.clone() };
    let migration = Migration::follow(&redis, Target { endpoint, replace: false }).await;
    proxy.jam(true);
    // Time stands still within a script. The session's first expiry has passed when Flin gets it.
    let script = "redis.call('set','session','v','px',1);redis.call('expire','session',9000)";
    redis.run(&format!("EVAL {script} 0 | SET brief v PX 2")).await;
    redis.wait_for("EXISTS brief", "0").await;
    proxy.jam(false);
    migration.cut_over().await;
    for read in ["PEXPIRETIME old", "PEXPIRETIME session", "EXISTS brief"] {
        assert_eq!(flin.run(read).await, redis.run(read).await, "{read}");
    }
}

#[tokio::test]
async fn flush_of_the_source_does_not_remove_other_keys() {
    let (mut redis, mut flin) = tokio::join!(Server::redis(""), Server::flin());
    flin.run("SET own v").await;
    let migration = Migration::follow(&redis, Target { replace: true, ..flin.target() }).await;
    redis.run("FLUSHALL").await;
    assert!(matches!(migration.result().await, Err(Error::Diverged(_))));
    assert_eq!(flin.run("GET own").await, Value::text("v"));
}

#[tokio::test]
async fn all_shards_of_a_redis_cluster_are_followed() {
    let shard = || Server::redis("--cluster-enabled yes");
    let (mut low, mut high, mut flin) = tokio::join!(shard(), shard(), Server::flin());
    let bus = high.run("CLUSTER ADDSLOTSRANGE 8192 16383 | CONFIG GET cluster-port").await;
    let bus = reply::list(bus, reply::string).unwrap()[1].escape_ascii().to_string();
    let address = high.endpoint.address.replace(':', " ");
    low.run(&format!("CLUSTER ADDSLOTSRANGE 0 8191 | CLUSTER MEET {address} {bus}")).await;
    for (shard, write) in [(&mut low, "INCR b"), (&mut high, "INCR a")] {
        shard.wait_for("CLUSTER INFO", "cluster_state:ok").await;
        shard.run(write).await;
    }
    let migration = Migration::follow(&low, flin.target()).await;
    tokio::join!(low.run("INCR b"), high.run("INCR a"));
    migration.cut_over().await;
    assert_eq!(flin.run("MGET a b").await, Value::Array(vec![Value::text("2"); 2]));
    let export = Migration::copy(&flin, low.target(), Method::Scan).result().await;
    assert!(matches!(export, Err(Error::ClusterTarget(_))));
}
