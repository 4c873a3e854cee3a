//! A wall clock that follows the majority of the nodes when the host's own clock is far off.
//!
//! A partition's time never goes backwards. A single write from a clock that is a day ahead would
//! therefore expire keys immediately, and then prevent anything from expiring for a day. Comparing
//! clocks after such a write would be too late. Instead, each node stores the majority's time as an
//! offset from its boot clock, which never jumps, and checks its wall clock against that time on
//! every read:
//!
//! ```text
//! boot time of a clock = what it shows - this machine's boot clock
//! agreed time          = median of the boot times + this machine's boot clock
//! now                  = the wall clock if it is within the tolerance of the agreed time,
//!                        else the agreed time
//! ```
//!
//! Peers include their own wall clock in their reports, never the agreed time, because a wrong
//! agreed time would otherwise perpetuate itself. Reports arrive with an unknown delay, so the node
//! uses the latest boot time seen in the last few seconds, much as NTP uses the sample with the
//! smallest delay.
//!
//! With an even number of clocks, for example when two of three nodes are up, there may be no
//! majority. The last agreed time then breaks the tie. A node without an agreed time picks the
//! earlier side, because a clock that is ahead expires keys irreversibly. However, if only the
//! later side is past the newest timestamp in the node's own data, the earlier side must be wrong.
//! If most clocks are wrong in the same way, they win.

use std::collections::BTreeMap;
use std::sync::atomic::{AtomicI64, Ordering::Relaxed};
use std::sync::{Arc, Mutex};
use std::time::Duration;

use flin_data::operation::CLOCK_TOLERANCE_MS;
use flin_storage::ids::{NodeId, Timestamp};
use flin_storage::mutex::lock;

use crate::clock::{Clock, ClockComparison, Sleep};

/// How far a wall clock may deviate from the majority. The first report on a connection can be up
/// to one second old.
pub const TOLERANCE_MS: u64 = 2_000;
/// How far ahead a partition's time may be. The clocks of two successive leaders can differ by
/// twice the wall-clock tolerance.
pub const PARTITION_TOLERANCE_MS: u64 = CLOCK_TOLERANCE_MS;
const _: () = assert!(PARTITION_TOLERANCE_MS > 2 * TOLERANCE_MS);

/// How long a clock must be off before it counts as skewed. If all clocks are adjusted together,
/// the peers' reports reveal that within this time.
const SKEWED_AFTER_MS: u64 = 2_000;
/// How long a peer's clock may appear to have gone backwards before that is accepted as real. Until
/// then, delayed reports are assumed to be the cause.
const LATE_REPORTS_MS: u64 = 3_000;
/// How long a peer's clock still counts after the peer has gone silent.
const PEER_SILENCE_MS: u64 = 10_000;
/// How long the agreed time stays valid after all peers have gone silent.
const ISOLATED_VALIDITY_MS: u64 = 60_000;

/// The sentinel value for "no agreed time".
const NONE: i64 = i64::MIN;

/// A host's clocks, with the wall clock checked against the peers' wall clocks.
pub struct AgreedClock {
    machine: Arc<dyn Clock>,
    /// The agreed boot time, in milliseconds since the Unix epoch, or [`NONE`].
    boot_time_ms: AtomicI64,
    peers: Mutex<PeerClocks>,
}

/// What this node knows about its peers' clocks. Instants are measured by the boot clock.
#[derive(Default)]
struct PeerClocks {
    clocks: BTreeMap<NodeId, PeerClock>,
    heard_ms: u64,
    off_since_ms: Option<u64>,
    /// Whether the agreed time was decided by a majority of the clocks rather than by a tie-break.
    had_majority: bool,
    /// The newest timestamp in this node's data.
    data_time: Timestamp,
}

struct PeerClock {
    boot_time_ms: i64,
    heard_ms: u64,
    /// Set while all recent reports imply an earlier boot time. Holds the time at which the first
    /// of those reports arrived, and the latest boot time among them.
    earlier: Option<(u64, i64)>,
}

impl AgreedClock {
    /// Creates a clock that shows the time of `machine` until it hears from a peer.
    pub fn new(machine: Arc<dyn Clock>) -> Arc<Self> {
        Arc::new(AgreedClock { machine, boot_time_ms: NONE.into(), peers: Mutex::default() })
    }

    /// Records the wall-clock time from a peer's report.
    pub fn observe(&self, node: NodeId, clock_ms: u64) {
        let now_ms = self.boot_ms();
        let boot_time_ms = boot_time_ms(Timestamp(clock_ms), now_ms);
        let mut peers = lock(&self.peers);
        let first = PeerClock { boot_time_ms, heard_ms: now_ms, earlier: None };
        peers.clocks.entry(node).or_insert(first).observe(boot_time_ms, now_ms);
        peers.heard_ms = now_ms;
        drop(peers);
        self.compare();
    }

    fn boot_ms(&self) -> u64 {
        self.machine.boot_us() / 1_000
    }

    fn agreed_boot_time_ms(&self) -> Option<i64> {
        Some(self.boot_time_ms.load(Relaxed)).filter(|time| *time != NONE)
    }
}

