//! Snapshots: the state of one group for a follower that needs entries which the log has dropped.
//!
//! [`flin_groups::snapshot`] defines the frames, and how they are numbered, acknowledged and
//! resumed. Here are connections, disks and clocks:
//!
//! - [`send`] reads a state and reports to raft how its transfer ended. Raft sends the follower
//!   nothing else before that report, so there is one unless the worker has cancelled the transfer.
//! - [`slots`] limits how many snapshots are sent at a time, and how many of them to the same node.
//! - [`delivery`] transfers one snapshot over as many connections as necessary. Its limits keep a
//!   receiver that is slow or gone from holding a slot and a view of the engine.
//! - [`receive`] stages snapshots, and keeps what has arrived for a while after a connection broke.
//! - [`room`] keeps staged data out of the reserve of the disk.

mod delivery;
mod receive;
mod room;
mod send;
mod slots;
#[cfg(test)]
mod tests;

use std::io;
use std::time::Duration;

use flin_engine::priority::with_low_priority;

pub(crate) use receive::{ResponseStream, SnapshotReceiver};
pub(crate) use send::SnapshotSender;

/// Limits of memory and time for snapshots. A transfer takes at most `stall_time`, the time that
/// all bytes take at the least rate, and `decision_time`.
#[derive(Clone, Debug)]
pub(crate) struct Limits {
    /// Snapshots that a node sends at a time; others wait.
    pub(crate) sending_max: usize,
    /// Snapshots to the same node at a time: a slow node leaves slots for the others.
    pub(crate) sending_per_node_max: usize,
    /// Memory for the unacknowledged frames of one transfer; it may be exceeded by one frame.
    pub(crate) kept_bytes_max: usize,
    /// The transfer fails when the receiver accepts nothing for this long, beside the time for the
    /// frames in flight.
    pub(crate) stall_time: Duration,
    /// The rate below which the time of `stall_time` is used up.
    pub(crate) least_bytes_per_second: u64,
    /// How long a receiver may take to make a complete snapshot durable and to decide about it.
    pub(crate) decision_time: Duration,
    /// How long a transfer may go on without progress after its connection broke.
    pub(crate) reconnect_time: Duration,
    /// The pause before the first attempt to reconnect; it doubles with each further one.
    pub(crate) reconnect_delay: Duration,
    /// The longest of these pauses.
    pub(crate) reconnect_delay_max: Duration,
    /// How long a receiver waits for the space of the data that it has discarded.
    pub(crate) freeing_time: Duration,
    /// How long a receiver keeps the staged data of a transfer without a connection. Longer than
    /// `reconnect_time`: the sender may notice the break one keep-alive later.
    pub(crate) hold_time: Duration,
    /// How many unfinished transfers without a connection a receiver keeps, of all groups together.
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

/// Starts `work` on a thread with a low priority. Reading and staging rows would take the processor
/// from clients.
fn spawn_yielding<T: Send + 'static>(
    work: impl FnOnce() -> T + Send + 'static,
) -> impl Future<Output = io::Result<T>> {
    let done = tokio::task::spawn_blocking(|| with_low_priority(work));
    async { done.await? }
}
