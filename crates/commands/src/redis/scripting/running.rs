//! The slow scripts that run now, for `KILL` and `FUNCTION STATS`.

use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Mutex, Weak};
use std::time::{Duration, Instant};

use bytes::Bytes;
use flin_storage::mutex::lock;

use crate::Args;

/// A script that takes longer is slow: it leaves its batch, and can be killed.
pub(super) const SLOW_TIME: Duration = Duration::from_millis(100);

#[derive(Default)]
pub(super) struct Running(Mutex<Vec<Weak<Run>>>);

/// One run of a script or function. It is listed until it is dropped.
pub(super) struct Run {
    /// The client's request, with the name of the command.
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

    /// The slow `functions`, or else scripts, the oldest first.
    pub(super) fn slow(&self, functions: bool) -> Vec<Arc<Run>> {
        let wanted =
            |run: &Arc<Run>| run.is_function() == functions && run.began.elapsed() >= SLOW_TIME;
        lock(&self.0).iter().filter_map(Weak::upgrade).filter(wanted).collect()
    }

    /// Stops the slow `functions`, or else scripts, and returns whether there were any.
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
