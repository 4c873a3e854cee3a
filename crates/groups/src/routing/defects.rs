//! What is wrong with this node while it runs. Its peers learn that from its reports.

use std::sync::atomic::{AtomicBool, Ordering};

use flin_proto::peer::Defects;
use tokio::sync::watch;

/// The defects of this node. Shared by all threads.
#[derive(Default)]
pub struct OwnDefects {
    /// Every read checks this one, so it needs no lock.
    differs: AtomicBool,
    others: watch::Sender<Defects>,
}

impl OwnDefects {
    /// All of them.
    pub fn own(&self) -> Defects {
        Defects { differs: self.differs(), ..self.others.borrow().clone() }
    }

    /// Returns them once `condition` holds for them.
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

    /// Notes that this node cannot read a file. The first `cause` stays.
    pub fn note_damage(&self, cause: &str) {
        self.change(|own| {
            if own.damage.is_empty() {
                cause.clone_into(&mut own.damage);
            }
        });
    }

    /// Notes that all files have been read again without an error.
    pub fn clear_damage(&self) {
        self.change(|own| own.damage.clear());
    }

    /// Notes that a replica of this node has computed another result than its leader. The node
    /// then leaves all reads to others, so this must precede the write of that result.
    pub fn note_difference(&self) {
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

/// A partition's time that is ahead would be so with any leader.
pub(crate) fn is_unfit_to_lead(defects: &Defects) -> bool {
    !defects.damage.is_empty() || defects.differs || defects.clock_skew_ms != 0
}
