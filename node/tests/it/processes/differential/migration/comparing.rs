//! Tests the comparison that runs at the end of a migration.

use std::io::{Read, Write};

use tokio::io::{AsyncReadExt, AsyncWriteExt, copy};
use tokio::net::{TcpListener, TcpStream};
use tokio::task::JoinSet;

use super::*;

/// Proxies requests to `server`, replacing every `!` in them with `?`.
async fn corrupting_proxy(mut client: TcpStream, server: String) -> std::io::Result<()> {
    let mut server = TcpStream::connect(server).await?;
    let (mut requests, mut to_client) = client.split();
    let (mut replies, mut to_server) = server.split();
    let forward = async {
        let mut bytes = Vec::new();
        while requests.read_buf(&mut bytes).await? > 0 {
            bytes.iter_mut().filter(|byte| **byte == b'!').for_each(|byte| *byte = b'?');
            to_server.write_all(&std::mem::take(&mut bytes)).await?;
        }
        Ok(())
    };
    tokio::select! {
        result = forward => result,
        result = copy(&mut replies, &mut to_client) => result.map(drop),
    }
}

fn differing_keys(notices: &[String]) -> Vec<&str> {
    let differences = notices.iter().filter_map(|notice| notice.strip_prefix("differs: key \""));
    differences.filter_map(|rest| rest.split('"').next()).collect()
}

#[tokio::test]
#[ignore = "needs a Redis server"]
async fn values_altered_in_transit_are_reported() {
    let directory = tempfile::tempdir().unwrap();
    let (mut redis, flin) = tokio::join!(Server::redis_in(directory.path()), Server::flin());
    let script = "SET string a! | RPUSH list a b! | SADD set a b! | HSET hash f v! | ZADD zset 1 a!
        XADD stream 1-1 f v! | XGROUP CREATE groups g! 0 MKSTREAM | SET intact a | SAVE";
    redis.run(script).await;

    let proxy = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let mut target = flin.target();
    target.endpoint.address = proxy.local_addr().unwrap().to_string();
    target.replace = true;
    let mut connections = JoinSet::new();
    let serve = async {
        while let Ok((client, _)) = proxy.accept().await {
            connections.spawn(corrupting_proxy(client, flin.endpoint.address.clone()));
        }
    };

    let copies = async {
        let other = Server::flin().await;
        Migration::copy(&redis, other.target(), Method::Snapshot).complete().await;
        let outcomes = [
            Migration::copy(&other, Target { replace: false, ..target.clone() }, Method::Scan)
                .outcome()
                .await,
            Migration::copy(&redis, target.clone(), Method::Snapshot).outcome().await,
            Migration::import(directory.path(), target.clone()).outcome().await,
        ];
        for (result, notices) in outcomes {
            assert!(matches!(result, Err(Error::Different(7))), "{result:?}");
            assert_eq!(
                differing_keys(&notices),
                ["groups", "hash", "list", "set", "stream", "string", "zset"]
            );
        }
        Migration::import(directory.path(), Target { compare: false, ..target }).complete().await;
    };

    tokio::select! {
        () = copies => {}
        () = serve => panic!("the proxy has failed"),
    }
}

#[tokio::test]
#[ignore = "needs a Redis server"]
async fn export_to_a_server_that_evicts_keys_fails() {
    let small = Server::redis("--maxmemory 4mb --maxmemory-policy allkeys-random");
    let (redis, mut flin) = tokio::join!(small, Server::flin());
    for n in 0..600 {
        flin.run(&format!("SET {n} x10000")).await;
    }
    let (result, notices) = Migration::copy(&flin, redis.target(), Method::Scan).outcome().await;
    assert!(matches!(result, Err(Error::Different(_))), "{result:?}");
    assert!(notices[0].ends_with("it is missing from the target"), "{notices:?}");
}

#[tokio::test]
#[ignore = "needs a Redis server"]
async fn writes_to_the_source_during_the_copy_fail_the_import() {
    let (mut redis, mut flin) = tokio::join!(Server::redis(""), Server::flin());
    redis.run("SET counter 1 | SET deleted v | SET brief v PX 100").await;
    flin.run("SET own v").await;

    // The snapshot is taken immediately but sent slowly, so that the writes happen before the
    // transfer finishes.
    redis.run("CONFIG SET rdb-key-save-delay 500000").await;
    let migration =
        Migration::copy(&redis, Target { replace: true, ..flin.target() }, Method::Snapshot);
    redis.wait_for("INFO stats", "total_forks:1").await;
    redis.run("INCR counter | DEL deleted | SET new v").await;

    let (result, notices) = migration.outcome().await;
    assert!(matches!(result, Err(Error::SourceWritten)), "{result:?}");
    assert_eq!(differing_keys(&notices), ["counter", "new"]);
    assert_eq!(
        flin.run("MGET counter own").await,
        Value::Array(vec![Value::text("1"), Value::text("v")])
    );
}

#[tokio::test]
#[ignore = "needs a Redis server"]
async fn keys_deleted_concurrently_on_the_source_count_as_changed() {
    let (mut redis, flin) = tokio::join!(Server::redis(""), Server::flin());
    redis.run("MSET a 1 b 2 c 3 | CONFIG SET rdb-key-save-delay 500000").await;
    let migration = Migration::copy(&redis, flin.target(), Method::Snapshot);
    redis.wait_for("INFO stats", "total_forks:1").await;
    redis.run("DEL a b").await;
    let (result, notices) = migration.outcome().await;
    assert!(matches!(result, Err(Error::SourceWritten)), "{result:?}");
    assert_eq!(differing_keys(&notices), ["a", "b"]);
}

