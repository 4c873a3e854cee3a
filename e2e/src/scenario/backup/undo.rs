//! Deletes keys of every type from a cluster with 2 GiB of data under load, and gets them back with
//! `kubectl flin history` and `kubectl flin restore`.

use std::env;
use std::path::PathBuf;
use std::process::Stdio;

use anyhow::{Context, Result, ensure};
use flin_bench::client::{Reply as _, Value};
use jiff::Timestamp;
use serde_json::json;
use tokio::process::Command;
use tokio::time::Instant;

use super::data::Session;
use super::{await_archive, create_store};
use crate::harness::{FlinCluster, Kubernetes, Machine, Resource, small_spec_with, with_namespace};
use crate::scenario::scale_large::{self, DATA_BYTES, FREE_DISK_GIB, PARTITIONS, bulk};
use crate::under_load::{LoadOptions, summarize, with_load};

const CARTS: usize = 10_000;
const CARTS_PER_SCRIPT: usize = 100;
const CLIENT_KEYS: u32 = 5_000;
/// The pod is evicted if it needs more disk space than this, which is 25% of the data.
const SCRATCH_SIZE: &str = "--scratch-size=512Mi";

/// The body of a loop over `key` and its number `n` that creates the carts. Half of them expire.
const WRITE: &str = "
    local writes = {
        {'SET', key, n}, {'RPUSH', key, n, 'b', 'c'}, {'SADD', key, n, 'b'},
        {'ZADD', key, n / 7, 'a', -1, 'b'}, {'HSET', key, 'a', n, 'b', 2},
        {'XADD', key, '1-' .. n, 'n', n}, {'JSON.SET', key, '$', '{\"n\":' .. n .. '}'},
    }
    redis.call(unpack(writes[n % 7 + 1]))
    if n % 7 == 4 then redis.call('HPEXPIREAT', key, 4102444800000 - n, 'FIELDS', 1, 'a') end
    if n % 7 == 5 then redis.call('XGROUP', 'CREATE', key, 'readers', '0') end
    if n % 2 == 0 then redis.call('PEXPIREAT', key, 4102444800000 + n) end";
/// The body of a loop that adds each cart's value and expiry times to `replies`.
const READ: &str = "
    local reads = {
        {'GET', key}, {'LRANGE', key, 0, -1}, {'SORT_RO', key, 'ALPHA'},
        {'ZRANGE', key, 0, -1, 'WITHSCORES'}, {'HGETALL', key}, {'XRANGE', key, '-', '+'},
        {'JSON.GET', key},
    }
    local cart = {redis.call(unpack(reads[n % 7 + 1])), redis.call('PEXPIRETIME', key)}
    if n % 7 == 4 then cart[3] = redis.call('HPEXPIRETIME', key, 'FIELDS', 2, 'a', 'b') end
    if n % 7 == 5 then cart[3] = redis.call('XINFO', 'GROUPS', key) end
    table.insert(replies, cart)";
const DELETE: &str = "redis.call('DEL', key)";

pub(in crate::scenario) async fn run(kubernetes: &Kubernetes) -> Result<String> {
    for machine in Machine::workers(kubernetes).await? {
        machine.require_free_disk(FREE_DISK_GIB).await?;
    }

    with_namespace(kubernetes, "e2e-undo", async |namespace| {
        let spec = small_spec_with(json!({
            "partitions": PARTITIONS,
            "storage": {"size": "9Gi"},
            "resources": {
                "requests": {"cpu": "50m", "memory": "96Mi"},
                "limits": {"memory": "1Gi"},
            },
        }));
        let cluster = FlinCluster::create_available(namespace, "shop", spec).await?;
        bulk(&cluster, "fill", DATA_BYTES).await.context("write the data")?;

        // Half of the carts are in the full backup, and the others are in its log.
        let mut session = Session::open(&cluster).await?;
        for_each_cart(&mut session, 0..CARTS / 2, WRITE).await?;
        let store = create_store(namespace, "backups").await?;
        let schedule = Resource::new(kubernetes, &namespace.name, "FlinBackupSchedule", "yearly");
        let archive = json!({"intervalSeconds": 1});
        let spec = json!({
            "cluster": "shop",
            "schedule": "@yearly",
            "store": store,
            "logArchive": archive,
        });
        schedule.create(spec).await?;
        await_archive(&schedule, Timestamp::now()).await?;

        let options = LoadOptions::modest(CLIENT_KEYS, PARTITIONS);
        let (times, load) = with_load(&cluster, &options, async |loaded| {
            tokio::select! {
                times = delete_and_restore(kubernetes, &cluster, &schedule) => times,
                never = scale_large::print_progress(loaded) => match never {},
            }
        })
        .await?;

        bulk(&cluster, "verify", DATA_BYTES).await.context("read the other data")?;
        Ok(format!("{times}; {}", summarize(&load)))
    })
    .await
}