impl Clock for AgreedClock {
    fn now(&self) -> Timestamp {
        Timestamp(self.now_us() / 1_000)
    }

    fn now_us(&self) -> u64 {
        let own_us = self.machine.now_us();
        let Some(boot_time_ms) = self.agreed_boot_time_ms() else { return own_us };

        let boot_time_us = boot_time_ms.saturating_mul(1_000);
        let agreed_us = self.machine.boot_us().saturating_add_signed(boot_time_us);
        let is_close = (own_us / 1_000).abs_diff(agreed_us / 1_000) <= TOLERANCE_MS;
        if is_close { own_us } else { agreed_us }
    }

    fn host_now(&self) -> Timestamp {
        self.machine.now()
    }

    fn compare(&self) -> ClockComparison {
        let mut peers = lock(&self.peers);
        let machine = self.machine.now();
        let now_ms = self.boot_ms();
        let own = boot_time_ms(machine, now_ms);
        let agreed = peers.agreed_boot_time(own, self.agreed_boot_time_ms(), now_ms);
        self.boot_time_ms.store(agreed.unwrap_or(NONE), Relaxed);

        let offset_ms = agreed.map_or(0, |agreed| own.saturating_sub(agreed));
        let is_off = offset_ms.unsigned_abs() > TOLERANCE_MS;
        peers.off_since_ms = is_off.then(|| peers.off_since_ms.unwrap_or(now_ms));
        let is_skewed = peers.off_since_ms.is_some_and(|since| now_ms >= since + SKEWED_AFTER_MS);
        ClockComparison { offset_ms, is_skewed }
    }

    fn note_data_time(&self, newest: Timestamp) {
        lock(&self.peers).data_time = newest;
    }

    fn monotonic_us(&self) -> u64 {
        self.machine.monotonic_us()
    }

    fn stopwatch_us(&self) -> u64 {
        self.machine.stopwatch_us()
    }

    fn boot_us(&self) -> u64 {
        self.machine.boot_us()
    }

    fn sleep(&self, duration: Duration) -> Sleep {
        self.machine.sleep(duration)
    }
}

impl PeerClocks {
    /// Returns the median of the peers' boot times and this node's `own`. Without a majority,
    /// returns the `last` agreed time, clamped to the range between the two middle times.
    fn agreed_boot_time(&mut self, own: i64, last: Option<i64>, now_ms: u64) -> Option<i64> {
        self.clocks.retain(|_, clock| now_ms <= clock.heard_ms + PEER_SILENCE_MS);
        if self.clocks.is_empty() {
            let last = last.filter(|_| now_ms <= self.heard_ms + ISOLATED_VALIDITY_MS);
            self.had_majority &= last.is_some();
            return last;
        }

        let mut times: Vec<_> =
            self.clocks.values().map(|clock| clock.boot_time_ms).chain([own]).collect();
        times.sort_unstable();
        let lower = times[(times.len() - 1) / 2];
        let upper = times[times.len() / 2];
        self.had_majority |= lower.abs_diff(upper) <= TOLERANCE_MS;

        // Break a tie in favor of the later side if the earlier side predates this node's data.
        let data_time = Timestamp(self.data_time.0.saturating_sub(PARTITION_TOLERANCE_MS));
        let earliest = boot_time_ms(data_time, now_ms);
        if !self.had_majority && lower < earliest && earliest <= upper {
            return Some(upper);
        }
        Some(last.unwrap_or(lower).clamp(lower, upper))
    }
}

impl PeerClock {
    fn observe(&mut self, boot_time_ms: i64, now_ms: u64) {
        let (since_ms, latest) = self.earlier.unwrap_or((now_ms, boot_time_ms));
        let latest = latest.max(boot_time_ms);
        self.heard_ms = now_ms;
        if latest >= self.boot_time_ms || now_ms >= since_ms + LATE_REPORTS_MS {
            self.boot_time_ms = latest;
            self.earlier = None;
        } else {
            self.earlier = Some((since_ms, latest));
        }
    }
}

/// Returns the time at which this host booted, according to a wall clock that shows `wall` when the
/// boot clock shows `boot_ms`.
fn boot_time_ms(wall: Timestamp, boot_ms: u64) -> i64 {
    i64::try_from(wall.0).unwrap_or(i64::MAX).saturating_sub_unsigned(boot_ms)
}

#[cfg(test)]
mod tests {
    use std::sync::atomic::AtomicU64;

    use super::*;

    const EPOCH_MS: u64 = 1_700_000_000_000;
    const DAY_MS: i64 = 86_400_000;

    #[derive(Default)]
    struct Machine {
        boot_ms: AtomicU64,
        error_ms: AtomicI64,
    }

    impl Machine {
        fn wall_ms(&self, error_ms: i64) -> u64 {
            (EPOCH_MS + self.boot_ms.load(Relaxed)).saturating_add_signed(error_ms)
        }
    }

    impl Clock for Machine {
        fn now(&self) -> Timestamp {
            Timestamp(self.wall_ms(self.error_ms.load(Relaxed)))
        }

        fn monotonic_us(&self) -> u64 {
            self.boot_ms.load(Relaxed) * 1_000
        }

