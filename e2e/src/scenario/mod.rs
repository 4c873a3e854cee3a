//! The end-to-end scenarios, which cover what users do with Flin in a real cluster and the failures
//! that happen there. Scenarios run one at a time.

mod backup;
mod bad_input;
mod bad_scale;
mod catalog;
mod chart_upgrade;
mod collections;
mod control_plane_away;
mod copied_cluster;
mod default_tls;
mod durability;
mod external_access;
mod install;
mod interrupted_install;
mod invalid_specs;
mod lease;
mod many_clusters;
mod no_room;
mod one_server;
mod openshift;
mod operations;
mod operator_steps;
mod overload;
mod quorum_lost;
mod recreate;
mod refusals;
mod replication_factor;
mod rollout;
mod scale;
mod scale_faults;
mod scale_jobs;
mod scale_large;
mod security;
mod tenants;
mod topology;
mod upgrade;
mod volume_lost;
mod worker_stopped;
mod workers;

use anyhow::{Result, bail};
use clap::Args;
use tokio::time::{Instant, timeout};

use self::catalog::{SCENARIOS, Scenario, Tier};
use crate::harness::{Kubernetes, await_all_removed};

/// The options of `run`.
#[derive(Debug, Args)]
pub(crate) struct Options {
    /// Run only this scenario, regardless of its tier. Can be given multiple times.
    #[arg(long)]
    scenario: Vec<String>,
    /// The tier of scenarios to run, which determines how long the run takes.
    #[arg(long, value_enum, default_value = "default")]
    tier: Tier,
    /// List the scenarios without running them.
    #[arg(long)]
    list: bool,
    /// Do not wait for the scenarios' namespaces to be deleted at the end.
    #[arg(long)]
    no_wait: bool,
}

impl Options {
    /// Returns whether to only list the scenarios, which does not require a cluster.
    pub(crate) fn is_list(&self) -> bool {
        self.list
    }
}

/// Prints the scenarios.
pub(crate) fn list() {
    for scenario in SCENARIOS {
        let tier = if scenario.tier == Tier::Long { " (tier long)" } else { "" };
        println!("{:<20} {}{tier}", scenario.name, scenario.about);
    }
}

/// Runs the selected scenarios (by default, all scenarios of the tier) one at a time, and prints
/// each result.
///
/// # Errors
/// Fails if any scenario failed, but only after all of them have run.
pub(crate) async fn run(kubernetes: &Kubernetes, options: &Options) -> Result<()> {
    let begin = Instant::now();
    let kubernetes = &Kubernetes { rest: options.tier.rest(), ..kubernetes.clone() };
    let chosen = chosen(&options.scenario, options.tier)?;

    let mut failed = Vec::new();
    for scenario in &chosen {
        let begin = Instant::now();
        let result = timeout(scenario.time_max, (scenario.run)(kubernetes)).await;
        let result = result.unwrap_or_else(|_| {
            Err(anyhow::anyhow!("it took longer than {} s", scenario.time_max.as_secs()))
        });
        let seconds = begin.elapsed().as_secs_f64();
        match result {
            Ok(summary) => println!("ok      {:<20} {seconds:6.1} s  {summary}", scenario.name),
            Err(error) => {
                println!("FAILED  {:<20} {seconds:6.1} s  {}", scenario.name, scenario.about);
                println!("{}", indented(&format!("{error:?}")));
                failed.push(scenario.name);
            }
        }
    }

    if !kubernetes.keep
        && !options.no_wait
        && let Err(error) = await_all_removed(kubernetes).await
    {
        println!("FAILED  clean up\n{}", indented(&format!("{error:?}")));
        failed.push("clean up");
    }

    let all = chosen.len();
    let seconds = begin.elapsed().as_secs();
    if failed.is_empty() {
        println!("{all} scenarios passed in {seconds} s");
        return Ok(());
    }
    bail!("{} of {all} scenarios failed in {seconds} s: {}", failed.len(), failed.join(", "))
}

fn chosen(names: &[String], tier: Tier) -> Result<Vec<&'static Scenario>> {
    if names.is_empty() {
        return Ok(SCENARIOS.iter().filter(|scenario| scenario.tier <= tier).collect());
    }
    let find = |name: &String| SCENARIOS.iter().find(|scenario| scenario.name == name);
    match names.iter().find(|name| find(name).is_none()) {
        Some(unknown) => bail!("there is no scenario {unknown}; see `flin-e2e run --list`"),
        None => Ok(names.iter().filter_map(find).collect()),
    }
}

fn indented(text: &str) -> String {
    text.lines().map(|line| format!("        {line}")).collect::<Vec<_>>().join("\n")
}
