//! Runs the producers, workers and consumers of all languages concurrently, while killing the
//! leader and stopping some of the clients.
//!
//! Each language has a program `conformance ROLE LANGUAGE PROCESS COUNT`, which uses its own queue
//! and topic. The roles are:
//!
//! - `produce` pushes and publishes the numbers below `COUNT`. Each number's last digit serves as
//!   its FIFO group and its key.
//! - `work` runs four jobs concurrently, with 8-second leases. A job's `ms` header specifies how
//!   long it takes, and some jobs fail once. The worker prints `start PROCESS NUMBER` and
//!   `done PROCESS NUMBER`.
//! - `consume` prints `entry PROCESS NUMBER`.

use std::collections::BTreeMap;
use std::net::TcpListener;
use std::path::{Path, PathBuf};
use std::time::Duration;

use anyhow::{Context, Result, ensure};
use flin_kit::log::read;
use flin_kit::{Process, Signal, poll};

use super::packages::{Installed, Language};
use crate::server::{Server, query};
use crate::shell::{Run, run};

/// The number of messages that a producer sends.
const COUNT: usize = 200;
/// The number of the job that takes longer than a lease.
const SLOW_JOB: usize = 1_000;
const TIMEOUT: Duration = Duration::from_secs(90);

/// A three-node cluster, and the directory for the programs' output.
pub(super) struct Test<'a> {
    pub(super) server: &'a Server,
    pub(super) dir: &'a Path,
}

/// The running programs of one language, which all append to the same output file.
struct Programs {
    name: &'static str,
    output: PathBuf,
    processes: BTreeMap<&'static str, Process>,
}

