use super::*;
use crate::processes::proxy::Proxy;

#[tokio::test]
#[ignore = "needs a Redis server"]
async fn writes_until_the_cut_over_arrive_once_despite_lost_connections() {
    let (mut redis, mut flin) = tokio::join!(Server::redis(""), Server::flin());
    redis.run("SET flushed 1").await;
    let migration = Migration::follow(&redis, flin.target()).await;
    redis.run("FLUSHALL").await;
    redis.fill().await;

    let writes = "MULTI | INCR number | LMOVE list other LEFT LEFT | EXEC | SPOP set
        XREADGROUP GROUP group ada STREAMS stream > | XACK stream group 3-0
        MOVE small 3 | COPY hash hash DB 4 | SORT integers STORE sorted
        RPUSH sorted a | RENAME sorted renamed
        EVAL redis.call('incr','counter') 0";
    redis.run(writes).await;
    flin.wait_for("GET counter", "1").await;
    let pending = redis.run("XPENDING stream group").await;
    let read = flin_rdb::request!["XPENDING", "stream", "group"];
    wait_until(async || flin.connection.query(&read).await == pending).await;

    redis.run("INCR counter | CLIENT KILL TYPE replica | INCR counter").await;
    flin.wait_for("GET counter", "3").await;
    flin.run("CLIENT KILL TYPE normal").await;
    redis.run("INCR number | RPUSH list last").await;

    migration.cut_over().await;
    assert_eq!(flin.exported().await.content().await, redis.content().await);
}

