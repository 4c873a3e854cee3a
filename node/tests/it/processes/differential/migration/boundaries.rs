//! Tests sizes and numbers around every boundary of the RDB encodings, migrating in both
//! directions.

use flin_rdb::request;

use super::*;

/// The lengths at which a header or back-length needs more bytes, or a server switches to another
/// encoding.
const LENGTHS: [usize; 12] = [1, 20, 44, 64, 125, 128, 251, 254, 4_096, 8_192, 16_378, 16_384];
const HUGE_LENGTH: usize = 2_097_146;
/// The bit widths of the integer encodings in listpacks, ziplists, intsets and strings.
const INTEGER_BITS: [u32; 7] = [4, 7, 12, 15, 23, 31, 63];
const COUNTS: [usize; 4] = [64, 100, 128, 512];
/// Server options that keep long strings in listpacks.
const PACKED: &str = "--hash-max-listpack-value 3000000 --zset-max-listpack-value 3000000";

fn around(boundary: usize) -> [usize; 3] {
    [boundary - 1, boundary, boundary + 1]
}

/// Returns a script that writes `strings` to one key of each collection type.
fn collections(name: &str, strings: &[String]) -> String {
    let each =
        |form: &dyn Fn(&String) -> String| strings.iter().map(form).collect::<Vec<_>>().join(" ");
    let all = strings.join(" ");
    let pairs = each(&|string| format!("{string} {string}"));
    let scored = each(&|string| format!("1.5 {string}"));
    format!(
        "RPUSH list-{name} {all} | SADD set-{name} {all} | HSET hash-{name} {pairs}
         ZADD zset-{name} {scored} | XADD stream-{name} 1-1 {pairs}
         XADD stream-{name} 2-1 {pairs}"
    )
}

async fn fill(server: &mut Server) {
    for length in LENGTHS.into_iter().flat_map(around) {
        let strings = [format!("x{length}"), "y".to_owned()];
        server.run(&collections(&length.to_string(), &strings)).await;
        server.run(&format!("SET x{length} x{length}")).await;
    }
    for length in around(HUGE_LENGTH) {
        server.run(&format!("XADD stream-{length} 1-1 f x{length} g y")).await;
    }

    for bits in INTEGER_BITS {
        let numbers =
            [-1, 1].into_iter().flat_map(|sign| [-1, 0, 1].map(|n| sign * (1_i128 << bits) + n));
        let numbers: Vec<_> = numbers.map(|number| number.to_string()).collect();
        server.run(&collections(&format!("{bits}-bits"), &numbers)).await;
        for number in numbers {
            server.run(&format!("SET {number} {number} | ZADD scores {number} {number}")).await;
        }
    }

    for count in COUNTS.into_iter().flat_map(around) {
        let numbers: Vec<_> = (0..count).map(|number| number.to_string()).collect();
        server.run(&collections(&format!("{count}-items"), &numbers)).await;
    }

    // This entry has more strings than a listpack's header can count, and the entries that follow
    // fill more than one stream node.
    server.run(&format!("XADD wide 1-1 {}", "f v ".repeat(32_768))).await;
    let entries: Vec<_> =
        (2..=202).map(|ms| request!["XADD", "wide", ms as u64, "g", "v"]).collect();
    server.connection.query_all(&entries).await;
}

async fn round_trip(product: Product) {
    let directory = tempfile::tempdir().unwrap();
    let directory = directory.path();
    let options = format!("--dir {} {PACKED}", directory.display());
    let (mut source, mut flin) = tokio::join!(Server::start(product, &options), Server::flin());
    fill(&mut source).await;
    let digest = source.run("SAVE | DEBUG DIGEST").await;

    // The migration's final comparison verifies that Flin reads snapshots and payloads the same way
    // as the server does.
    for method in [Method::Snapshot, Method::Scan] {
        Migration::copy(&source, flin.target(), method).complete().await;
        flin.run("FLUSHALL").await;
    }
    Migration::import(directory, flin.target()).complete().await;
    let mut copy = Server::start(product, "").await;
    Migration::copy(&flin, copy.target(), Method::Scan).complete().await;
    assert_eq!(copy.run("DEBUG DIGEST").await, digest);

    Migration::export(&flin, directory, product.flavor(), true).complete().await;
    let mut loaded = Server::start(product, &options).await;
    assert_eq!(loaded.run("DEBUG DIGEST").await, digest);
    let backwards = "XREVRANGE stream-16378 + -";
    assert_eq!(loaded.run(backwards).await, source.run(backwards).await);

    let notices = Migration::export(&flin, directory, Flavor::Any, true).result().await.unwrap();
    let named: Vec<_> = notices.iter().filter_map(|notice| notice.split('"').nth(1)).collect();
    assert_eq!(named, ["stream-16378", "stream-2097146"]);
    let rest = source.run("DEL stream-16378 stream-2097146 | DEBUG DIGEST").await;
    assert_eq!(Server::start(product, &options).await.run("DEBUG DIGEST").await, rest);
}

#[tokio::test]
#[ignore = "needs a Redis server"]
async fn values_of_every_size_round_trip_with_redis_7() {
    round_trip(Product::Redis7).await;
}

#[tokio::test]
#[ignore = "needs a Redis server"]
async fn values_of_every_size_round_trip_with_redis_8() {
    round_trip(Product::Redis8).await;
}

#[tokio::test]
#[ignore = "needs a Valkey server"]
async fn values_of_every_size_round_trip_with_valkey() {
    round_trip(Product::Valkey).await;
}

#[tokio::test]
#[ignore = "needs a Redis server"]
async fn each_server_loads_its_file_with_fields_that_expire() {
    let directory = tempfile::tempdir().unwrap();
    let mut flin = Server::flin().await;
    let read = "HPEXPIRETIME h FIELDS 2 f g";
    flin.run("HSET h f 1 g 2 | HPEXPIREAT h 4102444800123 FIELDS 1 g").await;
    for product in [Product::Redis7, Product::Redis8, Product::Valkey] {
        let export = Migration::export(&flin, directory.path(), product.flavor(), true);
        let notices = export.result().await.unwrap();
        let mut server =
            Server::start(product, &format!("--dir {}", directory.path().display())).await;
        assert_eq!(server.run("HMGET h f g").await, flin.run("HMGET h f g").await);
        if product == Product::Redis7 {
            assert!(matches!(&notices[..], [notice] if notice.contains("only the expiry")));
        } else {
            assert_eq!((server.run(read).await, notices.len()), (flin.run(read).await, 0));
        }
    }
}
