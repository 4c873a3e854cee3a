//! Leases, retries, time limits and job IDs.

use std::time::Duration;

use anyhow::{Result, ensure};

use super::HANG;
use crate::workers::trial::{Trial, stop, wait_for_success};

/// How long a dependency stays down. Immediate retries would use up all attempts in this time.
const OUTAGE: Duration = Duration::from_secs(2);

/// Each job blocks for a fraction of the lease, but together they block for longer than the lease.
pub(super) fn jobs_that_block_their_thread_run_once(trial: &mut Trial) -> Result<()> {
    for number in 0..10 {
        trial.push(&number.to_string(), "block 1000", &[])?;
    }

    let mut worker = trial.start("work", &["concurrency=10", "lease_ms=8000"])?;
    trial.wait_for_many(10, "done")?;
    stop(&mut worker)?;

    trial.check_count(10, "start")?;
    check_empty(trial)
}

pub(super) fn job_that_outlasts_its_lease_runs_once(trial: &mut Trial) -> Result<()> {
    trial.push("long", "sleep 9000", &[])?;

    let mut worker = trial.start("work", &["concurrency=2", "lease_ms=6000"])?;
    trial.wait_for("done long")?;
    stop(&mut worker)?;

    trial.check_count(1, "start")?;
    check_empty(trial)
}

pub(super) fn jobs_survive_a_short_outage_with_the_default_settings(
    trial: &mut Trial,
) -> Result<()> {
    for label in ["a", "b", "c"] {
        trial.push(label, &format!("need {}", trial.gate), &[])?;
    }

    let mut worker = trial.start("work", &[])?;
    trial.wait_for("start c")?;
    std::thread::sleep(OUTAGE);
    trial.open_gate()?;

    trial.wait_for_many(3, "done")?;
    stop(&mut worker)?;
    check_empty(trial)
}

pub(super) fn postponed_job_uses_no_attempt(trial: &mut Trial) -> Result<()> {
    trial.configure(&["max-deliveries", "1"])?;
    trial.push("later", "postpone 3", &[])?;

    let mut worker = trial.start("work", &[])?;
    trial.wait_for("done later")?;
    stop(&mut worker)?;

    trial.check_count(4, "start")?;
    check_empty(trial)
}

pub(super) fn permanent_failure_is_not_retried(trial: &mut Trial) -> Result<()> {
    trial.push("mail", "reject no such address", &[])?;

    let mut worker = trial.start("work", &[])?;
    trial.wait_for_length("dead", 1)?;
    stop(&mut worker)?;

    let letter = trial.query(&["Q.FIND", &trial.queue, "mail"])?;
    ensure!(letter.contains("no such address"), "the dead letter lacks its reason: {letter}");
    trial.check_count(1, "start")
}

pub(super) fn handler_is_told_of_its_time_limit(trial: &mut Trial) -> Result<()> {
    trial.configure(&["max-deliveries", "1"])?;
    trial.push_waiting("slow", &["TIMEOUT", "4000"])?;

    let mut worker = trial.start("work", &[])?;
    trial.wait_for("lost")?;
    trial.wait_for_length("dead", 1)?;
    stop(&mut worker)?;
    trial.check_count(1, "lost timeout")
}

pub(super) fn hung_job_gives_up_its_slot_at_the_time_limit(trial: &mut Trial) -> Result<()> {
    trial.configure(&["max-deliveries", "1"])?;
    trial.push("hung", HANG, &["GROUP", "ada"])?;
    trial.push("next", "sleep 0", &["GROUP", "ada"])?;

    let mut worker = trial.start("work", &["timeout_ms=3000"])?;
    trial.wait_for("done next")?;
    trial.wait_for_length("dead", 1)?;
    stop(&mut worker)
}

pub(super) fn handler_is_told_that_its_job_was_cancelled(trial: &mut Trial) -> Result<()> {
    trial.push_waiting("unwanted", &[])?;

    let mut worker = trial.start("work", &["lease_ms=6000"])?;
    trial.wait_for("start unwanted")?;
    trial.query(&["Q.CANCEL", &trial.queue, "unwanted"])?;
    trial.wait_for("lost lease")?;
    trial.wait_for_length("leased", 0)?;
    stop(&mut worker)?;
    check_empty(trial)
}

pub(super) fn jobs_are_managed_by_id_and_added_in_batches(trial: &mut Trial) -> Result<()> {
    wait_for_success(&mut trial.start("manage", &[])?)?;

    trial.check_events(&[
        "add added",
        "add duplicate",
        "add replaced",
        "find delayed third",
        "cancel 1",
        "cancel 0",
        "find nothing",
        // Removing a job frees its ID.
        "remove 1",
        "add added",
        // The batch spans two requests, and the last 300 of its IDs repeat earlier ones.
        "many 1500 1200",
        "ready 1201",
    ])?;

    let taken = trial.query(&["Q.TAKE", &trial.queue])?;
    ensure!(taken.is_empty(), "the paused queue delivered {taken}");
    Ok(())
}

/// Fails unless every job has left the queue.
fn check_empty(trial: &Trial) -> Result<()> {
    for state in ["ready", "leased", "delayed", "dead"] {
        let length = trial.length(state)?;
        ensure!(length == 0, "the queue still has {length} {state} messages");
    }
    Ok(())
}
