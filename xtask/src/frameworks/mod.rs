//! Runs programs that use frameworks such as Celery and Sidekiq. The same checks must pass on
//! Redis, on Flin, and on Flin when it loses a node, has six nodes, or grows to six.

mod catalog;
mod process;

use std::time::{Duration, Instant};

use anyhow::{Context, Result};

use crate::libtest::{Failure, Tests};
use crate::progress::{Step, error_chain};
use crate::server::{Kind, Server, ServerOptions};
use crate::workspace::Workspace;

pub(crate) use catalog::Framework;
use process::Process;

/// For the start of all programs, and again for their end. Longer than their own timeouts, which
/// say what is missing.
const TIMEOUT: Duration = Duration::from_secs(240);

/// What the programs run against.
#[derive(Debug, Clone, Copy, PartialEq, Eq, clap::ValueEnum)]
pub(crate) enum Setup {
    /// One Redis
    Redis,
    /// Three nodes of Flin
    Flin,
    /// Three nodes of Flin, of which the leader is killed during the work
    Failover,
    /// Six nodes of Flin
    Six,
    /// Three nodes of Flin, which become six during the work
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

/// Installs the frameworks in their pinned versions and compiles their programs.
pub(crate) fn install(workspace: &Workspace, step: &Step, frameworks: &[&Framework]) -> Result<()> {
    for framework in frameworks {
        framework.programs(workspace)?.install(step)?;
    }
    Ok(())
}

/// Runs all programs at the same time against new servers. Each counts as a test.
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
        // The programs must not starve the nodes, or those elect new leaders without a reason.
        let mut command = (framework.programs(workspace)?.command(framework.program))
            .low_priority()
            .dir(&data)
            .env("REDIS_PORT", server.port.to_string())
            .env("REDIS_OTHER_PORT", server.other_port.to_string())
            .env("STOP_FILE", &stop_file);
        if setup == Setup::Failover {
            command = command.env("FAILOVER", "1");
        }
        Process::start(command, data.join(format!("{}.log", framework.name)))
    };
    let processes = wait_until_working(frameworks.iter().map(start).collect::<Result<_>>()?);
    match setup {
        Setup::Failover => server.kill_leader()?,
        Setup::ScaleUp => server.scale_up(&node)?,
        _ => {}
    }
    std::fs::write(&stop_file, "").with_context(|| format!("write {}", stop_file.display()))?;

    let deadline = Instant::now() + TIMEOUT;
    let mut tests = Tests::default();
    for (framework, process) in frameworks.iter().zip(processes) {
        let outcome = process.and_then(|process| process.finish(deadline));
        tests += &report(step, format!("{} against {}", framework.name, setup.name()), outcome)?;
    }
    Ok(tests)
}

fn wait_until_working(processes: Vec<Process>) -> Vec<Result<Process>> {
    let deadline = Instant::now() + TIMEOUT;
    let wait = |mut process: Process| process.wait_until_working(deadline).map(|()| process);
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
