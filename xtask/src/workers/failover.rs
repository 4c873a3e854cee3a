//! Runs producers, workers and consumers through a series of faults, and checks their history.
//!
//! The test kills the leader and restarts it, freezes the next leader, and then kills one worker in
//! the middle of a job while it stops another worker and a consumer. Every program must make
//! progress before the next fault, and the producers keep going until all faults have occurred.

use std::collections::BTreeMap;
use std::path::Path;
use std::time::{Duration, SystemTime};

use anyhow::{Context, Result, anyhow, ensure};
use flin_kit::{Process, Signal};

use super::history::{self, KILLED, Summary};
use super::program::Program;
use super::trial::{TIMEOUT, Trial, stop, until, until_slowly, url, wait_for_success};
use crate::server::Server;

const SHARDS: usize = 4;

/// The pause between checks of a program's progress, each of which scans all of its events.
const PROGRESS_PAUSE: Duration = Duration::from_millis(250);

/// The size of a run.
pub(super) struct Size {
    /// The minimum number of jobs, and of entries, that each producer sends.
    count: usize,
    /// The producer's pause after each number.
    pause_ms: u64,
    lease_ms: u64,
}

/// A short run that tests all programs concurrently. Its leases are longer because of that load.
pub(super) const SHORT: Size = Size { count: 200, pause_ms: 40, lease_ms: 8_000 };
pub(super) const LONG: Size = Size { count: 10_000, pause_ms: 5, lease_ms: 5_000 };

/// The processes of one program.
struct Participant<'a> {
    trial: Trial<'a>,
    processes: BTreeMap<&'static str, Process>,
}

/// Runs all programs concurrently, and returns the result of each.
pub(super) fn run(
    server: &mut Server,
    programs: &[Program],
    size: &Size,
    dir: &Path,
) -> Result<Vec<Result<Summary>>> {
    let start = |program| Participant::start(program, server, size, dir);
    let mut participants = programs.iter().map(start).collect::<Result<Vec<_>>>()?;
    let step = size.count / 6;
    wait_for_progress(&mut participants, step).context("before any fault")?;

    let killed = server.leader()?;
    killed.kill();
    wait_for_progress(&mut participants, step).context("after the leader was killed")?;

    // The restarted node has to catch up, because it is needed for a majority during the freeze.
    server.restart(&killed)?;
    wait_for_progress(&mut participants, step).context("after the node was restarted")?;

    let frozen_at_ms = now_ms();
    let frozen = server.leader()?;
    frozen.signal("STOP")?;
    wait_for_progress(&mut participants, step).context("while the leader was frozen")?;
    frozen.signal("CONT")?;

    // A lease or a session can expire while a client waits for the frozen node.
    let repeatable_ms = frozen_at_ms - size.lease_ms..now_ms() + size.lease_ms;

    participants.iter_mut().try_for_each(Participant::disrupt)?;
    wait_for_progress(&mut participants, step).context("after a worker was killed")?;

    participants.iter().try_for_each(|participant| participant.trial.open_gate())?;
    let results = participants.into_iter().map(|mut participant| {
        let result = participant.finish().and_then(|produced| {
            history::verify(&participant.trial.events()?, produced, &repeatable_ms)
        });
        result.map_err(|error| anyhow!("{error:#}; {}", participant.trial.describe_logs()))
    });
    Ok(results.collect())
}

/// Waits until every program has completed `count` more jobs, and handled as many entries.
fn wait_for_progress(participants: &mut [Participant], count: usize) -> Result<()> {
    let before = participants.iter().map(Participant::progress).collect::<Result<Vec<_>>>()?;
    for (participant, before) in participants.iter_mut().zip(before) {
        participant.wait_until(|participant| {
            let [jobs, entries] = participant.progress()?;
            Ok(jobs >= before[0] + count && entries >= before[1] + count)
        })?;
    }
    Ok(())
}