impl Test<'_> {
    /// Checks that the manual's examples print the messages that they receive, and exit on SIGTERM.
    pub(super) fn examples(&self, package: &Installed) -> Result<()> {
        let name = package.language.name();
        query(self.server.port, &["T.CREATE", "orders", "2"])?;
        query(self.server.port, &["T.PUBLISH", "orders", "ada", "total", name])?;
        query(self.server.port, &["Q.PUSH", "mails", name])?;

        for (example, verb) in package.language.examples().iter().zip(["sending", "billing"]) {
            let output = self.dir.join(format!("{name}-{example}"));
            let mut process = self.start(package.command(example), &output, example)?;
            let printed =
                until(example, || Ok(read(&output).contains(&format!("{verb} {name}\n"))));
            stop(&mut process).and(printed)?;
        }
        Ok(())
    }

    /// Checks that a worker that cannot reach any node reports the error, and still exits on
    /// SIGTERM. Rust's example is skipped, because it connects first and therefore exits
    /// immediately.
    pub(super) fn without_a_node(&self, package: &Installed) -> Result<()> {
        if package.language == Language::Rust {
            return Ok(());
        }

        let closed = TcpListener::bind("127.0.0.1:0")?.local_addr()?;
        let errors = self.dir.join(format!("{}-alone.log", package.language.name()));
        let command = package.command("worker").env("FLIN_URL", format!("redis://{closed}"));
        let mut process = command.background(&errors)?;
        until("a warning", || Ok(process.log().to_lowercase().contains("refused")))?;
        stop(&mut process)
    }

    /// Runs the conformance test, and returns the result for each package.
    pub(super) fn run(&self, packages: &[Installed]) -> Result<Vec<Result<()>>> {
        let mut all =
            packages.iter().map(|package| self.begin(package)).collect::<Result<Vec<_>>>()?;
        for (programs, package) in all.iter_mut().zip(packages) {
            let command = package.command("conformance");
            let command = command.args(["produce", programs.name, "producer", &COUNT.to_string()]);
            programs
                .processes
                .insert("producer", self.start(command, &programs.output, "producer")?);
        }
        for programs in &all {
            programs.until("work", |lines| lines.contains("done ") && lines.contains("entry "))?;
        }

        self.server.kill_leader()?;
        for Programs { name, processes, .. } in &mut all {
            drop(processes.remove("killed"));
            for process in ["stopped", "leaving"] {
                processes[process].signal(Signal::TERM)?;
            }
            let queue = format!("{name}-jobs");
            let slow = SLOW_JOB.to_string();
            until("the slow job", || {
                let push =
                    ["Q.PUSH", &queue, "ID", "slow", "HEADER", "ms", "10000", "VALUES", &slow];
                Ok(query(self.server.port, &push)?.parse::<u64>().is_ok())
            })?;
        }
        Ok(all.into_iter().map(|programs| self.finish(programs)).collect())
    }

    fn begin(&self, package: &Installed) -> Result<Programs> {
        let name = package.language.name();
        let port = self.server.port;
        let settings =
            ["Q.CONFIG", &format!("{name}-jobs"), "shards", "3", "retry-delay-ms", "100"];
        ensure!(query(port, &settings)? == "OK", "the queue was not configured");
        query(port, &["T.CREATE", &format!("{name}-events"), "4"])?;

        let output = self.dir.join(name);
        let mut processes = BTreeMap::new();
        let workers = ["worker", "stopped", "killed"].map(|name| (name, "work"));
        for (process, role) in
            workers.into_iter().chain([("consumer", "consume"), ("leaving", "consume")])
        {
            let command = package.command("conformance").args([role, name, process, "0"]);
            processes.insert(process, self.start(command, &output, process)?);
        }
        Ok(Programs { name, output, processes })
    }

    fn finish(&self, mut programs: Programs) -> Result<()> {
        for name in ["producer", "stopped", "leaving"] {
            wait_for_success(
                &mut programs.processes.remove(name).context("the process was not started")?,
            )?;
        }
        let queue = format!("{}-jobs", programs.name);
        until("an empty queue", || {
            let counts = query(self.server.port, &["Q.LEN", &queue])?;
            Ok(counts.lines().filter(|line| *line == "0").count() == 4)
        })?;
        programs.until("all entries", |lines| lines.matches("entry ").count() >= COUNT)?;
        programs.processes.values_mut().try_for_each(stop)?;
        verify_output(&read(&programs.output))
    }

    fn start(&self, command: Run, output: &Path, name: &str) -> Result<Process> {
        let appending = run("sh").args(["-c", r#"exec "$@" >>"$0""#]).arg(output);
        let url = format!("redis://127.0.0.1:{}", self.server.other_port);
        let errors = output.with_extension(format!("{name}.log"));
        command.through(appending).env("FLIN_URL", url).background(&errors)
    }
}

impl Programs {
    fn until(&self, what: &str, holds: impl Fn(&str) -> bool) -> Result<()> {
        until(&format!("{what} in {}", self.output.display()), || Ok(holds(&read(&self.output))))
    }
}

fn stop(process: &mut Process) -> Result<()> {
    process.signal(Signal::TERM)?;
    wait_for_success(process)
}

/// Waits for the process to exit, and fails unless it exits successfully.
fn wait_for_success(process: &mut Process) -> Result<()> {
    let status = process.wait(TIMEOUT)?;
    ensure!(status.success(), process.failure(&format!("ended with {status}")));
    Ok(())
}

fn until(what: &str, mut holds: impl FnMut() -> Result<bool>) -> Result<()> {
    let outcome = poll(TIMEOUT, || holds().map(|holds| holds.then_some(())).transpose());
    outcome.with_context(|| format!("timed out waiting for {what}"))?
}

/// Verifies the programs' output. Every job must complete in order within its FIFO group, and may
/// only restart after it failed or its worker was killed. Every topic entry must be handled exactly
/// once, in order within its key.
fn verify_output(output: &str) -> Result<()> {
    let mut events = BTreeMap::<(&str, usize), Vec<&str>>::new();
    let mut last = BTreeMap::<(bool, usize), usize>::new();
    for line in output.lines() {
        let words: Vec<_> = line.split(' ').collect();
        let [event, process, number] = words[..] else {
            anyhow::bail!("unexpected output: {line}")
        };
        let number = number.parse().with_context(|| format!("unexpected output: {line}"))?;
        events.entry((event, number)).or_default().push(process);
        if number != SLOW_JOB {
            let before = last.insert((event == "entry", number % 10), number).unwrap_or(0);
            ensure!(before <= number, "`{line}` comes after {before}");
        }
    }

    for number in (0..COUNT).chain([SLOW_JOB]) {
        let of = |event| events.get(&(event, number)).cloned().unwrap_or_default();
        let of_living = |event| of(event).iter().filter(|process| **process != "killed").count();
        let started = of("start");
        let done = of("done");
        ensure!(!done.is_empty() && of_living("done") <= 1, "job {number} was done by {done:?}");
        let starts_max = if number % 50 == 7 { 2 } else { 1 };
        ensure!(of_living("start") <= starts_max, "job {number} was begun by {started:?}");
        let handled = of("entry");
        ensure!(
            handled.len() == usize::from(number != SLOW_JOB),
            "entry {number} went to {handled:?}"
        );
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;

    fn history() -> String {
        let lines = |n| format!("start worker {n}\ndone worker {n}\nentry consumer {n}\n");
        (0..COUNT).map(lines).collect::<String>() + "start worker 1000\ndone worker 1000\n"
    }

    #[test]
    fn job_may_run_again_only_after_its_worker_was_killed() {
        let again = |process| {
            history().replace("start worker 5\n", &format!("start {process} 5\nstart worker 5\n"))
        };
        verify_output(&again("killed")).unwrap();
        assert!(
            verify_output(&again("stopped"))
                .unwrap_err()
                .to_string()
                .contains("job 5 was begun by")
        );
    }

    #[test]
    fn lost_repeated_and_reordered_work_is_found() {
        let problem =
            |from, to| verify_output(&history().replace(from, to)).unwrap_err().to_string();
        assert_eq!(problem("done worker 5\n", ""), "job 5 was done by []");
        let twice = "entry leaving 5\nentry consumer 5\n";
        assert!(problem("entry consumer 5\n", twice).starts_with("entry 5 went to"));
        assert!(
            problem("done worker 5\n", "start stopped 15\ndone worker 5\n").ends_with("after 15")
        );
    }
}