#[tokio::test]
#[ignore = "needs a Redis server"]
async fn redis_8_is_followed_with_its_released_entries_but_without_its_arrays() {
    let mut redis = Server::start(Product::Redis8, "").await;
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
#[ignore = "needs a Redis server"]
async fn key_that_the_source_extends_in_time_is_not_lost() {
    let (mut redis, mut flin) = tokio::join!(Server::redis(""), Server::flin());
    redis.run("SET old v EX 9000").await;
    let proxy = Proxy::to(flin.endpoint.address.clone()).await;
    let endpoint = Endpoint { address: proxy.address(), ..flin.endpoint.clone() };
    let migration = Migration::follow(&redis, Target { endpoint, ..flin.target() }).await;
    assert_eq!(flin.run("PEXPIRETIME old").await, redis.run("PEXPIRETIME old").await);
    proxy.set_paused(true);

    // Time does not advance within a script, so the keys survive on the source. Their first expiry
    // times have already passed by the time Flin receives them.
    for calls in [
        "set,session,v,px,1 expire,session,9000",
        "set,count,5,px,1 incr,count persist,count",
        "rpush,list,a pexpire,list,1 rename,list,moved rpush,moved,b persist,moved",
        "sadd,set,a pexpire,set,1 sunionstore,union,set",
    ] {
        let call = |words: &str| format!("redis.call('{}');", words.replace(',', "','"));
        redis.run(&format!("EVAL {} 0", calls.split(' ').map(call).collect::<String>())).await;
    }
    redis.run("SET brief v PX 2").await;
    redis.wait_for("EXISTS brief", "0").await;
    proxy.set_paused(false);
    migration.cut_over().await;

    let reads = ["PEXPIRETIME session", "GET count", "LRANGE moved 0 -1", "SMEMBERS union"];
    for read in reads.into_iter().chain(["EXISTS brief"]) {
        assert_eq!(flin.run(read).await, redis.run(read).await, "{read}");
    }
}

#[tokio::test]
#[ignore = "needs a Redis server"]
async fn field_that_the_source_extends_in_time_is_not_lost() {
    let (mut redis, mut flin) = tokio::join!(Server::start(Product::Redis8, ""), Server::flin());
    redis.run("HSETEX old EX 9000 FIELDS 1 f v").await;
    let proxy = Proxy::to(flin.endpoint.address.clone()).await;
    let endpoint = Endpoint { address: proxy.address(), ..flin.endpoint.clone() };
    let migration = Migration::follow(&redis, Target { endpoint, ..flin.target() }).await;

    proxy.set_paused(true);
    let script = "redis.call('hsetex','cart','px',50,'fields',1,'f','v');\
                  redis.call('hexpire','cart',9000,'fields',1,'f')";
    redis.run(&format!("EVAL {script} 0 | HSETEX brief PX 51 FIELDS 1 f v")).await;
    redis.wait_for("EXISTS brief", "0").await;
    proxy.set_paused(false);
    flin.wait_for("HGET cart f", "Bulk").await;

    migration.cut_over().await;
    for read in ["HPEXPIRETIME old FIELDS 1 f", "HPEXPIRETIME cart FIELDS 1 f", "EXISTS brief"] {
        assert_eq!(flin.run(read).await, redis.run(read).await, "{read}");
    }
}

#[tokio::test]
#[ignore = "needs a Redis server"]
async fn result_that_is_computed_from_a_stale_key_arrives_before_the_cut_over() {
    let (mut redis, mut flin) = tokio::join!(Server::redis(""), Server::flin());
    redis.run("SELECT 1 | GEOADD places 1 1 a 1.01 1 b").await;
    let migration = Migration::follow(&redis, flin.target()).await;
    let writes = "MULTI | MOVE places 0 | SELECT 0 | GEORADIUS places 1 1 9 km STORE near
        GEORADIUSBYMEMBER places a 9 km STOREDIST distances | EXEC";
    redis.run(writes).await;
    flin.wait_for("EXISTS places near distances", "3").await;
    migration.cut_over().await;
}

#[tokio::test]
#[ignore = "needs a Redis server"]
async fn key_recopied_during_writes_receives_each_write_once() {
    let (mut redis, mut flin) = tokio::join!(Server::redis(""), Server::flin());
    let migration = Migration::follow(&redis, Target { compare: false, ..flin.target() }).await;
    redis.run("SELECT 1 | SET counter 0 | MOVE counter 0 | SELECT 0").await;
    // Flin initially increments its own value of the counter, so a jump to seven digits shows that
    // the key was copied again.
    redis.run("SELECT 1 | SET other 1000000 | COPY other counter DB 0 REPLACE | SELECT 0").await;
    wait_until(async || {
        redis.run("INCR counter").await;
        matches!(flin.run("STRLEN counter").await, Value::Integer(7))
    })
    .await;
    wait_until(async || migration.monitor.progress().stale_keys == 0).await;
    migration.cut_over().await;
    assert_eq!(flin.run("GET counter").await, redis.run("GET counter").await);
}

/// A renamed command plays the role of a JSON command that has a different effect in Flin.
#[tokio::test]
#[ignore = "needs a Redis server"]
async fn key_of_a_json_write_is_copied_instead_of_replayed() {
    let source = Server::redis("--rename-command INCR JSON.DEL");
    let (mut redis, mut flin) = tokio::join!(source, Server::flin());
    let migration = Migration::follow(&redis, Target { compare: false, ..flin.target() }).await;

    redis.run("JSON.DEL key").await;
    migration.cut_over().await;
    assert_eq!(flin.run("GET key").await, Value::text("1"));
}

#[tokio::test]
#[ignore = "long: it copies a stream of more entries than Flin trims at once"]
async fn trim_beyond_the_limit_of_flin_is_complete() {
    let (mut redis, mut flin) = tokio::join!(Server::redis(""), Server::flin());
    let fill = "for n = 1, 100100 do redis.call('XADD', 'log', n, 'f', 'v') end";
    redis.connection.query(&flin_rdb::request!["EVAL", fill, "0"]).await;
    let migration = Migration::follow(&redis, Target { compare: false, ..flin.target() }).await;
    redis.run("XADD log MINID 100098 200000 f v | XADD log 200001 f v").await;
    migration.cut_over().await;
    assert_eq!(flin.run("XLEN log").await, Value::Integer(5));
}

#[tokio::test]
#[ignore = "needs a Redis server"]
async fn flush_of_the_source_does_not_remove_other_keys() {
    let (mut redis, mut flin) = tokio::join!(Server::redis(""), Server::flin());
    flin.run("SET own v").await;
    let migration = Migration::follow(&redis, Target { replace: true, ..flin.target() }).await;
    redis.run("FLUSHALL").await;
    assert!(matches!(migration.result().await, Err(Error::Diverged(_))));
    assert_eq!(flin.run("GET own").await, Value::text("v"));
}

#[tokio::test]
#[ignore = "needs a Redis server"]
async fn keys_that_the_source_only_reads_are_not_removed_from_the_target() {
    let (mut redis, mut flin) = tokio::join!(Server::redis(""), Server::flin());
    flin.run("SET b own | SADD own v | SELECT 2 | SET a own | SELECT 0").await;
    redis.run("SET a 1").await;
    let migration = Migration::follow(&redis, Target { replace: true, ..flin.target() }).await;
    redis.run("COPY a b DB 2").await;
    redis.run("SELECT 3 | SADD moved 2 | MOVE moved 0 | SELECT 0 | SDIFFSTORE d moved own").await;
    migration.monitor.cut_over();
    let notices = migration.result().await.unwrap();
    assert!(notices.len() == 1 && notices[0].contains("lacks 3 of the target's"), "{notices:?}");
    assert_eq!(flin.run("EXISTS b own").await, Value::Integer(2));
    let copied = Value::Array(vec![Value::text("own"), Value::text("1")]);
    assert_eq!(flin.run("SELECT 2 | MGET a b").await, copied);
}

#[tokio::test]
#[ignore = "needs a Redis server"]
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
