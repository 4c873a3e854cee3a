//! A standby of a different size follows a source through S3 while the source scales. The standby
//! takes over in a planned switch, and the old source becomes its standby. The new source is then
//! destroyed without warning, and the old source takes over again.

use std::cell::Cell;
use std::collections::BTreeMap;
use std::time::Duration;

use anyhow::{Context, Result, ensure};
use flin_bench::client::Reply as _;
use redis::from_redis_value;
use serde_json::{Value, json};
use tokio::time::{Instant, sleep};

use super::data::Session;
use super::settings::create_secret;
use crate::harness::{
    FlinCluster, Kubernetes, Resource, S3Server, condition, small_spec, small_spec_with,
    with_namespace,
};

const S3_SECRET: &str = "s3-keys";
const ACCOUNTS: usize = 16;
const PAUSE_MAX: Duration = Duration::from_secs(30);
const LOSS_MAX: Duration = Duration::from_secs(20);
const TIMEOUT: Duration = Duration::from_secs(180);
const TRANSFER_INTERVAL: Duration = Duration::from_millis(20);
/// How long the new source accepts writes before it is destroyed. This is longer than [`LOSS_MAX`].
const SERVICE_TIME: Duration = Duration::from_secs(25);

/// An idempotent script that transfers money and records the transfer in a queue and a topic.
const TRANSFER: &str = "if redis.call('SADD', 'done', ARGV[1]) == 1 then
    redis.call('DECRBY', KEYS[1], ARGV[1]) redis.call('INCRBY', KEYS[2], ARGV[1])
    redis.call('Q.PUSH', 'jobs', ARGV[1])
    redis.call('T.PUBLISH', 'events', KEYS[1], 'amount', ARGV[1])
end";

/// The time at which each transfer was acknowledged. A transfer's index is also its amount.
#[derive(Default)]
struct Bank(Vec<Instant>);

pub(in crate::scenario) async fn run(kubernetes: &Kubernetes) -> Result<String> {
    let s3 = S3Server::new(kubernetes).await?;
    let result = with_namespace(kubernetes, "e2e-standby", async |namespace| {
        create_secret(namespace, S3_SECRET, s3.replace_keys().await?).await?;
        let store = json!({"s3": s3.store(S3_SECRET), "path": "shop"});
        let spec = json!({"replicas": 2, "replicationFactor": 1, "standby": {"store": store}});
        let west = FlinCluster::create(namespace, "west", small_spec_with(spec)).await?;
        let east = FlinCluster::create_available(namespace, "east", small_spec()).await?;
        for name in ["east", "west"] {
            let spec =
                json!({"cluster": name, "schedule": "@yearly", "store": store, "logArchive": {}});
            Resource::new(kubernetes, &namespace.name, "FlinBackupSchedule", name)
                .create(spec)
                .await?;
        }

        let mut bank = Bank::default();
        let pause = switch(&mut bank, &east, &west).await?;
        let (lost, loss) = destroy_source_and_promote(&mut bank, &west, &east, &store).await?;
        Ok(format!(
            "{} transfers; the planned switchover lost none and paused them for {pause:.1?}; \
             losing the source lost the last {lost}, spanning {loss:.1?}",
            bank.0.len()
        ))
    })
    .await;
    let removed = s3.remove().await;
    result.and_then(|summary| removed.map(|()| summary))
}

/// Performs a planned switch, and returns how long no transfer was acknowledged.
async fn switch(bank: &mut Bank, source: &FlinCluster, standby: &FlinCluster) -> Result<Duration> {
    let mut session = Session::open(source).await?;
    session.call("T.CREATE events 1").await?;
    let steps = async {
        await_standby(standby, "Following").await?;
        source.scale(4).await?;
        let has_scaled = |object: &Value| object["status"]["ready"] == "4/4" && is_ready(object);
        source.await_status("it has four nodes", TIMEOUT, has_scaled).await?;

        standby.change(json!({"standby": {"promote": "Planned"}})).await?;
        source.change(json!({"demoted": true})).await?;
        source.await_reason("Ready", "True", "Demoted").await.map(drop)
    };
    bank.transfer_during(&mut session, steps).await?;

    let acknowledged = bank.0.len();
    let mut session = Session::open(standby).await?;
    let paused = *bank.0.last().context("no transfer was acknowledged")?;
    while !bank.transfer(&mut session).await? {
        ensure!(paused.elapsed() < PAUSE_MAX, "writes pause for more than {PAUSE_MAX:?}");
    }
    let pause = paused.elapsed();
    let found = audit(&mut session).await?;
    ensure!(found == acknowledged + 1, "the standby had {} of {acknowledged} transfers", found - 1);

    let standby = await_standby(standby, "Promoted").await?;
    ensure!(standby["reloadedBecause"].is_null(), "the standby reloaded from scratch: {standby}");

    source.change(json!({"demoted": false})).await?;
    source.await_reason("Stalled", "True", "Superseded").await?;
    Ok(pause)
}

