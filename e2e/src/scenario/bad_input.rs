//! Sends malformed requests to a real node. Each request must get the expected error, and the node
//! must keep serving clients.

use std::time::Duration;

use anyhow::{Result, ensure};
use flin_bench::client::{Connection, Reply as _, Value};

use crate::harness::{
    DEMO, DEMO_NAMESPACE, DEMO_RESP, FlinCluster, Kubernetes, TestNamespace, demo_credentials,
};

/// The timeout for a single request.
const TIMEOUT: Duration = Duration::from_secs(5);

/// A request and a substring of the expected error.
type Case = (&'static [&'static [u8]], &'static str);

const COMMANDS: [Case; 9] = [
    (&[b"NOSUCHCOMMAND", b"a"], "unknown command"),
    (&[b"GET"], "wrong number of arguments"),
    (&[b"SET", b"bad:input", b"v", b"EX", b"0"], "invalid expire time"),
    (&[b"SET", b"bad:input", b"v", b"EX", b"soon"], "not an integer"),
    (&[b"SET", b"bad:input", b"v", b"NX", b"XX"], "syntax error"),
    (&[b"INCR", b"bad:input"], "not an integer"),
    (&[b"EXPIRE", b"bad:input", b"never"], "not an integer"),
    (&[b"CLUSTER", b"NOSUCH"], "unknown subcommand"),
    (&[b"SCAN", b"minus one"], "invalid cursor"),
];

/// Byte sequences that are not valid requests, each with a substring of the expected error.
const FRAMES: [(&[u8], &str); 4] = [
    (b"*1\r\n$x\r\n", "Protocol error"),
    (b"*1\r\n:1\r\n", "Protocol error"),
    (b"*99999999999\r\n", "Protocol error"),
    (b"*2\r\n$3\r\nGET\r\n$99999999999\r\n", "Protocol error"),
];

pub(super) async fn run(kubernetes: &Kubernetes) -> Result<String> {
    let namespace =
        TestNamespace { kubernetes: kubernetes.clone(), name: DEMO_NAMESPACE.to_owned() };
    let demo = FlinCluster::named(&namespace, DEMO);
    let restarts = restarts(&demo).await?;
    let credentials = demo_credentials(kubernetes).await?;
    let mut client = Connection::open(DEMO_RESP, &credentials).await?;
    let set = client.call(&[b"SET", b"bad:input", b"no number"], TIMEOUT).await?;
    ensure!(set == Value::Okay, "SET returned {set:?}");

    for (request, words) in COMMANDS {
        let reply = client.call(request, TIMEOUT).await?;
        expect_error(&String::from_utf8_lossy(&request.join(&b' ')), &reply, words)?;
    }

    for (bytes, words) in FRAMES {
        // The server may close the connection after a protocol error.
        let reply =
            Connection::open(DEMO_RESP, &credentials).await?.send_raw(bytes, TIMEOUT).await?;
        expect_error(&format!("{:?}", String::from_utf8_lossy(bytes)), &reply, words)?;
    }

    // Binary and empty keys are unusual, but valid.
    let binary: &[u8] = &[0, 255, b'\r', b'\n', 128];
    for key in [binary, b""] {
        let set = client.call(&[b"SET", key, binary], TIMEOUT).await?;
        ensure!(set == Value::Okay, "SET of the key {key:?} returned {set:?}");
        let found = client.call(&[b"GET", key], TIMEOUT).await?;
        ensure!(found.bytes() == Some(binary), "the key {key:?} holds {found:?}");
        client.call(&[b"DEL", key], TIMEOUT).await?;
    }
    client.call(&[b"DEL", b"bad:input"], TIMEOUT).await?;

    let after = self::restarts(&demo).await?;
    ensure!(after == restarts, "nodes restarted: {restarts:?} before, {after:?} after");
    Ok(format!("{} requests rejected with an error", COMMANDS.len() + FRAMES.len()))
}

fn expect_error(request: &str, reply: &Value, words: &str) -> Result<()> {
    let is_expected =
        reply.error().is_some_and(|text| text.to_lowercase().contains(&words.to_lowercase()));
    ensure!(is_expected, "{request} returned {reply:?}, not an error about {words:?}");
    Ok(())
}

async fn restarts(demo: &FlinCluster) -> Result<Vec<i32>> {
    let statuses = demo.pods().await?.into_iter().filter_map(|pod| pod.status);
    Ok(statuses.flat_map(|s| s.container_statuses).flatten().map(|c| c.restart_count).collect())
}
