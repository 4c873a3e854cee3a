//! Tracks the defects that this node detects at runtime. Peers learn about them from the node's
//! reports.

use std::sync::atomic::{AtomicBool, Ordering};

use flin_proto::peer::Defects;
use tokio::sync::watch;

/// The defects of this node, shared by all threads.
#[derive(Default)]
pub struct OwnDefects {
    /// Whether a local replica has diverged from its leader. Every read checks this flag, so it is
    /// stored outside the lock.
    differs: AtomicBool,
    others: watch::Sender<Defects>,
}

impl OwnDefects {
    /// Returns all of this node's defects.
    pub fn own(&self) -> Defects {
        Defects { differs: self.differs(), ..self.others.borrow().clone() }
    }

    /// Waits until `condition` holds for the defects, and returns them.
    pub async fn until(&self, condition: impl Fn(&Defects) -> bool) -> Defects {
        let mut changes = self.others.subscribe();
        loop {
            let own = self.own();
            if condition(&own) {
                return own;
            }
            let _ = changes.changed().await;
        }
    }

    /// Records that this node cannot read a file. Only the first `cause` is kept.
    pub fn record_corruption(&self, cause: &str) {
        self.change(|own| {
            if own.damage.is_empty() {
                cause.clone_into(&mut own.damage);
            }
        });
    }

    /// Records that all files have been re-read without errors.
    pub fn clear_damage(&self) {
        self.change(|own| own.damage.clear());
    }

    /// Records that a replica on this node has computed a different result from its leader. The
    /// node then leaves all reads to other nodes, so this must be called before that result is
    /// written.
    pub fn record_divergence(&self) {
        self.others.send_if_modified(|_| !self.differs.swap(true, Ordering::SeqCst));
    }

    pub(crate) fn differs(&self) -> bool {
        self.differs.load(Ordering::SeqCst)
    }

    pub(crate) fn change(&self, change: impl FnOnce(&mut Defects)) {
        self.others.send_if_modified(|own| {
            let before = own.clone();
            change(own);
            *own != before
        });
    }
}

/// Returns whether a node with these defects should not lead. A partition time that is in the
/// future does not count, because it would be the same under any leader.
pub(crate) fn is_unfit_to_lead(defects: &Defects) -> bool {
    !defects.damage.is_empty() || defects.differs || defects.clock_skew_ms != 0
}
