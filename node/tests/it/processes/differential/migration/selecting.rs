//! Tests migrations of one application's keys.

use super::*;

fn selection(databases: &[(u64, u64)], patterns: &[&'static str]) -> Selection {
    Selection::new(databases, patterns.iter().copied().map(Bytes::from).collect()).unwrap()
}

fn target(server: &Server, selection: Selection) -> Target {
    Target { endpoint: Endpoint { selection, ..server.endpoint.clone() }, ..server.target() }
}

/// Returns the sorted keys of a database, separated by spaces.
async fn keys(server: &mut Server, database: u64) -> String {
    let names = server.run(&format!("SELECT {database} | KEYS *")).await;
    let mut names = reply::list(names, reply::string).unwrap();
    names.sort();
    String::from_utf8(names.join(&b' ')).unwrap()
}

#[tokio::test]
#[ignore = "needs a Redis server"]
async fn applications_move_one_after_the_other_while_the_other_writes() {
    let (mut redis, mut flin) = tokio::join!(Server::redis(""), Server::flin());
    redis.run("SELECT 1 | SET first 1 EX 9000 | SELECT 2 | SET second 1").await;

    let migration = Migration::follow(&redis, target(&flin, selection(&[(1, 0)], &[]))).await;
    redis.run("SELECT 3 | SET other 1 | SWAPDB 3 4 | FLUSHDB | SELECT 1 | INCR first").await;
    migration.monitor.cut_over();
    wait_until(async || {
        redis.run("SELECT 2 | INCR second").await;
        migration.thread.is_finished()
    })
    .await;
    assert_eq!(migration.monitor.progress().writes, 1);
    assert_eq!(migration.monitor.last_written_key().unwrap(), "key \"first\" of database 1");
    migration.complete().await;

    // The first application's keys keep working, and keep expiring.
    let migration = Migration::follow(&redis, target(&flin, selection(&[(2, 2)], &[]))).await;
    flin.run("INCR first | SET brief v PX 1").await;
    flin.wait_for("DBSIZE", "Integer(1)").await;
    redis.run("SET second 7").await;
    migration.cut_over().await;
    assert_eq!(flin.run("GET first").await, Value::text("3"));
    assert_eq!(keys(&mut flin, 2).await, "second");
}

#[tokio::test]
#[ignore = "needs a Redis server"]
async fn write_that_spans_selected_and_other_keys_gives_the_right_values() {
    let (mut redis, mut flin) = tokio::join!(Server::redis(""), Server::flin());
    flin.run("SELECT 5 | MSET b:1 own b:2 own b:list own b:set own").await;
    redis.run("SET a:1 old").await;
    let migration = Migration::follow(&redis, target(&flin, selection(&[(0, 5)], &["a:*"]))).await;

    let writes = "MSET a:1 1 b:1 2 a:2 3 a:3 4 b:3 5 | DEL a:2 b:2 | RENAME a:3 b:2
        RENAME b:3 a:4 | INCR a:4 | RPUSH b:list p q | LMOVE b:list a:list LEFT LEFT
        SADD b:set m | SADD a:set n | SUNIONSTORE a:union a:set b:set | SMOVE a:set b:set n
        COPY b:1 a:5 | COPY a:1 a:6 DB 1 | SELECT 1 | SET a:7 7 | MOVE a:7 0 | SELECT 0";
    redis.run(writes).await;
    migration.cut_over().await;

    assert_eq!(keys(&mut flin, 1).await, "");
    assert_eq!(keys(&mut flin, 5).await, "a:1 a:4 a:5 a:7 a:list a:union b:1 b:2 b:list b:set");
    let own = Value::Array(vec![Value::text("own"); 4]);
    assert_eq!(flin.run("MGET b:1 b:2 b:list b:set").await, own);
}

#[tokio::test]
#[ignore = "needs a Redis server"]
async fn flush_of_selected_keys_stops_the_import_and_deletes_nothing() {
    let (mut redis, mut flin) = tokio::join!(Server::redis(""), Server::flin());
    for (selection, flush) in
        [(selection(&[(0, 0)], &[]), "FLUSHDB"), (selection(&[], &["a:*"]), "FLUSHALL")]
    {
        flin.run("FLUSHALL").await;
        redis.run("SET a:1 1").await;
        let migration = Migration::follow(&redis, target(&flin, selection)).await;

        // A flush that reaches no selected key is harmless.
        redis.run("SELECT 3 | SET other 1 | FLUSHDB | SELECT 0 | SET a:2 2").await;
        flin.wait_for("EXISTS a:2", "Integer(1)").await;

        flin.run("SET a:own v").await;
        redis.run(flush).await;
        assert!(matches!(migration.result().await, Err(Error::Diverged(_))));
        assert_eq!(keys(&mut flin, 0).await, "a:1 a:2 a:own");
    }
}

#[tokio::test]
#[ignore = "needs a Redis server"]
async fn selection_is_copied_by_every_method_and_through_files() {
    let directory = tempfile::tempdir().unwrap();
    let (mut redis, mut flin) = tokio::join!(Server::redis_in(directory.path()), Server::flin());
    redis.run("SET a:0 0 | SELECT 3 | MSET a:1 1 b 2 c 3 | SADD a:2 m | SAVE").await;
    let into = |database| selection(&[(3, database)], &["a:*", "b"]);

    Migration::copy(&redis, target(&flin, into(0)), Method::Snapshot).complete().await;
    Migration::copy(&redis, target(&flin, into(1)), Method::Scan).complete().await;
    Migration::import(directory.path(), target(&flin, into(2))).complete().await;
    for database in 0..3 {
        assert_eq!(keys(&mut flin, database).await, "a:1 a:2 b");
    }

    let back = target(&redis, selection(&[(1, 7)], &["a:*"]));
    Migration::copy(&flin, back, Method::Scan).complete().await;
    assert_eq!(keys(&mut redis, 7).await, "a:1 a:2");

    flin.endpoint.selection = selection(&[(0, 9), (1, 8)], &[]);
    Migration::export(&flin, directory.path(), Flavor::Any, true).complete().await;
    redis.run("DEBUG RELOAD NOSAVE").await;
    for (database, expected) in [(0, ""), (2, ""), (8, "a:1 a:2 b"), (9, "a:1 a:2 b")] {
        assert_eq!(keys(&mut redis, database).await, expected);
    }
}

#[tokio::test]
#[ignore = "needs a Redis server"]
async fn bad_selection_is_rejected_before_anything_is_written() {
    let directory = tempfile::tempdir().unwrap();
    let (mut redis, mut flin) = tokio::join!(Server::redis_in(directory.path()), Server::flin());
    redis.run("FUNCTION LOAD LIBRARY | MSET a:1 1 b:1 1 | SAVE").await;
    flin.run("SET b:2 own").await;

    for (selection, expected) in [
        (selection(&[], &["a:*", "a:"]), "no key matches \"a:\""),
        (selection(&[(1, 1)], &["a:*"]), "no key matches \"a:*\""),
        (selection(&[(16, 1)], &[]), "has no database 16"),
        (selection(&[], &["b:*"]), "already has key \"b:2\" of database 0"),
    ] {
        let target = target(&flin, selection);
        for migration in [
            Migration::copy(&redis, target.clone(), Method::Follow),
            Migration::import(directory.path(), target),
        ] {
            let error = migration.result().await.unwrap_err().to_string();
            assert!(error.contains(expected), "{error}");
        }
    }
    assert_eq!(keys(&mut flin, 0).await, "b:2");
    assert_eq!(flin.run("FUNCTION LIST").await, Value::Array(Vec::new()));
}

#[tokio::test]
#[ignore = "needs a Redis server"]
async fn selection_never_replaces_a_library() {
    let (mut redis, mut flin) = tokio::join!(Server::redis(""), Server::flin());
    redis.run("FUNCTION LOAD LIBRARY | SET a 1").await;
    let newer = Bytes::from(LIBRARY.replace("return 1", "return 2"));
    flin.connection.query(&flin_rdb::request!["FUNCTION", "LOAD", newer]).await;

    let target = Target { replace: true, ..target(&flin, selection(&[(0, 0)], &[])) };
    let notices = Migration::copy(&redis, target, Method::Snapshot).result().await.unwrap();
    assert!(notices.len() == 1 && notices[0].contains("library greetings"), "{notices:?}");
    assert_eq!(flin.run("FCALL hello 0").await, Value::Integer(2));
}
