//! Signals, and the graceful shutdown of workers and consumers.

use std::os::unix::process::ExitStatusExt as _;

use anyhow::{Result, ensure};
use flin_kit::Signal;

use super::HANG;
use crate::workers::trial::{TIMEOUT, Trial, stop, until_slowly, wait_for_success};

/// The worker has a free slot, so a take is outstanding when the signal arrives.
pub(super) fn no_job_starts_after_sigterm(trial: &mut Trial) -> Result<()> {
    // The late job would become a dead letter if giving it back used an attempt.
    trial.configure(&["max-deliveries", "1"])?;
    trial.push_waiting("running", &[])?;

    let mut worker = trial.start("work", &["concurrency=2"])?;
    trial.wait_for("start running")?;
    worker.signal(Signal::TERM)?;
    trial.wait_for("stopping")?;

    trial.push("late", "sleep 0", &[])?;
    trial.open_gate()?;
    wait_for_success(&mut worker)?;

    trial.check_count(1, "done running")?;
    trial.check_count(0, "start late")?;
    let lengths = [trial.length("ready")?, trial.length("leased")?, trial.length("dead")?];
    ensure!(lengths == [1, 0, 0], "the ready, leased and dead messages number {lengths:?}");
    Ok(())
}

pub(super) fn second_signal_ends_a_hung_worker(trial: &mut Trial) -> Result<()> {
    trial.push("hung", HANG, &[])?;
    trial.push_waiting("observer", &[])?;

    let mut worker = trial.start("work", &["concurrency=2"])?;
    trial.wait_for_many(2, "start")?;
    worker.signal(Signal::TERM)?;
    trial.wait_for("stopping")?;
    worker.check_running()?;

    let status = worker.stop(TIMEOUT)?;
    ensure!(!status.success(), "the worker reported success although it abandoned its jobs");
    Ok(())
}

pub(super) fn hung_job_is_given_back_at_the_shutdown_timeout(trial: &mut Trial) -> Result<()> {
    trial.push("hung", HANG, &[])?;

    let mut worker = trial.start("work", &["shutdown_timeout_ms=500", "lease_ms=600000"])?;
    trial.wait_for("start hung")?;
    stop(&mut worker)?;
    trial.wait_for_length("ready", 1)
}

pub(super) fn signal_handling_can_be_turned_off(trial: &mut Trial) -> Result<()> {
    trial.push("job", "sleep 0", &[])?;

    let mut worker = trial.start("work", &["signals=off"])?;
    trial.wait_for("done job")?;

    let status = worker.stop(TIMEOUT)?;
    ensure!(status.signal() == Some(Signal::TERM.as_raw()), "the worker ended with {status}");
    Ok(())
}

pub(super) fn leaving_consumer_frees_its_idle_shards(trial: &mut Trial) -> Result<()> {
    trial.create_topic(4)?;
    trial.query(&["T.PUBLISH", &trial.shard(0), "slow", "number", "0", "wait", &trial.gate])?;

    let mut leaving = trial.start_as("leaving", "consume", &[])?;
    trial.wait_for("entry slow")?;
    leaving.signal(Signal::TERM)?;
    let mut staying = trial.start_as("staying", "consume", &[])?;

    // Keep publishing, because the leaving consumer may read an entry before it notices the signal.
    for shard in 1..4 {
        let key = format!("shard-{shard}");
        let entry = format!("entry {key}");
        until_slowly(&format!("the other consumer to read {key}"), || {
            trial.query(&["T.PUBLISH", &trial.shard(shard), &key, "number", "0"])?;
            let events = trial.events()?;
            Ok(events.iter().any(|event| event.process == "staying" && event.starts_with(&entry)))
        })?;
    }

    leaving.check_running()?;
    trial.open_gate()?;
    wait_for_success(&mut leaving)?;

    trial.query(&["T.PUBLISH", &trial.shard(0), "last", "number", "0"])?;
    trial.wait_for("entry last")?;
    stop(&mut staying)?;
    trial.check_count(1, "entry slow")
}
