use std::os::unix::fs::PermissionsExt;
use std::sync::atomic::{AtomicUsize, Ordering::Relaxed};

use flin_rdb::request;
use tokio::io::{AsyncReadExt, AsyncWriteExt, copy};
use tokio::net::{TcpListener, TcpStream};
use tokio::task::JoinSet;

use super::*;

#[tokio::test]
#[ignore = "needs a Redis server"]
async fn intact_file_is_imported_and_redis_loads_the_export() {
    let directory = tempfile::tempdir().unwrap();
    let directory = directory.path();
    let file = directory.join("dump.rdb");
    let (mut redis, mut flin) = tokio::join!(Server::redis_in(directory), Server::flin());
    redis.fill().await;
    redis.fill_large().await;
    redis.run("DEBUG POPULATE 5000 | SADD set b c d e f g | SAVE").await;

    let intact = std::fs::read(&file).unwrap();
    for corrupted in [intact[..intact.len() - 1].to_vec(), [&intact[..], b"*1\r\n"].concat()] {
        std::fs::write(&file, corrupted).unwrap();
        Migration::import(directory, flin.target()).result().await.unwrap_err();
        assert_eq!(flin.run("DBSIZE").await, Value::Integer(0));
    }

    std::fs::write(&file, intact).unwrap();
    Migration::import(directory, flin.target()).complete().await;
    assert!(matches!(
        Migration::import(directory, flin.target()).result().await,
        Err(Error::NotEmpty(_))
    ));
    assert!(matches!(
        Migration::export(&flin, directory, Flavor::Any, false).result().await,
        Err(Error::NotEmpty(_))
    ));

    std::fs::write(&file, "an older export").unwrap();
    flin.run("Q.PUSH jobs one").await;
    let queue = "not carried over: key \"jobs\" of database 0: the type queue has no counterpart";
    assert_eq!(
        Migration::export(&flin, directory, Flavor::Any, true).result().await.unwrap(),
        [queue]
    );
    assert_eq!(Server::redis_in(directory).await.content().await, redis.content().await);
}

/// No Redis with the JSON module is available, so a second Flin plays that role.
#[tokio::test]
#[ignore = "needs running nodes"]
async fn json_documents_are_copied_through_files_and_between_servers() {
    let directory = tempfile::tempdir().unwrap();
    let directory = directory.path();
    let (mut source, from_file, from_server) =
        tokio::join!(Server::flin(), Server::flin(), Server::flin());
    let small = r#"{"z":[1e20,18446744073709551615],"a":"é"}"#;
    let large = format!("[{}]", ["1234567"; 1_000].repeat(700).join(","));
    source.run(&format!("JSON.MSET small $ {small} large $ {large}")).await;
    source.run("PEXPIREAT small 4102444800123").await;

    Migration::export(&source, directory, Flavor::Any, false).complete().await;
    Migration::import(directory, from_file.target()).complete().await;
    Migration::copy(&source, from_server.target(), Method::Scan).complete().await;

    for mut copy in [from_file, from_server] {
        for request in ["JSON.MGET small large .", "PEXPIRETIME small"] {
            assert!(copy.run(request).await == source.run(request).await, "{request}");
        }
    }
}

#[tokio::test]
#[ignore = "needs a Redis server"]
async fn server_is_scanned_if_it_denies_replication_even_if_it_also_denies_dump() {
    let (mut redis, mut flin) = tokio::join!(Server::redis(""), Server::flin());
    redis.fill().await;
    redis.endpoint.user = Some("reader".into());
    redis.endpoint.password = Some("secret".into());
    for rules in ["on >secret ~* +@all -psync", "-dump -memory"] {
        redis.run(&format!("ACL SETUSER reader {rules}")).await;
        let following = Migration::copy(&redis, flin.target(), Method::Follow).result().await;
        assert!(matches!(following, Err(Error::NoReplication(_))));
        let notices =
            Migration::copy(&redis, flin.target(), Method::Snapshot).result().await.unwrap();
        assert!(
            matches!(&notices[..], [notice] if notice.contains("scanning it instead")),
            "{notices:?}"
        );
        assert_eq!(flin.exported().await.content().await, redis.content().await);
        flin.run("FLUSHALL").await;
    }
}

