//! What is wrong with nodes that run: this one, and its peers by their reports.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::{Mutex, MutexGuard, PoisonError};

use flin_proto::peer::Defects;
use flin_storage::ids::NodeId;
use tokio::sync::watch;

/// The defects of all nodes. Shared by all threads.
#[derive(Default)]
pub struct KnownDefects {
    own: watch::Sender<Defects>,
    /// Only of the nodes that have some, this one included.
    reported: Mutex<BTreeMap<NodeId, Defects>>,
}

impl KnownDefects {
    /// Those of this node.
    pub fn own(&self) -> Defects {
        self.own.borrow().clone()
    }

    /// The same, now and after each change.
    pub fn watch_own(&self) -> watch::Receiver<Defects> {
        self.own.subscribe()
    }

    /// Notes that this node cannot read a file. The first `cause` stays.
    pub fn note_damage(&self, cause: &str) {
        self.change_own(|own| {
            if own.damage.is_empty() {
                cause.clone_into(&mut own.damage);
            }
        });
    }

    /// Notes that a replica of this node has computed another result than its leader.
    pub fn note_difference(&self) {
        self.change_own(|own| own.differs = true);
    }

    pub(crate) fn change_own(&self, change: impl FnOnce(&mut Defects)) {
        self.own.send_if_modified(|own| {
            let before = own.clone();
            change(own);
            *own != before
        });
    }

    /// Those of `node`, by its last report.
    pub fn of(&self, node: NodeId) -> Defects {
        self.reported().get(&node).cloned().unwrap_or_default()
    }

    /// The nodes that should lead no group, by their last reports.
    pub(crate) fn unfit_to_lead(&self) -> BTreeSet<NodeId> {
        let reported = self.reported();
        reported.iter().filter(|(_, it)| is_unfit_to_lead(it)).map(|(node, _)| *node).collect()
    }

    pub(super) fn set_reported(&self, node: NodeId, defects: Option<&Defects>) {
        match defects.filter(|defects| **defects != Defects::default()) {
            Some(defects) => self.reported().insert(node, defects.clone()),
            None => self.reported().remove(&node),
        };
    }

    fn reported(&self) -> MutexGuard<'_, BTreeMap<NodeId, Defects>> {
        self.reported.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

/// A partition's time that is ahead would be so with any leader.
pub(crate) fn is_unfit_to_lead(defects: &Defects) -> bool {
    !defects.damage.is_empty() || defects.differs || defects.clock_skew_ms != 0
}
