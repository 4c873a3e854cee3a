//! Tracks the slow scripts that are currently running, for the `KILL` subcommands and
//! `FUNCTION STATS`.

use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Mutex, Weak};
use std::time::{Duration, Instant};

use bytes::Bytes;
use flin_storage::mutex::lock;

use crate::Args;

/// The running time after which a script counts as slow. A slow script leaves its shared commit and
/// can be killed.
pub(super) const SLOW_THRESHOLD: Duration = Duration::from_millis(100);

#[derive(Default)]
pub(super) struct Running(Mutex<Vec<Weak<Run>>>);

/// One run of a script or function. It stays in the list of running scripts until it is dropped.
pub(super) struct Run {
    /// The client's request, including the command name.
    pub(super) request: Vec<Bytes>,
    pub(super) began: Instant,
    killed: AtomicBool,
}

impl Running {
    pub(super) fn begin(&self, request: Args) -> Arc<Run> {
        let request = [&[request.name.into()], request.rest()].concat();
        let run = Arc::new(Run { request, began: Instant::now(), killed: AtomicBool::new(false) });
        let mut runs = lock(&self.0);
        runs.retain(|run| run.strong_count() > 0);
        runs.push(Arc::downgrade(&run));
        run
    }

    /// Returns the slow functions if `functions` is set, and the slow scripts otherwise. The oldest
    /// run comes first.
    pub(super) fn slow(&self, functions: bool) -> Vec<Arc<Run>> {
        let wanted = |run: &Arc<Run>| {
            run.is_function() == functions && run.began.elapsed() >= SLOW_THRESHOLD
        };
        lock(&self.0).iter().filter_map(Weak::upgrade).filter(wanted).collect()
    }

    /// Kills the slow functions if `functions` is set, and the slow scripts otherwise. Returns
    /// whether there were any.
    pub(super) fn kill(&self, functions: bool) -> bool {
        let runs = self.slow(functions);
        runs.iter().for_each(|run| run.killed.store(true, Ordering::Relaxed));
        !runs.is_empty()
    }
}

impl Run {
    pub(super) fn is_killed(&self) -> bool {
        self.killed.load(Ordering::Relaxed)
    }

    fn is_function(&self) -> bool {
        self.request[0].starts_with(b"fcall")
    }
}
