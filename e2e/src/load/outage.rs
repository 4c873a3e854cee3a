//! Measures how long writes are unavailable after a leader is killed. One writer per partition
//! writes as fast as it can and records the longest gap between two acknowledgements.

use std::sync::Arc;
use std::time::Duration;

use anyhow::{Context, Result, anyhow, ensure};
use clap::{Args, ValueEnum};
use flin_bench::client::{Topology, one_key_per_partition};
use flin_bench::load::closed_loop::{ClosedLoop, Requester, Response};
use flin_bench::load::store::{Addresses, Store, System};
use tokio::time::{Instant, sleep, sleep_until};

use super::dataset::{Worker, check};
use super::ledger::Ledger;
use super::plan::StoreOptions;
use super::report::Outage;
use crate::traffic::note::{self, Note};

/// The pause after a failed attempt, which determines the resolution of the measurement.
const PAUSE: Duration = Duration::from_millis(10);
/// How long writes run undisturbed before the load is reported as steady.
const UNDISTURBED: Duration = Duration::from_secs(2);
/// The threshold above which a wait counts as an interruption rather than a slow write.
const INTERRUPTION: Duration = Duration::from_millis(500);
/// How long a writer may keep waiting for an acknowledgement after the run has ended.
const RECOVERY_MAX: Duration = Duration::from_secs(30);
const VALUE_BYTES: usize = 256;

/// The options of `load outage`.
#[derive(Debug, Clone, Args)]
pub(crate) struct Options {
    #[command(flatten)]
    stores: StoreOptions,
    /// The store to measure.
    #[arg(long, value_enum, default_value = "flin")]
    store: Which,
    /// The number of partitions in the cluster. For etcd, the number of writers.
    #[arg(long, default_value_t = 64)]
    partitions: u16,
    /// How long to write, in seconds.
    #[arg(long, default_value_t = 20)]
    seconds: u64,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, ValueEnum)]
enum Which {
    Flin,
    Etcd,
}

/// Runs the writers. Prints one note when the fault may be injected, and another with the measured
/// waits.
///
/// # Errors
/// Fails if a writer has not recovered by the end.
pub(super) async fn run(options: Options) -> Result<()> {
    let addresses = options.stores.addresses();
    let end = Instant::now() + Duration::from_secs(options.seconds);
    let topology = Arc::new(Topology::default());
    let mut writers = Vec::new();
    for (index, key) in one_key_per_partition("outage:", options.partitions).into_iter().enumerate()
    {
        let worker = open(&addresses, options.store, index, &topology, key).await?;
        let give_up = end + RECOVERY_MAX;
        writers.push(Writer { worker, give_up, acknowledged: None, longest: Duration::ZERO });
    }

    let announce = async {
        let leader = match options.store {
            Which::Flin => None,
            Which::Etcd => Some(leader(&addresses.etcd).await?),
        };
        sleep(UNDISTURBED).await;
        note::print(&Note::Steady { leader });
        Ok(())
    };
    let write = ClosedLoop::default().run_until(writers, sleep_until(end));
    let ((_, writers), ()) = tokio::try_join!(write, announce)?;

    let mut waits: Vec<_> = writers.iter().map(|writer| writer.longest).collect();
    waits.sort_unstable();
    let longest = *waits.last().context("there are no writers")?;
    let checked = check(writers.into_iter().map(|writer| writer.worker).collect()).await?;
    note::print(&Note::Outage(Outage {
        store: checked.store,
        writers: u32::try_from(waits.len()).unwrap_or(u32::MAX),
        longest_ms: ms(longest),
        median_ms: ms(waits[waits.len() / 2]),
        interrupted: u32::try_from(waits.iter().filter(|wait| **wait > INTERRUPTION).count())?,
        acknowledged: checked.acknowledged,
        maybe: checked.maybe,
        lost: checked.lost,
    }));
    Ok(())
}

async fn open(
    addresses: &Addresses,
    which: Which,
    writer: usize,
    topology: &Arc<Topology>,
    key: String,
) -> Result<Worker> {
    let (system, opened) = match which {
        Which::Flin => {
            (System::FlinRouted, addresses.open(System::FlinRouted, writer, topology).await)
        }
        // Connect to all members so that the client can avoid one that is down. Each writer starts
        // with a different member.
        Which::Etcd => {
            let mut members = addresses.etcd.clone();
            let turns = writer % members.len().max(1);
            members.rotate_left(turns);
            (System::Etcd, Store::open_etcd(&members).await)
        }
    };
    let store = opened.map_err(|why| anyhow!(why))?;
    Ok(Worker::new(system, store, Ledger::of(std::iter::once(key)), VALUE_BYTES))
}

/// A client that writes one key continuously.
struct Writer {
    worker: Worker,
    give_up: Instant,
    /// When the last write was acknowledged.
    acknowledged: Option<Instant>,
    /// The longest time between two acknowledgements.
    longest: Duration,
}

impl Requester for Writer {
    type Error = anyhow::Error;

    async fn request(&mut self) -> Result<Response> {
        while let Err(why) = self.worker.try_write(0).await {
            let key = self.worker.ledger.key(0);
            ensure!(Instant::now() < self.give_up, "{key} cannot be written any more: {why}");
            sleep(PAUSE).await;
        }
        // The first write includes the time to connect, so it is not measured.
        if let Some(last) = self.acknowledged.replace(Instant::now()) {
            self.longest = self.longest.max(last.elapsed());
        }
        Ok(Response::Written)
    }
}

/// Returns the address of the etcd leader.
async fn leader(members: &[String]) -> Result<String> {
    for member in members {
        let mut client = etcd_client::Client::connect([member], None).await?;
        let status = client.status().await?;
        if status.header().is_some_and(|header| header.member_id() == status.leader()) {
            return Ok(member.clone());
        }
    }
    Err(anyhow!("none of {members:?} is the leader"))
}

fn ms(duration: Duration) -> u64 {
    u64::try_from(duration.as_millis()).unwrap_or(u64::MAX)
}