#[tokio::test]
#[ignore = "needs a Redis server"]
async fn export_is_the_same_with_both_key_listing_methods() {
    let (mut redis, mut flin) = tokio::join!(Server::redis(""), Server::flin());
    redis.fill().await;
    redis.run("DEBUG POPULATE 5000 | SELECT 7 | DEBUG POPULATE 5000 | SELECT 0").await;
    Migration::copy(&redis, flin.target(), Method::Snapshot).complete().await;
    flin.endpoint.user = Some("reader".into());
    flin.endpoint.password = Some("secret".into());
    for forbidden in ["scan", "export"] {
        flin.run(&format!("ACL SETUSER reader on >secret ~* +@all -{forbidden}")).await;
        assert_eq!(flin.exported().await.content().await, redis.content().await);
    }
}

#[tokio::test]
#[ignore = "needs a Redis server"]
async fn data_that_does_not_fit_is_reported_and_leaves_no_partial_key() {
    let options = "--databases 17 --repl-diskless-sync no --rdbcompression no";
    let (mut redis, mut flin) = tokio::join!(Server::redis(options), Server::flin());
    let script = "RPUSH huge x1100000 a x17000000 b | SET x70000 v
        XADD s 1-0 f v | XGROUP CREATE s g 0 | XREADGROUP GROUP g c STREAMS s > | XDEL s 1-0
        SELECT 16 | SET far v";
    redis.run(script).await;
    let notices = Migration::copy(&redis, flin.target(), Method::Snapshot).result().await.unwrap();
    let expected = ["\"far\" of database 16", "over 16 MiB", "pending ids of group \"g\"", "\"xxx"];
    assert_eq!(notices.len(), expected.len(), "{notices:?}");
    assert!(
        notices.iter().zip(expected).all(|(notice, part)| notice.contains(part)),
        "{notices:?}"
    );
    assert_eq!(flin.run("KEYS *").await, Value::Array(vec![Value::text("s")]));
}

#[tokio::test]
#[ignore = "needs a Redis server"]
async fn streams_are_copied_with_dump_and_restore() {
    let (mut redis, mut flin) = tokio::join!(Server::redis(""), Server::flin());
    redis.fill().await;
    let before = redis.content().await;
    for key in ["stream", "unused", "trimmed"] {
        let mut payload = redis.run(&format!("DUMP {key}")).await;
        for server in [&mut flin, &mut redis] {
            let restore = request!["RESTORE", key, "0", reply::string(payload).unwrap(), "REPLACE"];
            assert_eq!(server.connection.query(&restore).await, Value::OK);
            payload = server.run(&format!("DUMP {key}")).await;
        }
    }
    assert_eq!(redis.content().await, before);
}

#[tokio::test]
#[ignore = "needs a Redis server"]
async fn fields_keep_their_expiry_through_files_and_payloads() {
    let directory = tempfile::tempdir().unwrap();
    let mut flin = Server::flin().await;
    let read = "HPEXPIRETIME h FIELDS 2 f g";
    let before =
        flin.run(&format!("HSET h f 1 g 2 | HPEXPIREAT h 4102444800123 FIELDS 1 g | {read}")).await;
    Migration::export(&flin, directory.path(), Flavor::Any, false).complete().await;
    flin.run("DEL h").await;
    Migration::import(directory.path(), flin.target()).complete().await;
    let payload = reply::string(flin.run("DUMP h").await).unwrap();
    assert_eq!(
        flin.connection.query(&request!["RESTORE", "h", "0", payload, "REPLACE"]).await,
        Value::OK
    );
    assert_eq!(flin.run(read).await, before);
}

