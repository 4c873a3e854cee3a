//! Stops the node when a task or thread that it depends on panics (docs/internals/reliability.md).
//!
//! By default, a panic ends only its own task or thread, and the node would keep running without
//! it. That is the right outcome for work on behalf of one client, whose input must not be able to
//! stop a node. Everything that runs for the node's whole life is watched here instead.

use std::panic::{self, AssertUnwindSafe};
use std::sync::OnceLock;
use std::time::Duration;
use std::{process, thread};

use futures::FutureExt as _;
use tokio::sync::Notify;

/// The names of the engine's background threads.
const ENGINE_THREADS: [&str; 5] =
    ["flin-flush", "flin-compact", "flin-truncate", "log-segments", "log-page-cache"];

/// How long the node may take to stop after a panic. It can hang if it waits for the thread or task
/// that has died.
const STOP_TIMEOUT: Duration = Duration::from_secs(20);

/// The name of the first task or thread that panicked.
static FIRST: OnceLock<&'static str> = OnceLock::new();
static REPORTED: Notify = Notify::const_new();

/// Watches the engine's threads, and aborts the process if it does not stop in time after a panic.
///
/// # Errors
/// Fails if the operating system cannot create a thread.
pub(crate) fn install() -> std::io::Result<()> {
    let print = panic::take_hook();
    panic::set_hook(Box::new(move |info| {
        print(info);
        let current = thread::current();
        if let Some(name) = ENGINE_THREADS.into_iter().find(|name| current.name() == Some(name)) {
            report(name);
        }
    }));

    let abort_if_stuck = || {
        FIRST.wait();
        thread::sleep(STOP_TIMEOUT);
        process::abort();
    };
    thread::Builder::new().name("panic-watch".to_owned()).spawn(abort_if_stuck).map(drop)
}

/// Runs a task that the node cannot do without, and stops the node if the task panics.
pub(crate) async fn essential(task: impl Future<Output = ()>) {
    if AssertUnwindSafe(task).catch_unwind().await.is_err() {
        report("background");
    }
}

/// Stops the node because the thread called `name` has panicked.
pub(crate) fn report(name: &'static str) {
    FIRST.get_or_init(|| name);
    REPORTED.notify_one();
}

/// Waits for a panic that must stop the node, and returns the name of its thread.
pub(crate) async fn first() -> &'static str {
    loop {
        if let Some(name) = FIRST.get() {
            return name;
        }
        REPORTED.notified().await;
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn only_an_essential_task_that_panics_stops_the_node() {
        essential(async {}).await;
        assert_eq!(first().now_or_never(), None);

        essential(async { panic!("a bug") }).await;
        assert_eq!(first().now_or_never(), Some("background"));
    }
}
