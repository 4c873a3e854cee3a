//! `flin-bench load peer` is the equivalent of `flin bench` for stores that do not speak RESP. It
//! has the same options and the same JSON output.

use std::sync::Arc;
use std::time::Duration;

use anyhow::{Context, Result, anyhow, ensure};
use clap::{Args, ValueEnum};
use flin_load::ValuePool;
use futures::future::try_join_all;
use rand::rngs::SmallRng;
use rand::{Rng as _, SeedableRng as _};
use tokio::time::{sleep, timeout};

use super::closed_loop::{Requester, Response};
use super::messaging::until_accepted;
use super::nats::Bucket;
use super::store::{Put, Store};
use super::{RETRY_PAUSE, bench};

/// The time limit for writing every key once.
const FILL_MAX: Duration = Duration::from_secs(600);
/// The maximum number of attempts to write a key before the fill is aborted.
const ATTEMPTS_MAX: u32 = 10;

/// The options of `load peer`.
#[derive(Debug, Clone, Args)]
pub struct Options {
    /// The store to measure.
    #[arg(long, value_enum)]
    store: Peer,
    /// The store's members, each as `host:port`. Connections are spread across them round-robin.
    #[arg(required = true)]
    members: Vec<String>,
    /// The number of connections, each with one request in flight.
    #[arg(long, default_value_t = 64)]
    connections: u32,
    /// The percentage of requests that are reads.
    #[arg(long, default_value_t = 0)]
    reads: u32,
    /// The number of keys.
    #[arg(long, default_value_t = 100_000)]
    keys: u32,
    /// The key prefix.
    #[arg(long, default_value = "bench/")]
    prefix: String,
    /// The size of each value in bytes.
    #[arg(long, default_value_t = 256)]
    value_size: usize,
    /// How long to measure, in seconds.
    #[arg(long, default_value_t = 10)]
    seconds: u64,
    /// Write every key once instead of measuring, and create the bucket if the store needs one.
    #[arg(long)]
    fill: bool,
}

/// A store to compare Flin with.
#[derive(Debug, Clone, Copy, PartialEq, Eq, ValueEnum)]
enum Peer {
    Etcd,
    /// A NATS key-value bucket.
    Nats,
}

/// A connection and its source of values.
struct Connection {
    store: Store,
    options: Arc<Options>,
    pool: ValuePool,
    rng: SmallRng,
}

/// Measures the store and prints the results as JSON, or fills the store.
///
/// # Errors
/// Fails if a member cannot be reached, or if a key cannot be written while filling the store.
pub(super) async fn run(options: Options) -> Result<()> {
    ensure!(
        options.connections > 0 && options.keys > 0,
        "at least one connection and one key are required"
    );
    if options.fill && options.store == Peer::Nats {
        let created = until_accepted(async || Bucket::create(&options.members[0]).await).await;
        created.map_err(|why| anyhow!("create the bucket: {why}"))?;
    }

    let options = Arc::new(options);
    let connections = connect(&options).await?;
    if options.fill {
        return timeout(FILL_MAX, fill(&options, connections))
            .await
            .context("write every key once")?;
    }
    println!("{}", serde_json::to_string(&bench(connections, options.seconds).await?)?);
    Ok(())
}

async fn connect(options: &Arc<Options>) -> Result<Vec<Connection>> {
    let pool = ValuePool::new(options.value_size);
    let mut connections = Vec::new();
    for member in options.members.iter().cycle().take(options.connections as usize) {
        let store = match options.store {
            Peer::Etcd => Store::open_etcd(&[format!("http://{member}")]).await,
            Peer::Nats => Bucket::open(member).await.map(Store::Nats),
        };
        connections.push(Connection {
            store: store.map_err(|why| anyhow!(why))?,
            options: Arc::clone(options),
            pool: pool.clone(),
            rng: SmallRng::from_os_rng(),
        });
    }
    Ok(connections)
}

/// Writes every key, retrying each write until it is acknowledged.
async fn fill(options: &Options, connections: Vec<Connection>) -> Result<()> {
    let write_share = async |(mut connection, first): (Connection, u32)| {
        for key in (first..options.keys).step_by(options.connections as usize) {
            connection.write_with_retries(key).await?;
        }
        anyhow::Ok(())
    };
    try_join_all(connections.into_iter().zip(0..).map(write_share)).await.map(drop)
}

impl Requester for Connection {
    type Error = String;

    async fn request(&mut self) -> Result<Response, String> {
        let key = self.rng.random_range(0..self.options.keys);
        if self.rng.random_range(0..100) < self.options.reads {
            let value = self.store.get(&self.options.name(key)).await?;
            return Ok(Response::Read { found: value.is_some() });
        }
        self.write(key).await.map(|()| Response::Written)
    }
}

impl Connection {
    async fn write(&mut self, key: u32) -> Result<(), String> {
        let value = self.pool.value(&mut self.rng);
        match self.store.put(&self.options.name(key), value).await {
            Put::Acknowledged => Ok(()),
            Put::NotDone(why) | Put::Maybe(why) => Err(why),
        }
    }

    /// Writes a key, retrying until the write is acknowledged.
    async fn write_with_retries(&mut self, key: u32) -> Result<()> {
        let mut last_error = String::new();
        for _ in 0..ATTEMPTS_MAX {
            match self.write(key).await {
                Ok(()) => return Ok(()),
                Err(why) => last_error = why,
            }
            sleep(RETRY_PAUSE).await;
        }
        Err(anyhow!("key {key} was not written in {ATTEMPTS_MAX} attempts: {last_error}"))
    }
}

impl Options {
    /// Returns the name of a key in the format that `flin bench` uses.
    fn name(&self, key: u32) -> String {
        format!("{}{key:012}", self.prefix)
    }
}
