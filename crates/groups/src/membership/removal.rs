//! Removes replicas from this node once they are no longer members of their group.
//!
//! Removing a replica too early can cost a group its quorum or lose committed writes, so a replica
//! is removed only if both of these conditions hold:
//!
//! - The meta state no longer lists the replica. The replica's own configuration is not sufficient,
//!   because other members may not have applied the change that removed it yet, and they need its
//!   log or its vote until they do.
//! - The group does not need the replica: it never received a snapshot, it has applied its own
//!   removal, or the group's leader reports a settled membership without it. The meta state alone
//!   is not sufficient, because a leader with an older meta state may have made the replica a
//!   voter. A dissolved group needs no replicas.
//!
//! The replica's handovers must also be durable in the engine, because the group that received its
//! partitions may still need to find them frozen. Finally, no backup may [hold](super::log_holds)
//! the replica's log. A replica that waits for either of these is *retired*: it takes no part in
//! Raft and serves no clients. If its group is dissolved, the replica also releases its frozen
//! partitions, because the dissolution proves that another group has taken them over.
//!
//! A tombstone is made durable in the log before the state is deleted, and prevents the replica
//! from ever coming back. Otherwise, a replica that had forgotten its vote could vote twice. If the
//! node crashes between the two steps, [`open_states`](super::hosting::open_states) finds the
//! tombstone and deletes the remaining state.

use flin_data::keys::GroupState;
use flin_meta::ClusterState;
use flin_storage::ids::{GroupId, ReplicaId};
use flin_storage::log::LogEdit;
use flin_storage::mutant::{Bug, is_active};
use tracing::info;

use crate::error::Result;
use crate::executor::task::Task;
use crate::raft::group::RaftGroup;
use crate::raft::log_compaction::is_ownership_durable;
use crate::raft::worker::Worker;
use crate::routing::requests::RequestError;

/// How long a node that has just started waits for a report that could tell it about holds.
const FIRST_REPORT_TICKS: u64 = 30;
/// How long after startup a replica may take to reapply its log before it is retired.
const REPLAY_TICKS: u64 = 600;
/// How long a replica is kept at most, even if a backup that makes no progress renews its hold.
const HELD_TICKS_MAX: u64 = 6_000;

/// A replica that has left its group, but whose log and state are still on disk.
pub(crate) struct RetiredReplica {
    id: ReplicaId,
    /// The tick at which the replica was retired.
    since: u64,
    /// A revision of the meta state that does not list the replica, or `None` if the replica's log
    /// has nothing that a backup could need.
    revision: Option<u64>,
}

impl Worker {
    /// Removes the replicas that the meta state no longer lists, provided that their groups do not
    /// need them.
    pub(crate) fn remove_stale_replicas(&mut self) -> Result<()> {
        let Some(state) = self.cluster.clone() else { return Ok(()) };
        let now_ms = self.deps.clock.monotonic_ms();

        let is_unneeded = |group: GroupId, hosted: &RaftGroup| {
            // The report must come from a leader that has every entry that made this replica a
            // member, so its term must be at least the term of the last local entry. The replica's
            // own term is meaningless, because an isolated replica campaigns forever.
            let log = &self.deps.log;
            let last_term = log.term(group, log.last_index(group)).ok();
            let members = || self.deps.cluster_view.members_since(group, last_term?, now_ms);
            let is_reported_without = || {
                members().is_some_and(|all| all.iter().all(|member| member.replica != hosted.id.0))
            };
            hosted.is_uninitialized()
                || hosted.is_removed()
                || state.is_dissolved(group)
                || is_reported_without()
        };

        // The meta state may predate a replica, for example after a restart. Ids are assigned in
        // ascending order, so comparing them detects this.
        let is_stale = |(group, hosted): &(&GroupId, &RaftGroup)| {
            hosted.id < state.next_replica_id
                && !state.contains_replica(**group, hosted.id)
                && is_unneeded(**group, hosted)
                && !self.must_replay(hosted)
        };
        for group in
            self.groups.iter().filter(is_stale).map(|(group, _)| *group).collect::<Vec<_>>()
        {
            self.retire(group, &state)?;
        }

        let mut removed = Vec::new();
        for (group, retired) in &self.retired {
            if !self.is_held(retired) && self.is_durable(*group)? {
                removed.push((*group, retired.id));
            }
        }
        self.remove_replicas(&removed)
    }