impl<'a> Participant<'a> {
    fn start(program: &'a Program, server: &Server, size: &Size, dir: &Path) -> Result<Self> {
        let mut trial = Trial::new(program, "failover", server.port, dir)?;
        trial.url = server.node_ports().map(url).join(",");
        trial.configure(&["shards", "3"])?;
        trial.create_topic(SHARDS)?;

        let mut processes = BTreeMap::new();
        let options = ["concurrency=4", &format!("lease_ms={}", size.lease_ms)];
        for name in ["worker", "stopped", KILLED] {
            processes.insert(name, trial.start_as(name, "work", &options)?);
        }
        for name in ["consumer", "leaving"] {
            processes.insert(name, trial.start_as(name, "consume", &[])?);
        }

        let count = format!("count={}", size.count);
        let pause = format!("pause_ms={}", size.pause_ms);
        let until = format!("until={}", trial.gate);
        let options = [&count, &pause, &until, "call_timeout_ms=60000"];
        processes.insert("producer", trial.start("produce", &options)?);
        Ok(Self { trial, processes })
    }

    /// Returns the numbers of completed jobs and of handled entries.
    fn progress(&self) -> Result<[usize; 2]> {
        Ok([self.trial.count("done")?, self.trial.count("entry")?])
    }

    /// Waits until `is_reached` holds. The timeout restarts whenever there is progress, so it does
    /// not depend on the size of the run.
    fn wait_until(&mut self, is_reached: impl Fn(&Self) -> Result<bool>) -> Result<()> {
        while !is_reached(self)? {
            let before = self.progress()?;
            std::thread::sleep(PROGRESS_PAUSE);
            until_slowly(&format!("jobs and entries in {}", self.trial.dir.display()), || {
                self.check_processes()?;
                let [jobs, entries] = self.progress()?;
                Ok(jobs > before[0] && entries > before[1] || is_reached(self)?)
            })?;
        }
        Ok(())
    }

    fn check_processes(&mut self) -> Result<()> {
        for process in self.processes.values_mut() {
            if let Some(status) = process.try_wait()? {
                ensure!(status.success(), process.failure(&format!("ended with {status}")));
            }
        }
        Ok(())
    }

    /// Kills one worker while it is running a job, and stops another worker and a consumer.
    fn disrupt(&mut self) -> Result<()> {
        let victim = self.processes.remove(KILLED).context("the worker was not started")?;
        let is_busy = || -> Result<bool> {
            let events = self.trial.events()?;
            let last = events.iter().rfind(|event| event.process == KILLED);
            Ok(last.is_some_and(|event| event.starts_with("start")))
        };
        until("a job to interrupt", || {
            victim.signal(Signal::CONT)?;
            if !is_busy()? {
                return Ok(false);
            }
            victim.suspend(TIMEOUT)?;
            is_busy()
        })?;
        drop(victim);

        for name in ["stopped", "leaving"] {
            self.processes[name].signal(Signal::TERM)?;
        }
        Ok(())
    }

    /// Waits until all work is finished, and stops the processes. Returns the number of jobs that
    /// were produced.
    fn finish(&mut self) -> Result<usize> {
        self.wait_until(|participant| Ok(participant.trial.count("produced")? > 0))?;
        for name in ["producer", "stopped", "leaving"] {
            let mut process = self.processes.remove(name).context("the process was not started")?;
            wait_for_success(&mut process)?;
        }

        let produced = history::produced(&self.trial.events()?)?;
        let published: usize = self.trial.shard_lengths(SHARDS)?.iter().sum();
        ensure!(published == produced, "{produced} publications added {published} entries");

        until_slowly("all jobs and entries", || {
            Ok(history::is_complete(&self.trial.events()?, produced))
        })?;
        for state in ["ready", "delayed", "leased", "dead"] {
            self.trial.wait_for_length(state, 0)?;
        }
        self.processes.values_mut().try_for_each(stop)?;
        Ok(produced)
    }
}

fn now_ms() -> u64 {
    SystemTime::UNIX_EPOCH.elapsed().map_or(0, |elapsed| elapsed.as_millis() as u64)
}
