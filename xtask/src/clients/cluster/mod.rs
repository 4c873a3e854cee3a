//! Tests cluster clients while nodes fail and join. The same checks run against Redis Cluster,
//! which validates them, and against Flin.
//!
//! All libraries go through the phases together. Each phase changes the cluster, checks the clients
//! that were connected during the change, and replaces them with new clients, which it checks too.

mod checks;
mod limitations;
mod nodes;
mod program;

use std::fmt::Write as _;
use std::path::Path;

use anyhow::{Context, Result, ensure};

use super::Selection;
use crate::libtest::{Failure, Tests};
use crate::progress::Step;
use crate::server::Kind;
use crate::workspace::Workspace;

use checks::{Check, Checker, KEYS};
use limitations::Limitation;
use nodes::Nodes;
use program::{Program, Transient};

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Phase {
    /// The clients are seeded with the port where Flin acts as a single server.
    SingleServerSeeds,
    Healthy,
    DeadFollower,
    FollowerReturned,
    DeadLeader,
    /// The restarted leader takes its slots back, which breaks no connection by itself.
    LeaderReturned,
    ScaledUp,
}

/// A run of all phases against one kind of server.
struct Trial<'a> {
    step: &'a Step,
    server: Kind,
    nodes: Nodes,
    checkers: Vec<Checker>,
    tests: &'a mut Tests,
}

/// The outcome of one phase for one library.
#[derive(Default)]
struct Report {
    has_failed: bool,
    /// A line for each check that did not pass.
    details: String,
}

/// Runs the test, and adds one result to `tests` for each library, server and phase.
pub(crate) fn run(
    workspace: &Workspace,
    step: &Step,
    selection: &Selection,
    tests: &mut Tests,
) -> Result<()> {
    if selection.libraries.iter().all(|library| library.cluster.is_none()) {
        return Ok(());
    }
    let data = workspace.cache.join("clients/cluster-data");
    std::fs::remove_dir_all(&data).ok();

    for &server in &selection.servers {
        let data = data.join(server.name());
        std::fs::create_dir_all(&data).with_context(|| format!("make {}", data.display()))?;
        let nodes = Nodes::start(workspace, server, &selection.options, &data)?;
        let checkers = start_programs(workspace, selection, &data)?;
        let mut trial = Trial { step, server, nodes, checkers, tests };
        trial.run().with_context(|| format!("test cluster clients against {}", server.name()))?;
    }

    // Keep the logs of the servers and programs after a failure, for debugging.
    if tests.failed == 0 {
        std::fs::remove_dir_all(&data).ok();
    }
    Ok(())
}

fn start_programs(
    workspace: &Workspace,
    selection: &Selection,
    data: &Path,
) -> Result<Vec<Checker>> {
    let count = selection.libraries.iter().filter(|library| library.cluster.is_some()).count();
    let mut checkers = Vec::new();
    for library in &selection.libraries {
        let Some(name) = library.cluster else { continue };
        let log = data.join(format!("{}.log", library.name));
        let program = Program::start(library.command(workspace, name)?, &log)?;
        checkers.push(Checker::new(library.name, program, count * KEYS));
    }
    Ok(checkers)
}

impl Trial<'_> {
    fn run(&mut self) -> Result<()> {
        for checker in &mut self.checkers {
            checker.write_keys(&self.nodes.seeds()).context(checker.library)?;
        }
        if self.server == Kind::Flin {
            self.check(Phase::SingleServerSeeds)?;
        }
        self.check(Phase::Healthy)?;

        self.nodes.kill_follower()?;
        self.check(Phase::DeadFollower)?;
        self.nodes.restart()?;
        self.check(Phase::FollowerReturned)?;

        let leader = self.nodes.kill_leader()?;
        self.check(Phase::DeadLeader)?;
        self.nodes.restart()?;
        self.nodes.fail_back(leader)?;
        self.check(Phase::LeaderReturned)?;

        self.nodes.scale_up()?;
        self.check(Phase::ScaledUp)
    }

    /// Checks all libraries concurrently, and reports the results.
    fn check(&mut self, phase: Phase) -> Result<()> {
        let server = self.server;
        let seeds = match phase {
            Phase::SingleServerSeeds => &self.nodes.single_server_seeds(),
            _ => &self.nodes.seeds(),
        };
        let results: Vec<_> = std::thread::scope(|scope| {
            let mut threads = Vec::new();
            for checker in &mut self.checkers {
                threads.push(scope.spawn(move || check_library(checker, server, phase, seeds)));
            }
            threads.into_iter().map(|thread| thread.join().expect("a check panicked")).collect()
        });

        for (checker, mut report) in self.checkers.iter_mut().zip(results) {
            if phase == Phase::Healthy {
                report.add("use of replicas", check_use_of_replicas(checker, &self.nodes));
            }
            if report.has_failed && limitations::affects_new_clients(checker.library, server, phase)
            {
                report.has_failed = false;
                report.details.insert_str(0, "        known limitations:\n");
            }

            let name = format!("{} {phase:?} against {}", checker.library, server.name());
            let status = if report.has_failed { "FAILED" } else { "ok" };
            let result = format!("{status:8}{name}\n{}", report.details);
            self.step.append(&result)?;
            if report.has_failed {
                print!("{result}");
                self.tests.failed += 1;
                self.tests.failures.push(Failure::new(name, result));
            } else {
                self.tests.passed += 1;
            }
        }
        Ok(())
    }
}

impl Report {
    fn add(&mut self, check: &str, result: Result<()>) {
        if let Err(error) = result {
            self.has_failed = true;
            let _ = writeln!(self.details, "        {check}: {error:#}");
        }
    }

    fn add_limited(&mut self, check: &str, result: Result<()>, limitation: Limitation) {
        match result {
            Err(error) if error.is::<Transient>() || limitation == Limitation::WrongResult => {
                let _ = writeln!(self.details, "        known limitation: {check}: {error:#}");
            }
            result => self.add(check, result),
        }
    }
}

/// Runs the checks of one phase with one library.
fn check_library(checker: &mut Checker, server: Kind, phase: Phase, seeds: &str) -> Report {
    let mut report = Report::default();
    let mut checks = Check::ALL.to_vec();
    checks.retain(|check| checker.supports(*check));

    if phase != Phase::Healthy && checker.is_connected() {
        // Redis makes no promise about a scan during a resharding.
        if (server, phase) != (Kind::Redis, Phase::ScaledUp) {
            report.add("scan across the change", checker.finish_scan());
        }
        for &check in &checks {
            let name = format!("{check:?} with an old client");
            match limitations::find(checker.library, server, phase, check) {
                Some(limitation) => report.add_limited(&name, checker.run(check), limitation),
                None => report.add(&name, checker.run_until_recovered(check)),
            }
        }
    }

    if let Err(error) = checker.reconnect(seeds) {
        report.add("connect", Err(error));
        return report;
    }
    for &check in &checks {
        // Some libraries return before the server has confirmed a subscription.
        let result = if check.is_subscription() {
            checker.run_until_recovered(check)
        } else {
            checker.run(check)
        };
        report.add(&format!("{check:?} with a new client"), result);
    }
    report.add("start a scan", checker.start_scan());
    report
}

/// Checks that followers serve the replica reads, because a library may silently use the leader
/// instead. No other library may read at the same time.
fn check_use_of_replicas(checker: &mut Checker, nodes: &Nodes) -> Result<()> {
    let before = nodes.follower_reads()?;
    checker.run(Check::ReplicaRead)?;
    ensure!(nodes.follower_reads()? > before, "followers served no reads");
    Ok(())
}