        fn sleep(&self, _: Duration) -> Sleep {
            Box::pin(std::future::pending())
        }
    }

    struct Node(Arc<Machine>, Arc<AgreedClock>);

    impl Node {
        fn with_error(error_ms: i64) -> Self {
            let machine = Arc::new(Machine { error_ms: error_ms.into(), ..Machine::default() });
            Node(machine.clone(), AgreedClock::new(machine))
        }

        /// Advances time by `seconds`. Every second, the node hears from peers whose clocks have
        /// these errors.
        fn hear(&self, seconds: u64, errors_ms: &[i64]) -> &Self {
            for _ in 0..seconds {
                self.0.boot_ms.fetch_add(1_000, Relaxed);
                for (node, error_ms) in (2..).zip(errors_ms) {
                    self.1.observe(NodeId(node), self.0.wall_ms(*error_ms));
                }
                self.1.compare();
            }
            self
        }

        fn jump(&self, error_ms: i64) -> &Self {
            self.0.error_ms.store(error_ms, Relaxed);
            self
        }

        /// Returns the error of the time that the node uses.
        fn error_ms(&self) -> i64 {
            self.1.now().0.cast_signed() - self.0.wall_ms(0).cast_signed()
        }
    }

    #[test]
    fn local_clock_jump_is_masked_and_reported_if_it_persists() {
        for error_ms in [DAY_MS, -DAY_MS, 2_001] {
            let node = Node::with_error(0);
            assert_eq!(node.hear(1, &[0, 0]).jump(error_ms).error_ms(), 0);
            assert!(!node.1.compare().is_skewed);

            assert_eq!(node.hear(2, &[0, 0]).error_ms(), 0);
            let ClockComparison { offset_ms, is_skewed } = node.1.compare();
            let machine = node.1.host_now();
            assert_eq!((machine, offset_ms, is_skewed), (node.0.now(), error_ms, true));
            assert!(!node.jump(0).1.compare().is_skewed);
        }
    }

    #[test]
    fn local_clock_is_used_within_the_tolerance_or_if_only_one_peer_is_wrong() {
        assert_eq!(Node::with_error(2_000).hear(5, &[0, 0]).error_ms(), 2_000);
        assert_eq!(Node::with_error(7).hear(5, &[DAY_MS, 0]).error_ms(), 7);
        assert_eq!(Node::with_error(7).hear(5, &[-DAY_MS, 0]).error_ms(), 7);
    }

    #[test]
    fn two_clocks_that_disagree_keep_the_last_agreed_time_or_take_the_earlier_one() {
        for error_ms in [DAY_MS, -DAY_MS] {
            let node = Node::with_error(0);
            assert_eq!(node.hear(1, &[0, 0]).hear(100, &[error_ms]).error_ms(), 0);
            assert_eq!(node.hear(9, &[0]).jump(error_ms).hear(100, &[0]).error_ms(), 0);
        }
        assert_eq!(Node::with_error(DAY_MS).hear(1, &[0]).error_ms(), 0);
        assert_eq!(Node::with_error(0).hear(1, &[DAY_MS]).error_ms(), 0);
    }

    #[test]
    fn clock_behind_the_data_loses_a_tie() {
        for (own_ms, other_ms) in [(0, -DAY_MS), (-DAY_MS, 0), (0, DAY_MS), (DAY_MS, 0)] {
            let node = Node::with_error(own_ms);
            node.hear(1, &[other_ms]).1.note_data_time(Timestamp(EPOCH_MS - 60_000));
            assert_eq!(node.hear(9, &[other_ms]).error_ms(), 0, "{own_ms} {other_ms}");
        }
    }

    #[test]
    fn future_dated_data_does_not_overrule_a_majority() {
        let node = Node::with_error(0);
        node.hear(1, &[0, 0]).1.note_data_time(Timestamp(EPOCH_MS + 3_600_000));
        assert_eq!(node.hear(100, &[DAY_MS]).error_ms(), 0);
    }

    #[test]
    fn time_follows_a_jump_of_all_clocks() {
        let node = Node::with_error(0);
        assert_eq!(node.hear(1, &[0, 0]).jump(DAY_MS).hear(1, &[DAY_MS; 2]).error_ms(), DAY_MS);
        assert_eq!(node.jump(0).hear(4, &[0, 0]).error_ms(), 0);
    }

    #[test]
    fn reports_delayed_by_a_pause_do_not_set_the_time_back() {
        let node = Node::with_error(0);
        node.hear(1, &[0, 0]).0.boot_ms.fetch_add(7_000, Relaxed);
        assert_eq!(node.hear(1, &[-7_000; 2]).error_ms(), 0);
    }

    #[test]
    fn isolated_node_falls_back_to_its_local_clock() {
        let node = Node::with_error(0);
        assert_eq!(node.hear(1, &[0, 0]).jump(DAY_MS).hear(60, &[]).error_ms(), 0);
        assert_eq!(node.hear(1, &[]).error_ms(), DAY_MS);
        assert_eq!(node.hear(1, &[0]).error_ms(), 0);
    }
}
