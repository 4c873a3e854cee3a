//! Removes replicas from this node that are no longer members of their group.
//!
//! Removing a replica too early can cost a group its quorum, or committed writes. So a replica is removed only
//! if both are true:
//!
//! - The meta state no longer has it. Its configuration alone is not enough, because other members may have yet
//!   to apply the change that removed it, and need its log or vote until then.
//! - Its group does not need it: it never had a snapshot, it has applied its own removal, or the group's leader
//!   reports settled members without it. The meta state alone is not enough, because a leader with an older one
//!   may have given the replica a vote.
//!
//! A tombstone in the log, durable before the state is deleted, keeps the replica from ever coming back: a
//! replica that had forgotten its vote could vote twice. After a crash in between, [`hosting::restore`] finds
//! the tombstone and deletes the rest.

use flin_mutant::{Bug, is_active};
use flin_storage::ids::GroupId;
use flin_storage::log::LogEdit;
use tracing::info;

use crate::error::Fatal;
use crate::membership::hosting;
use crate::raft::group::Group;
use crate::raft::worker::Worker;
use crate::routing::requests::RequestError;

impl Worker {
    /// Removes the replicas that the meta state no longer has, as far as their groups do not need them.
    pub(crate) fn remove_stale_replicas(&mut self) -> Result<(), Fatal> {
        let Some(state) = &self.cluster else { return Ok(()) };
        let now_ms = self.deps.clock.monotonic_ms();
        let is_unneeded = |group: GroupId, hosted: &Group| {
            // The report has to be of a leader that has every entry which made this replica a member, so of the
            // term of the last entry here or a later one. The replica's own term means nothing: without contact
            // it campaigns for ever.
            let log = &self.deps.log;
            let last_term = log.term(group, log.last_index(group)).ok();
            let members = || self.deps.cluster_view.members_since(group, last_term?, now_ms);
            let is_reported_without = || {
                members().is_some_and(|members| {
                    members.iter().all(|member| member.replica != hosted.id.0)
                })
            };
            hosted.is_uninitialized() || hosted.is_removed() || is_reported_without()
        };
        let stale: Vec<GroupId> = self
            .groups
            .iter()
            .filter(|(group, hosted)| hosting::is_stale(state, **group, hosted.id))
            .filter(|(group, hosted)| is_unneeded(**group, hosted))
            .map(|(group, _)| *group)
            .collect();
        self.remove_replicas(&stale)
    }

    fn remove_replicas(&mut self, groups: &[GroupId]) -> Result<(), Fatal> {
        let mut tombstones = Vec::with_capacity(groups.len());
        for group in groups {
            let Some(hosted) = self.groups.remove(group) else { continue };
            self.dirty.remove(group);
            tombstones.push(LogEdit::Remove { group: *group, replica: hosted.id });
            info!(%group, replica = %hosted.id, "this node's replica is removed");
            hosted.fail_requests(&RequestError::NotLeader { leader: None });
        }
        if tombstones.is_empty() {
            return Ok(());
        }
        if !is_active(Bug::LeaveNoTombstone) {
            self.deps.log.write(&tombstones)?;
        }
        self.deps.log.sync()?;
        for tombstone in tombstones {
            let LogEdit::Remove { group, .. } = tombstone else { continue };
            self.begin_deletion(group)?;
        }
        self.report_due = true;
        Ok(())
    }
}
