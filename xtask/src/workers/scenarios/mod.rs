//! Short scenarios that run against every conformance program. Each stands for a kind of fault that
//! any of the packages could have.
//!
//! The scenarios run concurrently on one cluster and on a busy host. They wait for conditions, and
//! never require anything to happen quickly.

mod connections;
mod jobs;
mod shutdown;
mod topics;

use std::path::Path;

use anyhow::{Result, anyhow};

use super::program::Program;
use super::trial::Trial;

/// The action of a job that outlasts any test.
const HANG: &str = "sleep 3600000";

#[derive(Clone, Copy)]
pub(super) struct Scenario {
    pub(super) name: &'static str,
    body: fn(&mut Trial) -> Result<()>,
}

/// Lists scenarios under the names of their functions.
macro_rules! scenarios {
    ($($module:ident::$function:ident,)*) => {
        [$(Scenario { name: stringify!($function), body: $module::$function }),*]
    };
}

/// Returns all scenarios, with the longest ones first.
pub(super) fn all() -> impl Iterator<Item = Scenario> {
    let scenarios = scenarios![
        jobs::jobs_that_block_their_thread_run_once,
        jobs::job_that_outlasts_its_lease_runs_once,
        connections::cut_off_worker_learns_that_its_lease_is_lost,
        jobs::hung_job_gives_up_its_slot_at_the_time_limit,
        jobs::handler_is_told_of_its_time_limit,
        jobs::handler_is_told_that_its_job_was_cancelled,
        jobs::jobs_survive_a_short_outage_with_the_default_settings,
        jobs::postponed_job_uses_no_attempt,
        jobs::permanent_failure_is_not_retried,
        jobs::jobs_are_managed_by_id_and_added_in_batches,
        connections::push_gives_up_at_a_silent_node,
        connections::push_with_a_lost_reply_is_added_once,
        connections::take_with_a_lost_reply_does_not_stall_its_group,
        connections::takes_wait_briefly_after_a_job,
        connections::concurrent_publications_are_added_once_and_spread,
        shutdown::no_job_starts_after_sigterm,
        shutdown::second_signal_ends_a_hung_worker,
        shutdown::hung_job_is_given_back_at_the_shutdown_timeout,
        shutdown::signal_handling_can_be_turned_off,
        shutdown::leaving_consumer_frees_its_idle_shards,
        topics::publishing_before_create_fails_and_leaves_the_name_free,
        topics::consumer_waits_for_its_topic,
        topics::consumer_sees_keys_and_deletions,
        topics::consumer_reads_128_shards,
    ];
    scenarios.into_iter()
}

impl Scenario {
    pub(super) fn run(self, program: &Program, port: u16, dir: &Path) -> Result<()> {
        let mut trial = Trial::new(program, self.name, port, dir)?;
        (self.body)(&mut trial).map_err(|error| anyhow!("{error:#}; {}", trial.describe_logs()))
    }
}