/// Proxies requests to `server`, but after 2 MB of requests it drops the replies and closes the
/// connection.
async fn lose_replies(
    mut client: TcpStream,
    server: String,
    losses: Arc<AtomicUsize>,
) -> std::io::Result<()> {
    let mut server = TcpStream::connect(server).await?;
    let (mut requests, mut to_client) = client.split();
    let (mut replies, mut to_server) = server.split();

    let mut first = (&mut requests).take(2_000_000);
    tokio::select! {
        sent = copy(&mut first, &mut to_server) => sent?,
        _ = copy(&mut replies, &mut to_client) => return Ok(()),
    };
    losses.fetch_add((first.limit() == 0).into(), Relaxed);

    // The test's result does not depend on whether the rest of the pipeline arrives within this
    // time.
    let _ =
        tokio::time::timeout(Duration::from_millis(50), copy(&mut requests, &mut to_server)).await;
    to_server.shutdown().await?;
    copy(&mut replies, &mut tokio::io::sink()).await.map(drop)
}

#[tokio::test]
#[ignore = "needs a Redis server"]
async fn pieces_whose_replies_are_lost_take_effect_once() {
    let (mut redis, flin) = tokio::join!(Server::redis(""), Server::flin());
    redis.fill().await;
    redis.fill_large().await;

    let proxy = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let mut target = flin.target();
    target.endpoint.address = proxy.local_addr().unwrap().to_string();
    let losses = Arc::new(AtomicUsize::new(0));
    let mut connections = JoinSet::new();
    let serve = async {
        while let Ok((client, _)) = proxy.accept().await {
            connections.spawn(lose_replies(
                client,
                flin.endpoint.address.clone(),
                Arc::clone(&losses),
            ));
        }
    };

    tokio::select! {
        () = Migration::copy(&redis, target, Method::Snapshot).complete() => {}
        () = serve => panic!("the proxy has failed"),
    }

    assert!(losses.load(Relaxed) >= 6);
    assert_eq!(flin.exported().await.content().await, redis.content().await);
}

#[tokio::test]
#[ignore = "needs a Redis server"]
async fn keys_that_the_exporting_user_does_not_see_are_counted() {
    let directory = tempfile::tempdir().unwrap();
    let mut flin = Server::flin().await;
    flin.run("MSET app:1 1 other 2 secret 3 | SELECT 4 | SET secret 4").await;
    flin.endpoint.user = Some("user".into());
    flin.endpoint.password = Some("secret".into());
    let hidden = |keys, database| {
        format!("not carried over: {keys} keys of database {database} that the user may not see")
    };
    for (rules, expected) in [
        ("~app:*", vec![hidden(1, 4), hidden(2, 0)]),
        ("~[^s]* -export", vec![hidden(1, 0), hidden(1, 4)]),
        ("~?*", Vec::new()),
        ("~* -export", Vec::new()),
    ] {
        flin.run(&format!("ACL SETUSER user reset on >secret +@all {rules}")).await;
        let to_file = Migration::export(&flin, directory.path(), Flavor::Any, true).result().await;
        assert_eq!(to_file.unwrap(), expected, "{rules}");
        let redis = Server::redis("").await;
        let to_server = Migration::copy(&flin, redis.target(), Method::Scan).result().await;
        assert_eq!(to_server.unwrap(), expected, "{rules}");
    }
}

