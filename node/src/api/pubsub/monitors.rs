//! Tracks this node's MONITOR clients, and whether any node in the cluster has such a client.
//!
//! Nodes report their requests only while a monitor keeps renewing its lease, so monitors on a
//! failed node cause no lasting overhead.

use std::collections::BTreeMap;
use std::sync::atomic::{AtomicBool, Ordering::Relaxed};
use std::sync::{Arc, Mutex};
use std::time::Duration;

use bytes::Bytes;
use flin_commands::{Command, CommandCategory};
use flin_storage::mutex::lock;
use tokio::time::Instant;

use super::inbox::{Inbox, Subject};

/// How often a monitor renews its lease on all nodes.
pub(crate) const RENEWAL_INTERVAL: Duration = Duration::from_secs(1);
/// How long a node keeps reporting its requests after a renewal.
const LEASE_DURATION: Duration = Duration::from_secs(5);

#[derive(Default)]
pub(crate) struct Monitors {
    /// Lets requests skip the lock while there are no monitors.
    has_lease: AtomicBool,
    state: Mutex<State>,
}

#[derive(Default)]
struct State {
    /// The monitors' inboxes, by connection id.
    inboxes: BTreeMap<u64, Arc<Inbox>>,
    renewed: Option<Instant>,
}

impl Monitors {
    pub(crate) fn insert(&self, id: u64, inbox: Arc<Inbox>) {
        lock(&self.state).inboxes.insert(id, inbox);
    }

    pub(crate) fn remove(&self, id: u64) {
        lock(&self.state).inboxes.remove(&id);
    }

    /// Returns whether any node has a monitor.
    pub(crate) fn is_active(&self) -> bool {
        self.has_lease.load(Relaxed) && {
            let state = lock(&self.state);
            let has_lease = state.renewed.is_some_and(|at| at.elapsed() < LEASE_DURATION);
            self.has_lease.store(has_lease, Relaxed);
            has_lease
        }
    }

    pub(super) fn renew(&self) {
        let mut state = lock(&self.state);
        state.renewed = Some(Instant::now());
        self.has_lease.store(true, Relaxed);
    }

    /// Delivers a CRLF-terminated line to this node's monitors.
    pub(super) fn deliver(&self, line: &Bytes) {
        let state = lock(&self.state);
        let subject = subject_of(line);
        let admitted = state.inboxes.values().filter(|inbox| inbox.admits(subject));
        admitted.for_each(|inbox| inbox.push_line(line));
    }
}

/// Returns the subject that a monitor line reveals. Pub/sub requests contain channels and messages,
/// and script arguments may contain them too. The command is the first quoted word of the line.
fn subject_of(line: &[u8]) -> Option<Subject<'static>> {
    let command = line.split(|byte| *byte == b'"').nth(1).and_then(Command::find);
    let has_channels = command.is_none_or(|command| {
        matches!(command.category, CommandCategory::PubSub | CommandCategory::Scripting)
    });
    has_channels.then_some(Subject::AnyChannel)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test(start_paused = true)]
    async fn requests_are_not_reported_once_no_monitor_renews_the_lease() {
        let monitors = Monitors::default();
        assert!(!monitors.is_active());
        monitors.renew();
        tokio::time::advance(LEASE_DURATION - RENEWAL_INTERVAL).await;
        assert!(monitors.is_active());
        tokio::time::advance(RENEWAL_INTERVAL).await;
        assert!(!monitors.is_active());
    }
}
