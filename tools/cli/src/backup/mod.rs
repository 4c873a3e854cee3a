//! The `flin backup` commands. Each command runs on its own thread, while this module shows its
//! progress and stops it when a signal arrives or its time is up.

mod history;
mod job;
mod keys;
mod options;
mod promote;
mod report;
mod standby;

use std::panic::resume_unwind;
use std::time::{Duration, Instant};

use flin_backup::{Counts, Error, Progress};
use serde_json::json;
use tokio::signal::unix::{SignalKind, signal};
use tokio::sync::watch;
use tokio::task::JoinError;

use crate::connection::Target;
use crate::failure::{Failure, Result};
use crate::output::{Format, Printable, print_item};
use crate::progress::ProgressLine;
use job::BackupJob;
pub(crate) use options::Options;
use options::Task;
use report::{Report, Standby};

const PROGRESS_INTERVAL: Duration = Duration::from_secs(1);
/// The interval at which a waiting promotion repeats its state.
const WAITING_INTERVAL: Duration = Duration::from_secs(10);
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
        let standby = watch::Sender::default();
        runtime.block_on(supervise(BackupJob { options, repository, target, output, standby }))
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

    let report = result?;
    print_item(&report, output)?;
    match report {
        Report::RestoredKeys(keys) if keys.omitted > 0 => Err(Failure::Omitted),
        _ => Ok(()),
    }
}

async fn supervise(job: BackupJob) -> Result<Report> {
    let mut terminate = signal(SignalKind::terminate())?;
    let mut interrupt = signal(SignalKind::interrupt())?;
    let progress = job.repository.progress.clone();
    let output = job.output;
    let standby = job.standby.subscribe();
    let time_limit = match &job.options.task {
        Task::Promote(promotion) => Duration::from_millis(promotion.timeout_ms),
        _ => Duration::MAX,
    };
    // A history is printed while it is read, and a progress line would garble it.
    let shows_progress = !matches!(job.options.task, Task::History(_));
    let mut work = tokio::task::spawn_blocking(move || job.run());
    let finish = |joined: Result<_, JoinError>| {
        joined.unwrap_or_else(|error| resume_unwind(error.into_panic()))
    };

    let has_timed_out = tokio::select! {
        joined = &mut work => return finish(joined),
        _ = terminate.recv() => false,
        _ = interrupt.recv() => false,
        () = show(&progress, &standby, output), if shows_progress => false,
        () = tokio::time::sleep(time_limit) => true,
    };

    progress.cancel();
    let joined = tokio::time::timeout(CLEANUP_TIMEOUT, work).await;
    match joined.map_or_else(|_| Err(Error::Cancelled.into()), finish) {
        Err(Failure::Backup(Error::Cancelled)) if has_timed_out => {
            let state = standby.borrow().clone().unwrap_or_default();
            let mut waiting = state.waiting.unwrap_or("the standby to respond").to_owned();
            waiting.extend(state.problem.iter().map(|problem| format!(": {problem}")));
            Err(Failure::PromotionTimeout { waiting })
        }
        result => result,
    }
}

/// Shows the progress whenever it changes, and periodically shows what a promotion is waiting for.
/// Never returns.
async fn show(progress: &Progress, standby: &watch::Receiver<Option<Standby>>, output: Format) {
    let started = Instant::now();
    let mut line = ProgressLine::new();
    let mut shown = Counts::default();
    let mut shown_at = started;

    // Write errors are ignored, because a closed output must not abort a restore.
    loop {
        tokio::time::sleep(PROGRESS_INTERVAL).await;
        let counts = progress.counts();
        let waiting = standby.borrow().clone().filter(|state| state.waiting.is_some());

        if counts != shown {
            match output {
                Format::Table => line.show(Report::Progress(counts).table().trim_end()),
                _ => drop(print_item(&Report::Progress(counts), output)),
            }
        } else if let Some(state) = waiting.filter(|_| shown_at.elapsed() >= WAITING_INTERVAL) {
            let waited_seconds = Some(started.elapsed().as_secs());
            drop(print_item(&Report::Standby(Standby { waited_seconds, ..state }), output));
        } else {
            continue;
        }
        shown = counts;
        shown_at = Instant::now();
    }
}
