//! The `flin backup` commands. Each command runs on its own thread, while this module shows its
//! progress and stops it when a signal arrives.

mod job;
mod options;
mod report;
mod standby;

use std::panic::resume_unwind;
use std::time::Duration;

use flin_backup::{Counts, Error, Progress};
use serde_json::json;
use tokio::signal::unix::{SignalKind, signal};

use crate::connection::Target;
use crate::failure::Result;
use crate::output::{Format, Printable, print_item};
use crate::progress::ProgressLine;
use job::BackupJob;
pub(crate) use options::Options;
use report::Report;

const PROGRESS_INTERVAL: Duration = Duration::from_secs(1);
/// How long a command has to clean up its partial work after a signal.
const CLEANUP_TIMEOUT: Duration = Duration::from_secs(5);

/// Runs a command and prints its result.
///
/// # Errors
/// Returns the error that the command failed with.
pub(crate) fn run(target: Target, output: Format, options: Options) -> Result<()> {
    let runtime =
        tokio::runtime::Builder::new_multi_thread().worker_threads(2).enable_all().build()?;
    let result_file = options.result_file.clone();
    let repository = options.repository(runtime.handle());
    let result = repository.and_then(|repository| {
        runtime.block_on(supervise(BackupJob { options, repository, target, output }))
    });

    // Leak the runtime, because the command may still be waiting for a stalled store and would
    // panic if the runtime were dropped.
    std::mem::forget(runtime);

    if let Some(path) = result_file {
        let json = result
            .as_ref()
            .map_or_else(|failure| json!({ "error": failure.to_string() }), |report| json!(report));
        if let Err(error) = std::fs::write(&path, json.to_string()) {
            eprintln!("flin: cannot write {}: {error}", path.display());
        }
    }
    print_item(&result?, output)
}

async fn supervise(job: BackupJob) -> Result<Report> {
    let mut terminate = signal(SignalKind::terminate())?;
    let mut interrupt = signal(SignalKind::interrupt())?;
    let progress = job.repository.progress.clone();
    let output = job.output;
    let work = tokio::task::spawn_blocking(move || job.run());

    let interrupted = async {
        tokio::select! {
            _ = terminate.recv() => {}
            _ = interrupt.recv() => {}
            () = show(&progress, output) => {}
        }
        progress.cancel();
        tokio::time::sleep(CLEANUP_TIMEOUT).await;
    };

    tokio::select! {
        joined = work => joined.unwrap_or_else(|error| resume_unwind(error.into_panic())),
        () = interrupted => Err(Error::Cancelled.into()),
    }
}

/// Shows the progress whenever it changes. Never returns.
async fn show(progress: &Progress, output: Format) {
    let mut line = ProgressLine::new();
    let mut shown = Counts::default();
    loop {
        tokio::time::sleep(PROGRESS_INTERVAL).await;
        let counts = progress.counts();
        match output {
            _ if counts == shown => {}
            Format::Table => line.show(Report::Progress(counts).table().trim_end()),
            // Ignore write errors, because a closed output must not abort a restore.
            _ => drop(print_item(&Report::Progress(counts), output)),
        }
        shown = counts;
    }
}
