//! `flin-e2e load work`: workers that each push a message, lease one, and acknowledge it, one step
//! after the other. The latency of a message is that of all three requests.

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

/// Options of `load work`.
#[derive(Debug, Clone, Args)]
pub(crate) struct Options {
    #[command(flatten)]
    common: MessagingOptions,
    /// How many queues the workers are dealt out over.
    #[arg(long, default_value_t = 1)]
    queues: u32,
}

/// A worker of one queue.
struct QueueWorker {
    broker: Broker,
    pool: ValuePool,
    rng: SmallRng,
}

/// Creates the queues unless they are there, measures, and prints the figures as JSON.
///
/// # Errors
/// When a queue cannot be created.
pub(super) async fn run(Options { common, queues }: Options) -> Result<()> {
    ensure!(common.connections > 0 && queues > 0, "there are workers and queues");
    let topology = Arc::<Topology>::default();
    let pool = ValuePool::new(common.value_size);
    let mut workers = Vec::new();
    for (number, member) in common.members(common.connections) {
        // The number of queues is part of the name: each load finds its own.
        let queue = format!("work-{queues}-{}", number % queues);
        let mut broker = Broker::new(member, &queue, &topology);
        if number < queues {
            let created = until_accepted(async || broker.create().await).await;
            created.map_err(|why| anyhow!("create {queue}: {why}"))?;
        }
        workers.push(QueueWorker { broker, pool: pool.clone(), rng: SmallRng::from_os_rng() });
    }
    println!("{}", serde_json::to_string(&bench(workers, common.seconds).await?)?);
    Ok(())
}

impl Requester for QueueWorker {
    type Error = String;

    /// There is always a message to take: no worker takes more than it has pushed.
    async fn request(&mut self) -> Result<Response, String> {
        self.broker.push(self.pool.value(&mut self.rng)).await?;
        self.broker.take_and_acknowledge().await.map(|found| Response::Read { found })
    }
}
