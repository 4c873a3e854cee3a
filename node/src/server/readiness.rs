//! Tracks whether clients may be routed to this node, including during startup.

use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Mutex, OnceLock, RwLock};
use std::time::Instant;

use flin_groups::routing::cluster_view::ClusterView;

use crate::api::auth::Auth;
use crate::api::http::Health;

/// The node's startup progress and health. The HTTP port responds from the very start, because a
/// node that is slow to join the cluster or read its log is still alive.
#[derive(Default)]
pub(super) struct Readiness {
    stage: RwLock<Stage>,
    leaderless: Mutex<Leaderless>,
    /// Whether the node is unable to connect to any of the leaders that it hears from.
    is_cut_off: AtomicBool,
    /// Whether the RESP ports are waiting for the node to become ready.
    is_resp_closed: AtomicBool,
    /// When the node's replicas were first seen to be ready.
    replicas_ready: OnceLock<Instant>,
}

#[derive(Default)]
pub(super) enum Stage {
    #[default]
    Opening,
    /// The node does not know yet whether its cluster is new. The text says what is missing.
    Founding(String),
    Joining,
    /// The disk is failing with this error, which may be transient.
    Unreadable(String),
    Damaged,
    /// The node is a copy of another node. The text explains what to do.
    Copy(String),
    /// The node is running, and the cluster view knows whether its replicas are ready.
    Running(Arc<ClusterView>, Arc<Auth>),
}

/// The number of partitions that have had no leader for longer than an election takes, and the
/// total number of partitions.
#[derive(Clone, Copy, Debug, Default)]
struct Leaderless {
    count: usize,
    partitions: usize,
}

impl Readiness {
    pub(super) fn set_stage(&self, stage: Stage) {
        *self.stage.write().expect(POISON) = stage;
    }

    fn check_users_loaded(&self, are_stale: bool, now: Instant) -> Result<(), String> {
        let may_wait = now < *self.replicas_ready.get_or_init(|| now) + Auth::CATCH_UP_TIMEOUT;
        if are_stale && may_wait { Err("the node is loading the users".into()) } else { Ok(()) }
    }

    pub(super) fn set_cut_off(&self, is_cut_off: bool) {
        self.is_cut_off.store(is_cut_off, Ordering::Relaxed);
    }

    pub(super) fn set_leaderless(&self, count: usize, partitions: usize) {
        *self.leaderless.lock().expect(POISON) = Leaderless { count, partitions };
    }

    pub(super) fn set_resp_closed(&self, is_closed: bool) {
        self.is_resp_closed.store(is_closed, Ordering::Relaxed);
    }

    pub(super) fn is_resp_closed(&self) -> bool {
        self.is_resp_closed.load(Ordering::Relaxed)
    }

    /// Checks whether the node could serve a client. It cannot while no partition has a leader. It
    /// can while at least one partition has a leader, because no other node can serve the
    /// leaderless partitions either, and failing readiness would cut all clients off from the
    /// working partitions.
    pub(super) fn check_serving(&self) -> Result<(), String> {
        match &*self.stage.read().expect(POISON) {
            Stage::Opening => return Err("the node is opening its data".into()),
            Stage::Joining => return Err("the node is joining the cluster".into()),
            Stage::Unreadable(cause) => {
                return Err(format!("the node cannot read its data: {cause}"));
            }
            Stage::Damaged => return Err("the data is damaged and waiting to be repaired".into()),
            Stage::Founding(reason) | Stage::Copy(reason) => return Err(reason.clone()),
            Stage::Running(cluster_view, auth) => {
                cluster_view.ready()?;
                self.check_users_loaded(auth.is_stale(), Instant::now())?;
            }
        }

        if self.is_cut_off.load(Ordering::Relaxed) {
            return Err("the node cannot connect to any leader".into());
        }
        self.leaderless.lock().expect(POISON).is_serving()
    }
}

impl Health for Readiness {
    fn ready(&self) -> Result<(), String> {
        self.check_serving()?;
        if self.is_resp_closed() { Err("the node is opening its ports".into()) } else { Ok(()) }
    }

    fn warning(&self) -> Option<String> {
        self.leaderless.lock().expect(POISON).warning()
    }

    fn closed_role(&self) -> Option<&'static str> {
        let stage = self.stage.read().expect(POISON);
        let Stage::Running(cluster_view, _) = &*stage else { return None };
        let status = cluster_view.role();
        (!status.appears_primary).then(|| status.role.name())
    }
}

impl Leaderless {
    fn is_serving(self) -> Result<(), String> {
        let Leaderless { count, partitions } = self;
        if count == 0 || count < partitions {
            return Ok(());
        }
        Err(format!(
            "none of {partitions} partitions has a leader: a majority of their replicas is \
             unreachable"
        ))
    }

    fn warning(self) -> Option<String> {
        let Leaderless { count, partitions } = self;
        (count > 0).then(|| format!("{count} of {partitions} partitions have no leader"))
    }
}

const POISON: &str = "no thread panics while it holds the stage";

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn node_is_not_ready_while_it_would_reject_logins_unless_that_persists() {
        let readiness = Readiness::default();
        let start = Instant::now();
        assert_eq!(
            readiness.check_users_loaded(true, start).unwrap_err(),
            "the node is loading the users"
        );
        assert_eq!(readiness.check_users_loaded(false, start), Ok(()));
        assert_eq!(readiness.check_users_loaded(true, start + Auth::CATCH_UP_TIMEOUT), Ok(()));
    }

    #[test]
    fn node_serves_while_any_partition_has_a_leader() {
        let serving = |count| Leaderless { count, partitions: 64 }.is_serving();
        assert_eq!([serving(0), serving(63)], [Ok(()), Ok(())]);
        assert!(serving(64).unwrap_err().starts_with("none of 64 partitions has a leader"));
        assert_eq!(Leaderless::default().is_serving(), Ok(()), "before the partitions are known");
    }

    #[test]
    fn some_partitions_without_a_leader_are_a_warning() {
        let warning = |count| Leaderless { count, partitions: 64 }.warning();
        assert_eq!(warning(0), None);
        assert_eq!(warning(3).unwrap(), "3 of 64 partitions have no leader");
    }
}
