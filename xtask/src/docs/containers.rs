//! Runs the manual's examples for Docker, a CI service, Testcontainers and Compose, with the node
//! image that `cargo xtask up` has built.

use std::collections::BTreeMap;
use std::fs;

use anyhow::{Context, Result};
use serde::Deserialize;

use super::commands::{PAGE_TIMEOUT, run_page, shell};
use crate::images::NODE;
use crate::programs::{Language, Programs};
use crate::progress::Step;
use crate::workspace::{Workspace, fill_once};
use crate::{cargo, conda};

/// The address that replaces `127.0.0.1`, where the kind cluster has the same ports.
const ADDRESS: &str = "127.0.0.77";
const NETWORK: &str = "flin-examples";
const COMPOSE_BUILD: &str = "build: {context: ../.., dockerfile: images/node/Dockerfile}";

/// A job of a GitHub Actions workflow.
#[derive(Deserialize)]
struct Job {
    services: BTreeMap<String, Service>,
    steps: Vec<JobStep>,
}

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
struct Service {
    image: String,
    env: BTreeMap<String, String>,
    ports: Vec<String>,
}

#[derive(Deserialize)]
struct JobStep {
    run: String,
}

pub(crate) fn check(workspace: &Workspace, step: &Step) -> Result<()> {
    cargo::build(workspace, step, &["flin"])?;
    let python = Programs::new(workspace, "containers", Language::Python)?;
    python.install(step)?;
    let compose = workspace.cache.join("docker-compose");
    fill_once(&compose, || conda::install(&compose, &["docker-compose"], step))?;

    let read = |path: &str| {
        let text = fs::read_to_string(workspace.root.join(path)).with_context(|| path.to_owned());
        text.map(|text| text.replace("127.0.0.1", ADDRESS))
    };
    let testing = read("docs/build/testing.md")?;
    let machines = read("docs/operate/machines.md")?;
    let (_, compose_section) =
        machines.split_once("\n## Compose\n").context("no Compose section")?;

    // Building the image would need a registry.
    let compose_file = read("examples/compose/compose.yaml")?
        .replace(COMPOSE_BUILD, &format!("image: {}", NODE.image(workspace)));
    let files = format!(
        "```yaml\n# compose.yaml\n{compose_file}```\n\
         ```sh\ncp \"$ROOT/examples/compose/cluster.json\" .\n```\n"
    );

    let flin = workspace.binary("flin");
    let customizations = workspace.root.join("e2e/containers/python");
    for page in [testing.clone(), job_as_page(&testing)?, files + compose_section] {
        let shell = shell(workspace, flin.parent().context("flin has no directory")?)?
            .timeout(PAGE_TIMEOUT)
            .env("NETWORK", NETWORK)
            .env("COMPOSE", compose.join("bin/docker-compose"))
            .env("PYTHONPATH", std::env::join_paths([&customizations, &python.python_packages()])?)
            .env("PYTHONDONTWRITEBYTECODE", "1")
            // Testcontainers would otherwise pull the image of a container that cleans up.
            .env("TESTCONTAINERS_RYUK_DISABLED", "true");
        let prelude = format!("```sh\n{}```\n", include_str!("containers.sh"));
        run_page(workspace, step, shell, &(prelude + &page))?;
    }
    Ok(())
}

/// Returns a page whose commands do what GitHub's runner does for the job on `page`.
fn job_as_page(page: &str) -> Result<String> {
    let (_, rest) = page.split_once("```yaml\n").context("the page has no job")?;
    let job: Job = serde_yaml::from_str(rest.split("```").next().unwrap_or_default())?;

    let mut commands = String::new();
    for Service { image, env, ports } in job.services.values() {
        commands += "docker run --detach";
        for (name, value) in env {
            commands += &format!(" --env {name}={value}");
        }
        for port in ports {
            commands += &format!(" --publish {port}");
        }
        commands += &format!(" {image}\n");
    }
    for JobStep { run } in job.steps {
        commands += &format!("{run}\n");
    }
    Ok(format!("```sh\n{commands}```\n```text\n(integer) 1\n```\n"))
}
