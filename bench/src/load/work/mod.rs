//! `flin-bench load work` runs workers that each push a message, lease a message and acknowledge
//! it, in sequence. The latency of a message covers all three requests.

mod broker;

use std::sync::Arc;

use anyhow::{Result, anyhow, ensure};
use clap::Args;
use flin_load::ValuePool;
use rand::SeedableRng as _;
use rand::rngs::SmallRng;

use self::broker::Broker;
use super::bench;
use super::closed_loop::{Requester, Response};
use super::messaging::{MessagingOptions, until_accepted};
use crate::client::Topology;

/// The options of `load work`.
#[derive(Debug, Clone, Args)]
pub struct Options {
    #[command(flatten)]
    common: MessagingOptions,
    /// The number of queues to spread the workers across.
    #[arg(long, default_value_t = 1)]
    queues: u32,
}

/// A worker that uses one queue.
struct QueueWorker {
    broker: Broker,
    pool: ValuePool,
    rng: SmallRng,
}

/// Creates any missing queues, measures them, and prints the results as JSON.
///
/// # Errors
/// Fails if a queue cannot be created.
pub(super) async fn run(Options { common, queues }: Options) -> Result<()> {
    ensure!(common.connections > 0 && queues > 0, "at least one worker and one queue are required");
    let topology = Arc::<Topology>::default();
    let pool = ValuePool::new(common.value_size);
    let mut workers = Vec::new();
    for (number, member) in common.members(common.connections) {
        // The name includes the number of queues, so that each configuration uses its own queues.
        let queue = format!("work-{queues}-{}", number % queues);
        if number < queues {
            let created = until_accepted(async || Broker::create(&member, &queue).await).await;
            created.map_err(|why| anyhow!("create {queue}: {why}"))?;
        }

        let opened = Broker::open(member, &queue, &topology).await;
        let broker = opened.map_err(|why| anyhow!("open {queue}: {why}"))?;
        workers.push(QueueWorker { broker, pool: pool.clone(), rng: SmallRng::from_os_rng() });
    }

    println!("{}", serde_json::to_string(&bench(workers, common.seconds).await?)?);
    Ok(())
}

impl Requester for QueueWorker {
    type Error = String;

    /// Pushes a message and then takes one. A message is always available, because no worker takes
    /// more than it has pushed.
    async fn request(&mut self) -> Result<Response, String> {
        self.broker.push(self.pool.value(&mut self.rng)).await?;
        self.broker.take_and_acknowledge().await.map(|found| Response::Read { found })
    }
}