/// Destroys the source and forces a promotion. Returns the number of lost transfers and the time
/// span over which they were acknowledged.
async fn destroy_source_and_promote(
    bank: &mut Bank,
    source: &FlinCluster,
    standby: &FlinCluster,
    store: &Value,
) -> Result<(usize, Duration)> {
    let steps = async {
        standby.change(json!({"standby": {"store": store}})).await?;
        await_standby(standby, "Following").await?;
        sleep(SERVICE_TIME).await;
        Ok(())
    };
    bank.transfer_during(&mut Session::open(source).await?, steps).await?;

    // Delete the archive's schedule first, so that the archive receives nothing from nodes that are
    // shutting down.
    let namespace = &source.namespace;
    namespace
        .delete(&format!("apis/flin.io/v1alpha1/{{ns}}/flinbackupschedules/{}", source.name))
        .await?;
    source.delete().await?;
    standby.change(json!({"standby": {"promote": "Forced"}})).await?;
    let status = await_standby(standby, "Promoted").await?;
    ensure!(status["leftBehind"].is_string(), "the status does not say what was lost: {status}");

    let lost = &bank.0[audit(&mut Session::open(standby).await?).await?..];
    let loss = lost.first().zip(lost.last()).map_or(Duration::ZERO, |(first, last)| *last - *first);
    ensure!(loss <= LOSS_MAX, "the last {loss:.1?} of transfers were lost");
    Ok((lost.len(), loss))
}

fn is_ready(cluster: &Value) -> bool {
    condition(cluster, "Ready")["status"] == "True"
}

/// Waits until the cluster is ready in this phase, and returns `status.standby`.
async fn await_standby(cluster: &FlinCluster, phase: &str) -> Result<Value> {
    let holds = |object: &Value| object["status"]["standby"]["phase"] == phase && is_ready(object);
    let object = cluster.await_status(&format!("the standby is {phase}"), TIMEOUT, holds).await?;
    Ok(object["status"]["standby"].clone())
}

/// Returns the source and destination accounts of a transfer.
fn accounts(number: usize) -> [usize; 2] {
    [number % ACCOUNTS, (number * 7 + 3) % ACCOUNTS]
}

impl Bank {
    /// Attempts the next transfer and returns whether it was acknowledged.
    async fn transfer(&mut self, session: &mut Session) -> Result<bool> {
        sleep(TRANSFER_INTERVAL).await;
        let number = self.0.len();
        let [from, to] = accounts(self.0.len()).map(|account| format!("account{account}"));
        let number = number.to_string();
        let words = ["EVAL", TRANSFER, "2", &from, &to, &number].map(str::as_bytes);
        let Some(error) = session.attempt(&words).await?.error() else {
            self.0.push(Instant::now());
            return Ok(true);
        };
        let codes = ["TRYAGAIN", "CLUSTERDOWN", "UNKNOWNOUTCOME"];
        ensure!(codes.iter().any(|code| error.starts_with(code)), "transfer {number}: {error}");
        Ok(false)
    }

    async fn transfer_during(
        &mut self,
        session: &mut Session,
        steps: impl Future<Output = Result<()>>,
    ) -> Result<()> {
        let is_over = Cell::new(false);
        let load = async {
            while !is_over.get() {
                self.transfer(session).await?;
            }
            Ok(())
        };
        futures::try_join!(load, async { steps.await.map(|()| is_over.set(true)) }).map(drop)
    }
}

/// Checks that the accounts, queue and topic reflect exactly the first N transfers, and returns N.
async fn audit(session: &mut Session) -> Result<usize> {
    let count: usize = from_redis_value(session.call("SCARD done").await?)?;
    let mut expected = [0; ACCOUNTS];
    for number in 0..count {
        let [from, to] = accounts(number);
        expected[from] -= number as i64;
        expected[to] += number as i64;
    }
    for (account, expected) in expected.into_iter().enumerate() {
        let found: i64 =
            from_redis_value(session.call(&format!("INCRBY account{account} 0")).await?)?;
        ensure!(found == expected, "account {account} has {found}, not {expected}");
    }

    let jobs: BTreeMap<String, usize> = from_redis_value(session.call("Q.LEN jobs").await?)?;
    let events: usize = from_redis_value(session.call("XLEN events[0]").await?)?;
    let is_complete = jobs.get("ready") == Some(&count) && events == count;
    ensure!(is_complete, "{count} transfers produced {events} events and the jobs {jobs:?}");
    Ok(count)
}
