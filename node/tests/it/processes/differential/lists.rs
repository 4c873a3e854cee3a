//! Compares searching lists and popping values from lists in several partitions.

use bytes::Bytes;
use flin_resp::Protocol;

use super::Request;
use super::connection::Connection;
use super::server::RedisServer;
use crate::processes::cluster::Cluster;

/// Compares the replies to the requests in `script` in both protocol versions. The requests are
/// separated by `|` or by newlines.
async fn compare(script: &str) {
    let (server, cluster) = tokio::join!(RedisServer::start(), Cluster::start(1, 8, &[]));
    let mut redis = server.connect().await;
    let mut flin = Connection::tcp(&cluster.resp_address(0)).await;
    for protocol in [Protocol::Resp2, Protocol::Resp3] {
        tokio::join!(redis.set_protocol(protocol), flin.set_protocol(protocol));
        for line in script.trim().split(['|', '\n']) {
            let words = line.split_whitespace().map(|word| Bytes::copy_from_slice(word.as_bytes()));
            let requests: [Request; 1] = [words.collect()];
            let (expected, replies) =
                tokio::join!(redis.query_all(&requests), flin.query_all(&requests));
            assert_eq!(replies, expected, "{line} in {protocol:?}");
        }
    }
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "needs a Redis server"]
async fn values_are_found_as_in_redis() {
    let mut lines = vec![format!("RPUSH l {}", "a b a c d ".repeat(130))];
    for rank in [1, 2, 110, 900, -1, -2, -110, -900] {
        for options in ["", "COUNT 0", "COUNT 3", "MAXLEN 2", "COUNT 0 MAXLEN 257"] {
            lines.push(format!("LPOS l a RANK {rank} {options}"));
        }
    }
    let special = "
        LPOS none a | LPOS none a COUNT 1 | LPOS l z | SET text x | LPOS text a | LPOS l a RANK 0
        LPOS l a RANK x | LPOS l a COUNT -1 | LPOS l a MAXLEN x | LPOS l a COUNT | LPOS l a WHAT 1
        MULTI | GET a | GET b | RPUSH l z | LPOS l z | LPOS l b RANK -70 | EXEC";
    compare(&(lines.join("|") + special)).await;
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "needs a Redis server"]
async fn values_are_popped_and_moved_between_partitions_as_in_redis() {
    compare(
        "
        SET text x | RPUSH a 1 2 3 4 5 6 7 8 9 10 11 12 | LMOVE a b LEFT RIGHT | RPOPLPUSH a c
        BLMOVE a b RIGHT LEFT 1 | BRPOPLPUSH a c 1 | LMOVE a a LEFT RIGHT | LMOVE a b UP DOWN
        RPOPLPUSH a text | BRPOPLPUSH b text 1 | RPOPLPUSH text a | RPOPLPUSH none text
        BRPOPLPUSH none a 0.01 | BLMOVE none none LEFT LEFT 0.01 | BLPOP none text 1
        LMPOP 1 a LEFT | LMPOP 3 none b a RIGHT COUNT 9 | LMPOP 1 none LEFT | LMPOP 2 none b LEFT
        BLMPOP 1 2 none a RIGHT COUNT 2 | BLMPOP 0.01 1 none LEFT | LMPOP 2 text a LEFT
        LMPOP 0 a LEFT | LMPOP x a LEFT | LMPOP 2 a LEFT | LMPOP 9223372036854775807 a LEFT
        LMPOP 1 a UP | LMPOP 1 a LEFT COUNT 0 | LMPOP 1 a LEFT COUNT 1 COUNT 1 | BLMPOP -1 1 a LEFT
        MULTI | BRPOPLPUSH a b 0 | BRPOPLPUSH none b 0
        BRPOPLPUSH a text 0 | BLMPOP 0 2 none c LEFT | EXEC
        MULTI | BRPOPLPUSH none none 0 | BLMPOP 0 1 none LEFT | EXEC
        LRANGE a 0 -1 | LRANGE b 0 -1 | LRANGE c 0 -1
        SELECT 1 | RPUSH a 1 2 3 | BLPOP a 1 | LMPOP 2 none a LEFT
        XADD s 1 f v | XREAD STREAMS s 0",
    )
    .await;
}
