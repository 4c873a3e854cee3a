//! Runs every write command that a server lists while a migration is following that server.

use std::collections::BTreeSet;

use flin_rdb::request;

use super::*;

const WRITES: &str = include_str!("writes.txt");

/// The scripts that create the keys used in [`WRITES`].
const SETUP_SCRIPTS: [(&str, &str); 11] = [
    ("@string", "SET @string text"),
    ("@number", "SET @number 10"),
    ("@expiring", "SET @expiring v PXAT 4102444800123"),
    ("@hll", "PFADD @hll a b c"),
    ("@list", "RPUSH @list a b c b"),
    ("@hash", "HSET @hash f 1 g 2"),
    ("@fields", "HSET @fields f 1 g 2 | HPEXPIREAT @fields 4102444800123 FIELDS 1 f"),
    ("@set", "SADD @set a b c"),
    ("@zset", "ZADD @zset 1 a 2 b 3 c"),
    ("@geo", "GEOADD @geo 1 1 a 2 2 b"),
    (
        "@stream",
        "XADD @stream 1-1 f 1 | XADD @stream 2-1 f 2 | XADD @stream 3-1 f 3
         XGROUP CREATE @stream g 0 | XREADGROUP GROUP g ada COUNT 2 STREAMS @stream >",
    ),
];

/// Writes that may abort an import and therefore have their own test. Each entry has the server,
/// the command, the server options that the command needs, and a script that runs the command.
const WHOLE_DATABASE_WRITES: [(Product, &str, &str, &str); 3] = [
    (Product::Redis7, "swapdb", "", "SWAPDB 0 1"),
    (Product::Redis8, "trimslots", CLUSTER, "CLUSTER DELSLOTS 7629 | TRIMSLOTS RANGES 1 7629 7629"),
    (Product::Valkey, "cluster|flushslot", CLUSTER, "CLUSTER FLUSHSLOT 7629"),
];
const CLUSTER: &str = "--cluster-enabled yes --cluster-require-full-coverage no";

/// Returns the lines of [`WRITES`] that apply to `product`, each paired with the script that
/// creates its keys.
fn lines(product: Product) -> Vec<(String, String)> {
    let mut lines = Vec::new();
    let mut applies = false;
    for (line, number) in WRITES.lines().zip(1..) {
        if line.starts_with('[') {
            applies = line.contains(&format!("{product:?}"));
        } else if applies && !line.is_empty() && !line.starts_with('#') {
            let used = SETUP_SCRIPTS.iter().filter(|(name, _)| line.contains(name));
            let scripts: Vec<_> = used.map(|(_, script)| *script).chain(["PING"]).collect();
            let own = |script: &str| script.replace('@', &format!("line-{number}-"));
            lines.push((own(&scripts.join("|")), own(line)));
        }
    }
    lines
}

impl Server {
    /// Returns the commands and subcommands that have the `write` flag.
    async fn write_commands(&mut self) -> BTreeSet<String> {
        let mut commands = reply::items(self.run("COMMAND").await).unwrap();
        let mut names = BTreeSet::new();
        while let Some(command) = commands.pop() {
            let [name, _, flags, .., subcommands] = reply::tuple::<10>(command).unwrap();
            if reply::list(flags, reply::string).unwrap().contains(&"write".into()) {
                names
                    .insert(reply::string(name).unwrap().escape_ascii().to_string().to_lowercase());
            }
            commands.extend(reply::items(subcommands).unwrap());
        }
        names
    }

    async fn info(&mut self, section: &str) -> String {
        let info = reply::string(self.run(&format!("INFO {section}")).await).unwrap();
        String::from_utf8(info.into()).unwrap().to_lowercase()
    }
}

async fn follow_every_write(product: Product) {
    let start = || Server::start(product, "");
    let (mut source, mut peer, mut flin) = tokio::join!(start(), start(), Server::flin());
    source.run("SET flushed v | SELECT 5 | SET flushed v | SELECT 0").await;
    let migration = Migration::follow(&source, flin.target()).await;

    source.run("FLUSHALL | SELECT 5 | SET flushed v | FLUSHDB | SELECT 0").await;
    let functions = source.run("FUNCTION LOAD LIBRARY | FUNCTION DUMP").await;
    source.run("FUNCTION DELETE greetings | FUNCTION FLUSH").await;
    source
        .connection
        .query(&request!["FUNCTION", "RESTORE", reply::string(functions).unwrap()])
        .await;

    for (preparation, write) in lines(product) {
        source.run(&preparation).await;
        source.run(&write.replace("PEER", &peer.endpoint.address.replace(':', " "))).await;
    }

    let statistics = source.info("commandstats").await;
    let mut uncovered = source.write_commands().await;
    uncovered.retain(|name| !statistics.contains(&format!("cmdstat_{name}:")));
    uncovered.retain(|name| WHOLE_DATABASE_WRITES.iter().all(|(_, other, ..)| name != other));
    assert_eq!(uncovered, BTreeSet::new(), "add these commands to writes.txt");

    // All writes must reach Flin without waiting for the cut-over.
    source.run("SET marker last").await;
    flin.wait_for("GET marker", "last").await;
    let writes = migration.monitor.progress().writes;
    source.run("DEL marker").await;
    wait_until(async || {
        let progress = migration.monitor.progress();
        progress.writes > writes && progress.stale_keys == 0
    })
    .await;
    migration.cut_over().await;

    // Pending IDs whose entries were deleted cannot be copied to Redis.
    peer.run("FLUSHALL").await;
    let notices = Migration::copy(&flin, peer.target(), Method::Scan).result().await.unwrap();
    assert!(notices.iter().all(|notice| notice.contains("only the pending ids")), "{notices:?}");
    for read in ["DEBUG DIGEST", "FUNCTION LIST WITHCODE"] {
        assert_eq!(peer.run(read).await, source.run(read).await, "{read}");
    }
}

#[tokio::test]
#[ignore = "needs a Redis server"]
async fn every_write_of_redis_7_is_followed() {
    follow_every_write(Product::Redis7).await;
}

#[tokio::test]
#[ignore = "needs a Redis server"]
async fn every_write_of_redis_8_is_followed() {
    follow_every_write(Product::Redis8).await;
}

#[tokio::test]
#[ignore = "needs a Valkey server"]
async fn every_write_of_valkey_is_followed() {
    follow_every_write(Product::Valkey).await;
}

#[tokio::test]
#[ignore = "needs a Redis server"]
async fn write_to_a_whole_database_or_slot_is_followed_or_stops_the_import() {
    let mut flin = Server::flin().await;
    for (product, name, options, script) in WHOLE_DATABASE_WRITES {
        let mut source = Server::start(product, options).await;
        if options == CLUSTER {
            source.run("CLUSTER ADDSLOTSRANGE 0 16383").await;
            source.wait_for("CLUSTER INFO", "cluster_state:ok").await;
        }
        // The key hashes to slot 7629.
        source.run("SET k v").await;
        flin.run("FLUSHALL").await;
        let migration =
            Migration::follow(&source, Target { compare: false, ..flin.target() }).await;
        source.run(script).await;
        migration.monitor.cut_over();
        match migration.result().await {
            Ok(_) => assert_eq!(flin.run("EXISTS k").await, Value::Integer(0), "{name}"),
            Err(error) => assert!(matches!(error, Error::Diverged(_)), "{name}: {error}"),
        }
    }
}