#[tokio::test]
#[ignore = "needs a Redis server"]
async fn write_that_the_comparison_cannot_see_fails_the_import_unless_it_is_a_trial() {
    for compare in [true, false] {
        let (mut redis, flin) = tokio::join!(Server::redis(""), Server::flin());
        redis.run("MSET a 1 b 2 c 3 | CONFIG SET rdb-key-save-delay 500000").await;
        let target = Target { replace: true, compare, ..flin.target() };
        let migration = Migration::copy(&redis, target, Method::Snapshot);
        redis.wait_for("INFO stats", "total_forks:1").await;

        // With `replace`, a key that only the target has is not a difference.
        redis.run("DEL a").await;
        let (result, notices) = migration.outcome().await;
        assert_eq!(notices, [""; 0]);
        match result {
            Err(Error::SourceWritten) => assert!(compare),
            result => assert!(result.is_ok() && !compare, "{result:?}"),
        }
    }
}

#[tokio::test]
#[ignore = "needs a Redis server"]
async fn keys_and_fields_that_expire_during_the_copy_are_not_writes() {
    for product in [Product::Redis8, Product::Valkey] {
        let (mut redis, flin) = tokio::join!(Server::start(product, ""), Server::flin());
        redis.run("MSET a 1 b 2 c 3 d 4 | CONFIG SET rdb-key-save-delay 500000").await;
        redis.run("HSET h f 1 g 2 | HPEXPIRE h 700 FIELDS 1 f | SET brief v PX 700").await;
        Migration::copy(&redis, flin.target(), Method::Snapshot).complete().await;
    }
}

#[tokio::test]
#[ignore = "needs a Redis server"]
async fn users_that_may_only_copy_are_told_what_is_not_compared() {
    let (mut redis, mut flin) = tokio::join!(Server::redis(""), Server::flin());
    redis.run("SET k v | ACL SETUSER copier on >secret +ping +info +psync +replconf").await;
    flin.run("ACL SETUSER copier on >secret ~* +@all -get").await;
    let log_in = |server: &mut Server| {
        server.endpoint.user = Some("copier".into());
        server.endpoint.password = Some("secret".into());
    };
    log_in(&mut redis);
    let notices = Migration::copy(&redis, flin.target(), Method::Snapshot).result().await.unwrap();
    assert!(matches!(&notices[..], [notice] if notice.contains("not read again")), "{notices:?}");

    log_in(&mut flin);
    flin.run("FLUSHALL").await;
    let notices = Migration::copy(&redis, flin.target(), Method::Snapshot).result().await.unwrap();
    assert!(matches!(&notices[..], [notice] if notice.contains("not compared")), "{notices:?}");
}

#[tokio::test]
#[ignore = "needs a Redis server"]
async fn write_to_the_target_while_following_fails_the_cut_over() {
    let (mut redis, mut flin) = tokio::join!(Server::redis(""), Server::flin());
    redis.run("MSET changed v deleted v expiring v intact v retyped v").await;
    let migration = Migration::follow(&redis, flin.target()).await;
    flin.run(
        "MSET changed w extra v | DEL deleted retyped | SADD retyped v | EXPIRE expiring 9000",
    )
    .await;
    migration.monitor.cut_over();
    let (result, notices) = migration.outcome().await;
    assert!(matches!(result, Err(Error::Different(5))), "{result:?}");
    assert_eq!(differing_keys(&notices), ["changed", "deleted", "expiring", "extra", "retyped"]);
}

#[tokio::test]
#[ignore = "needs a Redis server"]
async fn deliveries_that_redis_does_not_replicate_are_copied_at_the_cut_over() {
    let (mut redis, mut flin) = tokio::join!(Server::redis(""), Server::flin());
    redis.run("XADD s 1-1 f v | XGROUP CREATE s g 0 | XREADGROUP GROUP g c STREAMS s >").await;
    let migration = Migration::follow(&redis, flin.target()).await;
    redis.run("XREADGROUP GROUP g c STREAMS s 0").await;
    migration.cut_over().await;
    let pending = reply::list(flin.run("XPENDING s g - + 9").await, reply::tuple::<4>).unwrap();
    assert_eq!(pending[0][3], Value::Integer(2));
}

#[tokio::test]
#[ignore = "needs a Redis server"]
async fn write_to_a_key_that_was_already_read_fails_the_export_to_a_file() {
    let directory = tempfile::tempdir().unwrap();
    let mut flin = Server::flin().await;
    flin.run("XADD limited 1 f v | T.CONFIG limited MAX-LENGTH 9").await;

    // The export reports the stream's limits right after it has read the stream.
    let address = flin.endpoint.address.clone();
    let monitor = Monitor::new(move |_| {
        let mut writer = std::net::TcpStream::connect(&address).unwrap();
        writer.write_all(b"XADD limited 2 f v\r\n").unwrap();
        writer.read_exact(&mut [0]).unwrap();
    });

    let source = flin.endpoint.clone();
    let path = directory.path().join("dump.rdb");
    let selection = Selection::default();
    let file = FileTarget { path, flavor: Flavor::Any, replace: false, compare: true, selection };
    let export = tokio::task::spawn_blocking(move || export_file(&source, &file, &monitor));
    let result = export.await.unwrap();
    assert!(matches!(result, Err(Error::ChangedDuringExport)), "{result:?}");
    assert_eq!(directory.path().read_dir().unwrap().count(), 0);
}