    /// Returns whether this node may have log entries that a backup has yet to store. Replicas that
    /// are not retired count too, so that the value stays true from before a move until the backup
    /// has caught up, however late the reports arrive.
    pub(crate) fn has_held_log(&self) -> bool {
        let has_data = self.replicas().any(|(_, hosted)| hosted.replica.group() != GroupId::META);
        (has_data && self.deps.cluster_view.log_holds.is_held(self.deps.clock.now()))
            || self.retired.values().any(|retired| self.is_held(retired))
    }

    /// Returns whether a replica must first reapply the entries whose effects a crash has lost,
    /// because backups can read only applied entries.
    fn must_replay(&self, hosted: &RaftGroup) -> bool {
        self.tick < REPLAY_TICKS
            && hosted.applied < hosted.replica.commit_index()
            && self.may_be_awaited(u64::MAX)
    }

    /// Returns whether a retired replica must be kept for a backup.
    fn is_held(&self, retired: &RetiredReplica) -> bool {
        let view = &self.deps.cluster_view;
        let Some(revision) = retired.revision else { return false };
        !view.disk(view.node()).is_short
            && self.tick < retired.since + HELD_TICKS_MAX
            && self.may_be_awaited(revision)
    }

    /// Returns whether a backup may not have stored the log as of `revision` yet.
    fn may_be_awaited(&self, revision: u64) -> bool {
        let view = &self.deps.cluster_view;
        let may_be_unaware = self.tick < FIRST_REPORT_TICKS
            && !view.has_available_peers(self.deps.clock.monotonic_ms());
        may_be_unaware || view.log_holds.awaited(revision, self.deps.clock.now()).is_some()
    }

    /// Stops Raft for a replica that `state` does not list.
    fn retire(&mut self, group: GroupId, state: &ClusterState) -> Result<()> {
        let Some(mut hosted) = self.groups.remove(&group) else { return Ok(()) };
        self.dirty.remove(&group);
        self.deps.cluster_view.forget_leaderless_term(group);

        let is_dissolved = state.is_dissolved(group);
        let has_writes = state.formed && group != GroupId::META && !hosted.is_uninitialized();
        let revision = has_writes.then_some(state.revision);
        let retired = RetiredReplica { id: hosted.id, since: self.tick, revision };
        self.retired.insert(group, retired);
        info!(%group, replica = %hosted.id, "this node's replica was removed");

        let revoked = hosted.revoke_permit();
        hosted.fail_requests(&RequestError::NotLeader { leader: None });
        self.report_due = true;
        revoked.map_or(Ok(()), |task| self.shared.executors.push(group, task))?;
        self.shared.executors.push(group, Task::RetireGroup { group, is_dissolved })
    }

    fn is_durable(&self, group: GroupId) -> Result<bool> {
        let engine = &*self.deps.engine;
        let state = GroupState::load(engine, group)?.filter(|state| state.is_separate);
        let state = state.filter(|_| !is_active(Bug::RemoveBeforeFlush));
        Ok(state.map_or(Ok(true), |state| is_ownership_durable(engine, group, &state.ownership))?)
    }

    fn remove_replicas(&mut self, replicas: &[(GroupId, ReplicaId)]) -> Result<()> {
        if replicas.is_empty() {
            return Ok(());
        }

        if !is_active(Bug::LeaveNoTombstone) {
            let tombstone = |&(group, replica)| LogEdit::Remove { group, replica };
            self.deps.log.write(&replicas.iter().map(tombstone).collect::<Vec<_>>())?;
        }
        self.deps.log.sync()?;

        for (group, _) in replicas {
            self.retired.remove(group);
            self.begin_deletion(*group)?;
        }
        Ok(())
    }
}
