//! Installs Azurite, the emulator of Azure Blob Storage, from the locked npm packages in
//! `e2e/stores/node`.
//!
//! Take care when raising the version: 3.37 includes a telemetry client, and needs Node.js 22.

use anyhow::Result;

use crate::programs::{Language, Programs};
use crate::progress::Step;
use crate::shell::Run;
use crate::workspace::Workspace;

/// The environment variable that tells tests where Azurite is. If it is unset, those tests fail.
const VARIABLE: &str = "TEST_AZURITE";

/// Installs Azurite, or warns that its tests will fail.
pub(crate) fn ensure(workspace: &Workspace, step: &Step) -> Result<()> {
    if let Err(error) = packages(workspace)?.install(step) {
        step.warn(&error, "Tests that need Azurite will fail");
    }
    Ok(())
}

/// Tells `tests` where Azurite is, if it is installed.
pub(crate) fn with_server(workspace: &Workspace, tests: Run) -> Result<Run> {
    let program = packages(workspace)?.node_modules().join(".bin/azurite-blob");
    Ok(if program.exists() { tests.env(VARIABLE, program) } else { tests })
}

fn packages(workspace: &Workspace) -> Result<Programs<'_>> {
    Programs::new(workspace, "stores", Language::Node)
}
