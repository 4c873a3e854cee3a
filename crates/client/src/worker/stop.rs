//! The request to stop a worker.

use std::time::Duration;

use tokio::sync::watch;
use tokio::time::{Instant, sleep_until};

/// The time at which a worker was first asked to stop, if it was. Clones share their state.
#[derive(Clone, Debug, Default)]
pub(super) struct Stop(watch::Sender<Option<Instant>>);

impl Stop {
    pub(super) fn request(&self) {
        self.0.send_modify(|time| *time = time.or_else(|| Some(Instant::now())));
    }

    pub(super) fn is_requested(&self) -> bool {
        self.0.borrow().is_some()
    }

    /// Waits for the request, and returns its time.
    pub(super) async fn requested(&self) -> Instant {
        wait_for_value(&self.0).await
    }

    /// Waits until `grace` has passed since the request.
    pub(super) async fn overdue(&self, grace: Duration) {
        sleep_until(self.requested().await + grace).await;
    }
}

/// Waits until `cell` holds a value.
pub(super) async fn wait_for_value<T: Copy>(cell: &watch::Sender<Option<T>>) -> T {
    let mut receiver = cell.subscribe();
    let value = receiver.wait_for(Option::is_some).await.ok().and_then(|value| *value);
    value.expect("the channel stays open while its sender is borrowed")
}
