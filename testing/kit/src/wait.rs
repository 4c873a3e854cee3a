//! Waits for a condition.

use std::time::{Duration, Instant};

/// The first pause between two attempts. It doubles with each attempt, up to [`PAUSE_MAX`].
const PAUSE_MIN: Duration = Duration::from_millis(1);
const PAUSE_MAX: Duration = Duration::from_millis(50);

/// Calls `attempt` until it returns a value. Returns `None` if `timeout` passes first, but always
/// makes at least one attempt.
pub fn poll<T>(timeout: Duration, mut attempt: impl FnMut() -> Option<T>) -> Option<T> {
    let began = Instant::now();
    let mut pause = PAUSE_MIN;
    loop {
        let value = attempt();
        if value.is_some() || began.elapsed() >= timeout {
            return value;
        }

        std::thread::sleep(pause);
        pause = (pause * 2).min(PAUSE_MAX);
    }
}
