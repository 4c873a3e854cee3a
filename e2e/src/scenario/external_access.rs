//! Tests the demo cluster's ports for clients outside Kubernetes. 127.0.0.1:6380 must serve every
//! key and require the password.

use std::time::Duration;

use anyhow::{Context, Result, bail, ensure};
use flin_bench::client::{Connection, Credentials, Fault, Reply as _, Value};
use redis::AsyncCommands;

use crate::harness::{DEMO_RESP, Kubernetes, connect_demo, demo_credentials};

/// The timeout for a single request.
const TIMEOUT: Duration = Duration::from_secs(5);
/// The number of keys, which is enough to cover every partition of the demo cluster.
const KEYS: u32 = 500;

pub(super) async fn run(kubernetes: &Kubernetes) -> Result<String> {
    let credentials = demo_credentials(kubernetes).await?;
    plain_client(kubernetes).await.context("a plain Redis client")?;
    wrong_password(&credentials).await.context("a client with a wrong password")?;
    Ok(format!("{KEYS} keys across all partitions through one port"))
}

async fn plain_client(kubernetes: &Kubernetes) -> Result<()> {
    let mut connection = connect_demo(kubernetes).await?;
    for key in 0..KEYS {
        let name = format!("external:{key}");
        let value = format!("value {key}");
        let () = connection.set(&name, &value).await.with_context(|| format!("SET {name}"))?;
    }

    let names: Vec<String> = (0..KEYS).map(|key| format!("external:{key}")).collect();
    let found: Vec<Option<String>> = connection.mget(&names).await.context("MGET of all keys")?;
    for (key, value) in found.into_iter().enumerate() {
        ensure!(value == Some(format!("value {key}")), "external:{key} holds {value:?}");
    }

    let removed: u32 = connection.del(&names).await.context("DEL of all keys")?;
    ensure!(removed == KEYS, "{removed} of {KEYS} keys were removed");
    Ok(())
}

async fn wrong_password(credentials: &Credentials) -> Result<()> {
    match Connection::open(DEMO_RESP, &credentials.with_password(Some("not the password"))).await {
        Err(Fault::Unsent(why)) => ensure!(why.contains("WRONGPASS"), "the error is: {why}"),
        Err(Fault::Unanswered(why)) => bail!("the error is: {why}"),
        Ok(_) => bail!("it was accepted"),
    }

    let mut anonymous = Connection::open(DEMO_RESP, &credentials.with_password(None)).await?;
    for request in
        [[b"GET".as_slice(), b"external:0"], [b"DEL", b"external:0"], [b"CLUSTER", b"SLOTS"]]
    {
        let reply = anonymous.call(&request, TIMEOUT).await?;
        let refused = reply.error().is_some_and(|text| text.starts_with("NOAUTH"));
        ensure!(refused, "without a password, {:?} returned {reply:?}", request[0]);
    }

    // The same connection can still authenticate.
    let auth = credentials.auth_command().context("the user has no password")?;
    let reply = anonymous.call(&auth, TIMEOUT).await?;
    ensure!(reply == Value::Okay, "the correct password returned {reply:?}");
    let reply = anonymous.call(&[b"PING"], TIMEOUT).await?;
    ensure!(reply.text() == Some("PONG"), "PING returned {reply:?}");
    Ok(())
}
