//! Runs test programs that use frameworks such as Celery and Sidekiq. The same checks must pass on
//! Redis and on Flin, including when Flin loses a node, has six nodes, or grows to six nodes.

mod catalog;
mod process;

use std::time::{Duration, Instant};

use anyhow::{Context, Result};
use flin_kit::Process;

use crate::libtest::{Failure, Tests};
use crate::progress::{Step, error_chain};
use crate::server::{Kind, Server, ServerOptions};
use crate::workspace::Workspace;

pub(crate) use catalog::Framework;

/// The timeout for all programs to start, and separately for them to finish. It is longer than the
/// programs' own timeouts, which report what they were waiting for.
const TIMEOUT: Duration = Duration::from_secs(240);

/// The server setup that the programs run against.
#[derive(Debug, Clone, Copy, PartialEq, Eq, clap::ValueEnum)]
pub(crate) enum Setup {
    /// A single Redis server
    Redis,
    /// Three Flin nodes
    Flin,
    /// Three Flin nodes, with the leader killed during the test
    Failover,
    /// Six Flin nodes
    Six,
    /// Three Flin nodes, scaled up to six during the test
    ScaleUp,
}

impl Setup {
    pub(crate) const ALL: [Self; 5] =
        [Self::Redis, Self::Flin, Self::Failover, Self::Six, Self::ScaleUp];

    pub(crate) fn kind(self) -> Kind {
        if self == Self::Redis { Kind::Redis } else { Kind::Flin }
    }

    fn name(self) -> &'static str {
        match self {
            Self::Redis | Self::Flin => self.kind().name(),
            Self::Failover => "failover",
            Self::Six => "six",
            Self::ScaleUp => "scale-up",
        }
    }
}

/// Installs the pinned versions of the frameworks, and compiles their test programs.
pub(crate) fn install(workspace: &Workspace, step: &Step, frameworks: &[&Framework]) -> Result<()> {
    for framework in frameworks {
        framework.programs(workspace)?.install(step)?;
    }
    Ok(())
}

/// Runs all programs concurrently against fresh servers. Each program counts as a test.
pub(crate) fn run(
    workspace: &Workspace,
    step: &Step,
    frameworks: &[&Framework],
    setup: Setup,
    options: &ServerOptions,
) -> Result<Tests> {
    let data = workspace.cache.join("frameworks/data").join(setup.name());
    std::fs::remove_dir_all(&data).ok();
    let mut server = Server::start(workspace, setup.kind(), options, &data)?;
    let node = options.node(workspace);
    match setup {
        Setup::Failover => server.use_followers(),
        Setup::Six => server.scale_up(&node)?,
        _ => {}
    }

    let stop_file = data.join("stop");
    let start = |framework: &&Framework| {
        // Run at low priority, because starving the nodes of CPU would cause spurious elections.
        let command = (framework.programs(workspace)?.command(framework.program))
            .low_priority()
            .dir(&data)
            .env("REDIS_PORT", server.port.to_string())
            .env("REDIS_OTHER_PORT", server.other_port.to_string())
            .env("STOP_FILE", &stop_file);
        command.background(&data.join(format!("{}.log", framework.name)))
    };
    let processes = wait_until_working(frameworks.iter().map(start).collect::<Result<_>>()?);

    // Change the cluster while all programs are working, and then tell them to stop.
    match setup {
        Setup::Failover => server.kill_leader()?,
        Setup::ScaleUp => server.scale_up(&node)?,
        _ => {}
    }
    std::fs::write(&stop_file, "").with_context(|| format!("write {}", stop_file.display()))?;

    let deadline = Instant::now() + TIMEOUT;
    let mut tests = Tests::default();
    for (framework, process) in frameworks.iter().zip(processes) {
        let outcome = process.and_then(|process| process::finish(process, deadline));
        tests += &report(step, format!("{} against {}", framework.name, setup.name()), outcome)?;
    }
    Ok(tests)
}

fn wait_until_working(processes: Vec<Process>) -> Vec<Result<Process>> {
    let deadline = Instant::now() + TIMEOUT;
    let wait = |mut process: Process| {
        process::wait_until_working(&mut process, deadline).map(|()| process)
    };
    processes.into_iter().map(wait).collect()
}

fn report(step: &Step, name: String, outcome: Result<String>) -> Result<Tests> {
    let tests = Tests { programs: 1, ..Tests::default() };
    match outcome {
        Ok(summary) => {
            step.append(&format!("ok      {name}: {summary}\n"))?;
            Ok(Tests { passed: 1, ..tests })
        }
        Err(error) => {
            println!("FAILED  {name}: {}", error_chain(&error));
            step.append(&format!("FAILED  {name}\n"))?;
            let failures = vec![Failure::new(name, error_chain(&error))];
            Ok(Tests { failed: 1, failures, ..tests })
        }
    }
}
