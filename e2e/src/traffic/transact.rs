//! Runs scripts that increment counters in several partitions. A client's counters must always be
//! equal, and must count each of its acknowledged scripts exactly once.

use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use anyhow::{Result, bail, ensure};
use flin_bench::client::{Answer, Client};
use futures::future::try_join_all;
use tokio::signal::unix::{SignalKind, signal};
use tokio::time::sleep;

use super::TargetOptions;
use super::note::{self, Note};
use super::recorder::with_progress;

const CLIENTS: u32 = 4;
const PAUSE: Duration = Duration::from_millis(40);
const SCRIPT: &str = "return \
    {redis.call('INCR', KEYS[1]), redis.call('INCR', KEYS[2]), redis.call('INCR', KEYS[3])}";

/// Sends scripts until SIGTERM.
///
/// # Errors
/// Fails if a script is rejected, partially applied, lost or applied twice.
pub(super) async fn run(options: &TargetOptions) -> Result<()> {
    let mut terminated = signal(SignalKind::terminate())?;
    let done = AtomicU64::new(0);
    let count = |number| count(Client::new(options.target(), Arc::default()), number, &done);
    tokio::select! {
        _ = terminated.recv() => {}
        failed = with_progress(&done, try_join_all((0..CLIENTS).map(count))) => drop(failed?),
    }
    note::print(&Note::Transactions { acknowledged: done.load(Ordering::Relaxed) });
    Ok(())
}

async fn count(mut client: Client, number: u32, done: &AtomicU64) -> Result<()> {
    let [a, b, c] = ["orders", "stock", "invoices"].map(|name| format!("e2e-{name}-{number}"));
    let words = ["EVAL", SCRIPT, "3", &a, &b, &c].map(str::as_bytes);

    // A script with an unknown outcome may take effect at any later time, so only an upper bound on
    // the counters is known.
    let mut last = 0;
    let mut upper_bound = 0;
    loop {
        match client.attempt(a.as_bytes(), &words).await {
            Answer::Done(reply) => {
                let counts: [u64; 3] = redis::from_redis_value(reply)?;
                upper_bound += 1;
                ensure!(counts == [counts[0]; 3], "a transaction is torn: {counts:?}");
                ensure!(
                    last < counts[0] && counts[0] <= upper_bound,
                    "{a} is {} after being {last}, although at most {upper_bound} scripts ran",
                    counts[0]
                );
                last = counts[0];
                done.fetch_add(1, Ordering::Relaxed);
            }
            Answer::Unknown(_) => upper_bound += 1,
            Answer::NotDone(_) => {}
            Answer::Refused(why) => bail!("a script was rejected: {why}"),
        }
        sleep(PAUSE).await;
    }
}
