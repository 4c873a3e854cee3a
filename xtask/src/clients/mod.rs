//! Runs one scenario with client libraries in five languages. It runs against Redis to validate the
//! scenario itself, and against Flin, which must return the same results. The [`cluster`] module
//! tests the libraries' cluster clients while nodes fail and join.

pub(crate) mod cluster;
mod library;
mod reply_matcher;
mod scenario;

use std::fmt::Write as _;
use std::path::Path;
use std::time::Duration;

use anyhow::{Context, Result, anyhow};

use crate::libtest::{Failure, Tests};
use crate::progress::Step;
use crate::server::{Kind, Server, ServerOptions};
use crate::workspace::Workspace;

pub(crate) use library::{LIBRARIES, Library};
use scenario::Scenario;

/// The timeout for one run, which normally takes a few seconds. A library that has no timeout of
/// its own could otherwise wait forever for a missing reply.
const RUN_TIMEOUT: Duration = Duration::from_secs(60);

/// The selection of libraries, scenario files and servers to test.
#[derive(Debug)]
pub(crate) struct Selection {
    pub(crate) libraries: Vec<&'static Library>,
    pub(crate) servers: Vec<Kind>,
    pub(crate) options: ServerOptions,
    /// The names of the scenario files to run. If empty, all files are run.
    pub(crate) chapters: Vec<String>,
}

impl Selection {
    pub(crate) fn all() -> Self {
        let servers = vec![Kind::Redis, Kind::Flin];
        Self {
            libraries: LIBRARIES.iter().collect(),
            servers,
            options: ServerOptions::default(),
            chapters: Vec::new(),
        }
    }
}

/// One run of the scenario, with a specific library, server, connection mode and protocol.
#[derive(Debug, Clone, Copy)]
struct ClientRun {
    library: &'static Library,
    program: &'static str,
    server: Kind,
    mode: &'static str,
    protocol: u8,
}

impl std::fmt::Display for ClientRun {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        write!(f, "{} {} RESP{}", self.library.name, self.mode, self.protocol)
    }
}

/// Installs the pinned versions of the libraries, and builds the test programs that use them.
pub(crate) fn install(workspace: &Workspace, step: &Step, selection: &Selection) -> Result<()> {
    let installed = selection.libraries.iter().map(|library| library.install(workspace, step));
    let installed = installed
        .collect::<Result<Vec<bool>>>()?
        .into_iter()
        .filter(|installed| *installed)
        .count();
    step.note(if installed == 0 { "cached".to_owned() } else { format!("{installed} installed") });
    Ok(())
}

/// Runs the scenario. Each run of a library counts as one test, which fails if any reply differs
/// from the expected reply.
pub(crate) fn run(workspace: &Workspace, step: &Step, selection: &Selection) -> Result<Tests> {
    let scenario =
        Scenario::read(&workspace.root.join("e2e/clients/scenario"), &selection.chapters)?;
    let data = workspace.cache.join("clients/data");
    std::fs::remove_dir_all(&data).ok();

    // Start the servers sequentially, so that each has bound its ports before the next looks for
    // free ports.
    let start =
        |kind: &Kind| Server::start(workspace, *kind, &selection.options, &data.join(kind.name()));
    let servers = selection.servers.iter().map(start).collect::<Result<Vec<_>>>()?;

    // Test the servers in parallel. The runs against each server are sequential, because they all
    // use the same keys.
    let results: Vec<Result<Tests>> = std::thread::scope(|scope| {
        let run_all = |(kind, server)| {
            let scenario = &scenario;
            let data = data.join(Kind::name(kind));
            scope
                .spawn(move || run_all(workspace, step, selection, scenario, (kind, server), &data))
        };
        let results: Vec<_> =
            selection.servers.iter().copied().zip(&servers).map(run_all).collect();
        let joined = |run_all: std::thread::ScopedJoinHandle<'_, _>| {
            run_all
                .join()
                .unwrap_or_else(|_panic| Err(anyhow!("a thread panicked; its message is above")))
        };
        results.into_iter().map(joined).collect()
    });

    let mut all = Tests { programs: 1, ..Tests::default() };
    for result in results {
        let result = result?;
        all.passed += result.passed;
        all.failed += result.failed;
        all.failures.extend(result.failures);
    }

    // Keep the servers' logs and data after a failure, for debugging.
    if all.failed == 0 {
        std::fs::remove_dir_all(&data).ok();
    }
    Ok(all)
}

fn run_all(
    workspace: &Workspace,
    step: &Step,
    selection: &Selection,
    scenario: &Scenario,
    (server, running): (Kind, &Server),
    data: &Path,
) -> Result<Tests> {
    let mut tests = Tests::default();
    for mode in ["plain", "cluster"] {
        for protocol in [2, 3] {
            for library in &selection.libraries {
                let Some(program) = library.scenario else { continue };
                let client_run = ClientRun { library, program, server, mode, protocol };
                running.flush_all()?;
                let (steps, mismatches) =
                    run_client(workspace, scenario, client_run, running, data)
                        .with_context(|| format!("{client_run} against {}", server.name()))?;
                let result = format_result(client_run, steps, &mismatches);
                step.append(&result)?;
                if mismatches.is_empty() {
                    tests.passed += 1;
                } else {
                    print!("{result}");
                    tests.failed += 1;
                    let name = format!("{client_run} against {}", server.name());
                    tests.failures.push(Failure::new(name, result));
                }
            }
        }
    }
    Ok(tests)
}

/// Runs the scenario with one library. Returns the number of steps and the mismatches, which
/// include the program's error if it failed.
fn run_client(
    workspace: &Workspace,
    scenario: &Scenario,
    client_run: ClientRun,
    server: &Server,
    data: &Path,
) -> Result<(usize, Vec<String>)> {
    let steps =
        scenario.steps_for(client_run.server.name(), client_run.mode, &client_run.to_string());
    let script = data.join("scenario.json");
    std::fs::write(&script, serde_json::to_vec(&steps)?)
        .with_context(|| format!("write {}", script.display()))?;

    // Send the output to a file, so that the earlier replies are preserved if the library hangs.
    let log = data.join(format!("{client_run}.log").replace(' ', "-"));
    let result = client_run
        .library
        .command(workspace, client_run.program)?
        .args([&server.address(client_run.mode), client_run.mode, &client_run.protocol.to_string()])
        .arg(&script)
        .timeout(RUN_TIMEOUT)
        .logged(&log);

    let output = std::fs::read(&log).with_context(|| format!("read {}", log.display()))?;
    let mut mismatches = reply_matcher::mismatches(&steps, &String::from_utf8_lossy(&output));
    if let Err(error) = result {
        mismatches.push(error.to_string());
    }
    Ok((steps.len(), mismatches))
}

fn format_result(client_run: ClientRun, steps: usize, mismatches: &[String]) -> String {
    let server = client_run.server.name();
    if mismatches.is_empty() {
        return format!("ok      {client_run} against {server}: {steps} steps\n");
    }
    let mut result =
        format!("FAILED  {client_run} against {server}: {} of {steps} steps\n", mismatches.len());
    for mismatch in mismatches {
        let _ = writeln!(result, "        {mismatch}");
    }
    result
}
