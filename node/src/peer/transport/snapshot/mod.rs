//! Transfers snapshots. A snapshot contains one Raft group's state, for a follower that needs
//! entries that the log has already dropped.
//!
//! [`flin_groups::snapshot`] defines the frames and how they are numbered, acknowledged and
//! resumed. This module adds the connections, disk access and timeouts:
//!
//! - [`send`] reads the state and reports the transfer's outcome to Raft. Raft sends the follower
//!   nothing else until it receives that report, so a report is always made unless the worker has
//!   cancelled the transfer.
//! - [`slots`] limits the number of concurrent transfers, both in total and per node.
//! - [`delivery`] transfers one snapshot over as many connections as necessary. Its limits prevent
//!   a slow or dead receiver from holding on to a slot and an engine view.
//! - [`receive`] stages snapshots, and keeps the received data for a while after a connection
//!   breaks.
//! - [`space`] keeps staged data out of the disk reserve.

mod delivery;
mod receive;
mod send;
mod slots;
mod space;
#[cfg(test)]
mod tests;

use std::io;
use std::time::Duration;

use flin_engine::priority::{Priority, with_priority};

pub(crate) use receive::{ResponseStream, SnapshotReceiver};
pub(crate) use send::SnapshotSender;

/// The memory and time limits for snapshots. A transfer takes at most the sum of `stall_time`, the
/// time to send all bytes at the minimum rate, and `decision_time`.
#[derive(Clone, Debug)]
pub(crate) struct Limits {
    /// The maximum number of snapshots that a node sends concurrently. Further snapshots wait.
    pub(crate) sending_max: usize,
    /// The maximum number of concurrent snapshots to the same node, so that a slow node cannot
    /// occupy all slots.
    pub(crate) sending_per_node_max: usize,
    /// The memory limit for one transfer's unacknowledged frames. It may be exceeded by one frame.
    pub(crate) kept_bytes_max: usize,
    /// The transfer fails if the receiver accepts nothing for this long, in addition to the time
    /// allowed for the frames in flight.
    pub(crate) stall_time: Duration,
    /// The minimum rate. A slower transfer gradually uses up its `stall_time`.
    pub(crate) least_bytes_per_second: u64,
    /// How long a receiver may take to make a complete snapshot durable and decide whether to
    /// accept it.
    pub(crate) decision_time: Duration,
    /// How long a transfer may continue without progress after its connection breaks.
    pub(crate) reconnect_time: Duration,
    /// The delay before the first reconnection attempt. It doubles with each further attempt.
    pub(crate) reconnect_delay: Duration,
    /// The maximum delay between reconnection attempts.
    pub(crate) reconnect_delay_max: Duration,
    /// How long a receiver waits for the space of discarded data to be freed.
    pub(crate) freeing_time: Duration,
    /// How long a receiver keeps the staged data of a disconnected transfer. This is longer than
    /// `reconnect_time` because the sender may notice the broken connection one keep-alive period
    /// later.
    pub(crate) hold_time: Duration,
    /// The maximum number of unfinished, disconnected transfers that a receiver keeps across all
    /// groups.
    pub(crate) held_max: usize,
}

impl Default for Limits {
    fn default() -> Self {
        Limits {
            sending_max: 4,
            sending_per_node_max: 2,
            kept_bytes_max: 4 << 20,
            stall_time: Duration::from_secs(30),
            least_bytes_per_second: 256 << 10,
            decision_time: Duration::from_secs(120),
            reconnect_time: Duration::from_secs(30),
            reconnect_delay: Duration::from_millis(100),
            reconnect_delay_max: Duration::from_secs(2),
            freeing_time: Duration::from_secs(20),
            hold_time: Duration::from_secs(60),
            held_max: 8,
        }
    }
}

/// Runs `work` on a low-priority thread, so that reading and staging rows does not take CPU time
/// away from clients.
fn spawn_low_priority<T: Send + 'static>(
    work: impl FnOnce() -> T + Send + 'static,
) -> impl Future<Output = io::Result<T>> {
    let done = tokio::task::spawn_blocking(|| with_priority(Priority::Background, work));
    async { done.await? }
}