async fn delete_and_restore(
    kubernetes: &Kubernetes,
    cluster: &FlinCluster,
    schedule: &Resource,
) -> Result<String> {
    let mut session = Session::open(cluster).await?;
    for_each_cart(&mut session, CARTS / 2..CARTS, WRITE).await?;
    let expected = for_each_cart(&mut session, 0..CARTS, READ).await?;
    let keys = session.call("DBSIZE").await?;

    for_each_cart(&mut session, 0..CARTS, DELETE).await?;
    ensure!(session.call("EXISTS cart:0 cart:9999").await? == Value::Int(0), "carts remain");
    await_archive(schedule, Timestamp::now()).await?;

    let began = Instant::now();
    let history = plugin(kubernetes, cluster, &["history", "cart:0"]).await?;
    let history_seconds = began.elapsed().as_secs();
    let time = history.split_once("add --time ").context("the history has no deletion")?.1.trim();

    let began = Instant::now();
    plugin(kubernetes, cluster, &["restore", "--time", time, "--match", "cart:*"]).await?;
    let restore_seconds = began.elapsed().as_secs();

    let mut session = Session::open(cluster).await?;
    let found = for_each_cart(&mut session, 0..CARTS, READ).await?;
    for (expected, found) in expected.iter().zip(found) {
        ensure!(*expected == found, "the carts were {expected:?}, and are {found:?}");
    }
    ensure!(session.call("DBSIZE").await? == keys, "the number of keys has changed");
    Ok(format!("history in {history_seconds} s, {CARTS} keys restored in {restore_seconds} s"))
}

/// Runs a script with the loop `body` for the carts with these `numbers`, and returns the replies.
async fn for_each_cart(
    session: &mut Session,
    numbers: std::ops::Range<usize>,
    body: &str,
) -> Result<Vec<Value>> {
    let script = format!(
        "local replies = {{}}
        for n = ARGV[1], ARGV[1] + {CARTS_PER_SCRIPT} - 1 do local key = 'cart:' .. n {body} end
        return replies"
    );

    let mut replies = Vec::new();
    for first in numbers.step_by(CARTS_PER_SCRIPT) {
        let first = first.to_string();
        let reply = session.attempt(&[b"EVAL", script.as_bytes(), b"0", first.as_bytes()]).await?;
        ensure!(reply.error().is_none(), "{reply:?}");
        replies.push(reply);
    }
    Ok(replies)
}

/// Runs `kubectl flin`, and returns its output.
async fn plugin(kubernetes: &Kubernetes, cluster: &FlinCluster, words: &[&str]) -> Result<String> {
    let mut command = Command::new(env::current_exe()?.with_file_name("kubectl-flin"));
    if let Some(kubectl) = env::var_os("KUBECTL").map(PathBuf::from) {
        command.env("PATH", kubectl.parent().context("KUBECTL has no directory")?);
    }

    command.args(["--context", &kubernetes.context, "--namespace", &cluster.namespace.name]);
    command.args(words).arg(SCRATCH_SIZE).stdout(Stdio::piped()).kill_on_drop(true);
    let output = command.spawn().context("start kubectl-flin")?.wait_with_output().await?;
    let text = String::from_utf8(output.stdout)?;
    ensure!(output.status.success(), "kubectl flin {words:?} has failed:\n{text}");
    Ok(text)
}