#[tokio::test]
#[ignore = "needs a Redis server"]
async fn different_library_with_the_same_name_is_overwritten_only_with_replace() {
    let directory = tempfile::tempdir().unwrap();
    let (mut redis, mut flin) = tokio::join!(Server::redis_in(directory.path()), Server::flin());
    redis.run("FUNCTION LOAD LIBRARY | SAVE").await;
    let own = Bytes::from(LIBRARY.replace("return 1", "return 2"));
    assert!(!flin.connection.query(&request!["FUNCTION", "LOAD", own]).await.is_error());
    for migration in [
        Migration::import(directory.path(), flin.target()),
        Migration::copy(&redis, flin.target(), Method::Snapshot),
        Migration::copy(&flin, redis.target(), Method::Scan),
    ] {
        let error = migration.result().await.unwrap_err();
        assert!(
            error.to_string().contains("already has a different library named greetings,"),
            "{error}"
        );
    }
    assert_eq!(flin.run("FCALL hello 0").await, Value::Integer(2));

    Migration::import(directory.path(), Target { replace: true, ..flin.target() }).complete().await;
    assert_eq!(flin.run("FCALL hello 0").await, Value::Integer(1));
    Migration::import(directory.path(), flin.target()).complete().await;
}

#[tokio::test]
#[ignore = "needs a Redis server"]
async fn large_elements_after_small_ones_are_copied_in_both_directions() {
    let (mut redis, mut flin) = tokio::join!(Server::redis(""), Server::flin());
    redis.run("RPUSH list a b c | XADD log 1 f a | XADD log 2 f b | XADD log 3 f c").await;
    for n in 4..=70 {
        redis.run(&format!("RPUSH list x1050000 | XADD log {n} f x1050000")).await;
    }
    Migration::copy(&redis, flin.target(), Method::Snapshot).complete().await;
    assert_eq!(flin.run("LLEN list").await, Value::Integer(70));
    assert_eq!(flin.exported().await.run("DEBUG DIGEST").await, redis.run("DEBUG DIGEST").await);
}

#[tokio::test]
#[ignore = "needs a Redis server"]
async fn no_part_of_an_append_only_directory_is_imported() {
    let directory = tempfile::tempdir().unwrap();
    let directory = directory.path();
    let options = format!("--dir {} --appendonly yes", directory.display());
    let (mut redis, flin) = tokio::join!(Server::redis(&options), Server::flin());
    redis.run("SET k v").await;

    // The base file is also recognized under another name.
    let folder = directory.join("appendonlydir");
    let renamed = directory.join("dump.rdb");
    std::fs::copy(folder.join("appendonly.aof.1.base.rdb"), &renamed).unwrap();

    let parts = folder.read_dir().unwrap().map(|file| file.unwrap().path());
    for path in parts.chain([folder, renamed]) {
        let target = flin.target();
        let import = Migration::start(move |monitor| import_file(&path, &target, monitor));
        assert!(matches!(import.result().await, Err(Error::AppendOnlyDirectory)));
    }
}

#[tokio::test]
#[ignore = "needs a Redis server"]
async fn export_reports_the_limits_and_entry_keys_of_streams_and_writes_a_private_file() {
    let directory = tempfile::tempdir().unwrap();
    let (redis, mut flin) = tokio::join!(Server::redis(""), Server::flin());
    flin.run("XADD plain 1 f v | XADD limited 1 f v | T.CONFIG limited MAX-LENGTH 9").await;
    // The only entry with a key comes after more than a page of other entries.
    flin.run(&["XADD keyed * f v"; 1_200].join("|")).await;
    flin.run("T.PUBLISH keyed ada f v").await;

    let expected = [
        "not carried over: key \"keyed\" of database 0: only the keys of its entries, and any \
         deletion markers",
        "not carried over: key \"limited\" of database 0: only its limits (max-length 9)",
    ];
    let to_file = Migration::export(&flin, directory.path(), Flavor::Any, false);
    assert_eq!(to_file.result().await.unwrap(), expected);
    let to_server = Migration::copy(&flin, redis.target(), Method::Scan);
    assert_eq!(to_server.result().await.unwrap(), expected);

    let file = directory.path().join("dump.rdb").metadata().unwrap();
    assert_eq!(file.permissions().mode() & 0o777, 0o600);
}
