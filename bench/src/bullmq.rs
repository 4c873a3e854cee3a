//! Runs a BullMQ worker and reports how many jobs it completes.

use std::path::PathBuf;
use std::process::Command;

use anyhow::{Context, Result};
use clap::Args;
use serde::Deserialize;

use crate::client::Credentials;
use crate::output;

/// The number of jobs that the worker runs concurrently.
pub const CONCURRENCY: u32 = 64;

/// The script that adds and completes jobs.
#[derive(Debug, Args)]
pub struct BullMq {
    /// The BullMQ benchmark script. Its packages must be in `NODE_PATH`.
    #[arg(long, default_value = "e2e/frameworks/node/bullmq-throughput.js")]
    bullmq: PathBuf,
}

/// The store that holds the jobs.
#[derive(Clone, Copy)]
pub enum Backend<'a> {
    /// Redis or Flin, with the credentials that it requires.
    Redis(Option<&'a Credentials>),
    /// PostgreSQL.
    Postgres,
}

/// The results that the script prints.
#[derive(Debug, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct Jobs {
    /// The number of completed jobs per second.
    pub per_second: f64,
    /// The number of completed jobs, including the warm-up.
    pub completed: u64,
}

impl BullMq {
    /// Runs the script against a loopback port.
    ///
    /// # Errors
    /// Fails if the script fails.
    pub fn run(
        &self,
        port: u16,
        backend: Backend<'_>,
        seconds: u64,
        unfinished: u32,
    ) -> Result<Jobs> {
        let mut node = Command::new("node");
        node.arg(&self.bullmq).arg("--json");
        node.args([port.into(), seconds, CONCURRENCY.into()].map(|number| number.to_string()));
        node.args(["bull", &unfinished.to_string()]);
        match backend {
            Backend::Redis(credentials) => {
                node.env_remove("BACKEND").env("CREDENTIALS", serde_json::to_string(&credentials)?)
            }
            Backend::Postgres => node.env("BACKEND", "postgres"),
        };
        serde_json::from_str(&output(&mut node)?).context("parse the BullMQ results")
    }
}
