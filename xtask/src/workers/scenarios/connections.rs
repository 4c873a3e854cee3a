//! Lost replies, silent nodes, and the requests that a worker sends.

use std::time::Duration;

use anyhow::{Result, ensure};

use crate::workers::proxy::{Fault, Proxy};
use crate::workers::trial::{Trial, stop, until, url, wait_for_success};

/// Far longer than the call timeout in the scenario, but shorter than the packages' default.
const GIVE_UP_WITHIN: Duration = Duration::from_secs(28);

/// More than the 1,000 producers that a shard remembers, even when divided among the shards.
const PUBLICATIONS: usize = 3_000;

pub(super) fn cut_off_worker_learns_that_its_lease_is_lost(trial: &mut Trial) -> Result<()> {
    trial.configure(&["visibility-ms", "4000"])?;
    trial.push_waiting("job", &[])?;
    let proxy = interpose(trial, None)?;

    let mut worker = trial.start("work", &[])?;
    trial.wait_for("start job")?;
    proxy.set_silent(true);
    trial.wait_for("lost lease")?;

    proxy.set_silent(false);
    trial.open_gate()?;
    trial.wait_for("done job")?;
    stop(&mut worker)
}

/// The lease is longer than the test waits, so the worker has to recover the lost message.
pub(super) fn take_with_a_lost_reply_does_not_stall_its_group(trial: &mut Trial) -> Result<()> {
    trial.push("first", "sleep 0", &["GROUP", "ada"])?;
    trial.push("second", "sleep 0", &["GROUP", "ada"])?;
    let proxy = interpose(trial, Some(Fault::LoseReplyWith("sleep 0")))?;

    let mut worker = trial.start("work", &["lease_ms=600000"])?;
    trial.wait_for("done second")?;
    stop(&mut worker)?;

    proxy.check_triggered()?;
    trial.check_count(1, "done first")
}

/// Long waits would slow down a sharded queue that has `max-leased`.
pub(super) fn takes_wait_briefly_after_a_job(trial: &mut Trial) -> Result<()> {
    let expected = ["1000", "20", "40", "80", "160", "320", "640", "1000"];
    trial.push("job", "sleep 0", &[])?;
    let proxy = interpose(trial, None)?;

    let mut worker = trial.start("work", &[])?;
    let mut waits = Vec::new();
    until("the waits to shrink and grow again", || {
        // A take that is retried repeats its wait.
        waits = proxy.values_of("WAIT");
        waits.dedup();
        Ok(waits.len() >= expected.len())
    })?;
    stop(&mut worker)?;

    ensure!(waits == expected, "the takes waited for {waits:?} ms instead of {expected:?}");
    Ok(())
}

pub(super) fn push_with_a_lost_reply_is_added_once(trial: &mut Trial) -> Result<()> {
    trial.create_topic(1)?;
    let proxy = interpose(trial, Some(Fault::LoseReplyTo("sleep 20")))?;

    wait_for_success(&mut trial.start_producer(3, &[])?)?;
    proxy.check_triggered()?;

    let ready = trial.length("ready")?;
    ensure!(ready == 3, "3 pushes added {ready} messages");
    Ok(())
}

pub(super) fn concurrent_publications_are_added_once_and_spread(trial: &mut Trial) -> Result<()> {
    trial.create_topic(2)?;
    let proxy = interpose(trial, Some(Fault::LoseReplyTo("PUBLISH")))?;

    let options = [&format!("count={PUBLICATIONS}"), "call_timeout_ms=80000"];
    wait_for_success(&mut trial.start("publish", &options)?)?;
    proxy.check_triggered()?;

    let lengths = trial.shard_lengths(2)?;
    let added: usize = lengths.iter().sum();
    ensure!(added == PUBLICATIONS, "{PUBLICATIONS} publications added {added} entries");
    ensure!(lengths.iter().all(|length| *length > added / 4), "the shards hold {lengths:?}");
    Ok(())
}

pub(super) fn push_gives_up_at_a_silent_node(trial: &mut Trial) -> Result<()> {
    trial.create_topic(1)?;
    let proxy = interpose(trial, Some(Fault::GoSilentAt("sleep 20")))?;

    let mut producer = trial.start_producer(1, &["call_timeout_ms=4000"])?;
    let status = producer.wait(GIVE_UP_WITHIN)?;
    ensure!(!status.success(), "the push succeeded without a reply");
    proxy.check_triggered()
}

/// Starts a proxy, and makes the trial's processes connect through it.
fn interpose(trial: &mut Trial, fault: Option<Fault>) -> Result<Proxy> {
    let proxy = Proxy::start(trial.port, fault)?;
    trial.url = url(proxy.port);
    Ok(proxy)
}
