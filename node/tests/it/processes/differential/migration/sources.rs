//! Tests servers that respond but cannot be used as a data source, and servers that require a
//! client certificate.

use flin_tls::{Authority, CA_FILE, CERTIFICATE_FILE, Identity, KEY_FILE, Mode, valid_for};

use super::*;

const METHODS: [Method; 3] = [Method::Snapshot, Method::Scan, Method::Follow];

async fn assert_rejected(source: &Server, flin: &Server, words: &str) {
    for method in METHODS {
        let error = Migration::copy(source, flin.target(), method).result().await.unwrap_err();
        assert!(error.to_string().contains(words), "{method:?}: {error}");
    }
}

#[tokio::test]
#[ignore = "needs a Redis server"]
async fn sentinel_is_rejected_with_the_address_of_its_primary() {
    let (primary, flin) = tokio::join!(Server::redis(""), Server::flin());
    let directory = tempfile::tempdir().unwrap();
    let address = &primary.endpoint.address;
    let file = directory.path().join("sentinel.conf");
    for start_valkey in [false, true] {
        std::fs::write(&file, format!("sentinel monitor main {} 1", address.replace(':', " ")))
            .unwrap();
        let [port, ..] = free_ports();
        let options = format!("{} --bind 127.0.0.1 --port {port} --sentinel", file.display());
        let process = match start_valkey {
            true => RedisServer::start_valkey(&options).await,
            false => RedisServer::start_recent(&options).await,
        };
        let sentinel = Server::at(format!("127.0.0.1:{port}"), Box::new(process)).await;
        assert_rejected(&sentinel, &flin, &format!("main is at {address}")).await;
        let export = Migration::copy(&flin, sentinel.target(), Method::Scan).result().await;
        assert!(matches!(export, Err(Error::Sentinel { .. })));
    }
}

#[tokio::test]
#[ignore = "needs a Redis server"]
async fn replica_is_a_source_only_while_it_has_a_link_to_its_primary() {
    let (mut primary, mut replica, mut flin) =
        tokio::join!(Server::redis(""), Server::redis(""), Server::flin());
    let address = primary.endpoint.address.replace(':', " ");
    primary.run("SET k v | ACL SETUSER default -psync -sync").await;
    replica.run(&format!("REPLICAOF {address}")).await;
    assert_rejected(&replica, &flin, "without a link").await;

    primary.run("ACL SETUSER default +psync").await;
    replica.wait_for("INFO replication", "master_link_status:up").await;
    let migration = Migration::follow(&replica, flin.target()).await;
    assert_eq!(flin.run("GET k").await, Value::text("v"));

    primary.run("ACL SETUSER default -psync | CLIENT KILL TYPE replica | SET k unseen").await;
    replica.wait_for("INFO replication", "master_link_status:down").await;
    migration.monitor.cut_over();
    assert!(matches!(migration.result().await, Err(Error::Incomplete { .. })));
    flin.run("FLUSHALL").await;
    assert_rejected(&replica, &flin, "without a link").await;
}

#[tokio::test]
#[ignore = "needs a Redis server"]
async fn server_that_is_loading_is_rejected() {
    let (mut redis, flin) =
        tokio::join!(Server::redis("--loading-process-events-interval-bytes 1024"), Server::flin());
    redis.run("DEBUG POPULATE 10000 | CONFIG SET key-load-delay 10000").await;
    let mut reloading = Connection::tcp(&redis.endpoint.address).await;
    reloading.send(&[flin_rdb::request!["DEBUG", "RELOAD"]]).await;
    redis.wait_for("INFO persistence", "\\nloading:1").await;
    assert_rejected(&redis, &flin, "is loading").await;
}

#[tokio::test]
#[ignore = "needs a Redis server"]
async fn cluster_that_lacks_slots_is_rejected() {
    let (mut shard, flin) = tokio::join!(Server::redis("--cluster-enabled yes"), Server::flin());
    shard.run("CLUSTER ADDSLOTSRANGE 0 8191").await;
    assert_rejected(&shard, &flin, "its cluster is down").await;
}

#[tokio::test]
#[ignore = "needs a Redis server"]
async fn client_certificate_is_presented_in_both_directions() {
    let directory = tempfile::tempdir().unwrap();
    let valid = || valid_for(Duration::from_secs(3_600));
    let authority = Authority::generate("test", valid()).unwrap();
    for name in ["server", "client"] {
        let pem = authority.issue(&["127.0.0.1"], valid()).unwrap();
        pem.write(&directory.path().join(name), Mode::Required).unwrap();
    }
    let file = |owner: &str, name: &str| directory.path().join(owner).join(name);
    let [certificate, key, ca] =
        [CERTIFICATE_FILE, KEY_FILE, CA_FILE].map(|name| file("server", name));

    let (mut redis, mut flin) = tokio::join!(Server::start(Product::Redis8, ""), Server::flin());
    let [port, ..] = free_ports();
    let files = format!("tls-cert-file {} tls-key-file {}", certificate.display(), key.display());
    redis
        .run(&format!(
            "SET k v | CONFIG SET {files} tls-ca-cert-file {} tls-port {port}",
            ca.display()
        ))
        .await;

    redis.endpoint.address = format!("127.0.0.1:{port}");
    redis.endpoint.connector = Connector::from_ca_file(&ca).unwrap();
    Migration::copy(&redis, flin.target(), Method::Snapshot).result().await.unwrap_err();

    let mismatch = Identity::from_files(&file("client", CERTIFICATE_FILE), &key).unwrap_err();
    assert!(mismatch.to_string().contains("does not belong to"), "{mismatch}");
    let identity =
        Identity::from_files(&file("client", CERTIFICATE_FILE), &file("client", KEY_FILE));
    redis.endpoint.connector = redis.endpoint.connector.with_identity(identity.unwrap());
    Migration::copy(&redis, flin.target(), Method::Snapshot).complete().await;
    assert_eq!(flin.run("GET k").await, Value::text("v"));
    redis.run("FLUSHALL").await;
    Migration::copy(&flin, redis.target(), Method::Scan).complete().await;
    assert_eq!(redis.run("GET k").await, Value::text("v"));
}
