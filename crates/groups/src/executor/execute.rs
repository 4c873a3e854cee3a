//! Runs the waiting requests on a leader and turns their writes into a log entry.

use std::cell::Cell;
use std::mem;

use flin_data::apply::{ExecutedEntry, MeteredReader, OpenEntry};
use flin_data::keys::GroupState;
use flin_data::operation::PREPARE_BYTES_MAX;
use flin_storage::ids::GroupId;
use flin_storage::mutant::{Bug, is_active};

use super::Executor;
use super::admission::too_large_error;
use super::execution::Execution;
use super::leader::{ExecutedRequest, Leader, WaitingRequest};
use super::progress::{Proposal, TransactionStep};
use super::task::{Permit, Request};
use super::uncommitted::UncommittedEntry;
use crate::error::Result;
use crate::mailbox::Input;
use crate::routing::requests::RequestError;

/// The maximum size of an entry: the largest possible request, plus space for smaller requests
/// before it. A larger entry would not fit in a message between nodes.
const ENTRY_BYTES_MAX: usize = PREPARE_BYTES_MAX + (3 << 20);

impl Executor {
    /// Queues new requests with their groups, and rejects requests that this node cannot execute.
    pub(super) fn admit(&mut self, requests: Vec<(GroupId, Request)>) {
        let since_ms = self.clock.monotonic_ms();
        for (group, request) in requests {
            let may_execute = self.may_execute(group);
            match self.groups.get_mut(&group).filter(|_| may_execute) {
                Some(machine) => {
                    machine.leader.waiting.push_back(WaitingRequest { request, since_ms });
                    self.busy.insert(group);
                }
                None => {
                    let leader = self.cluster_view.leadership(group).leader;
                    let leader = leader.filter(|leader| *leader != self.cluster_view.node());
                    request.fail(&RequestError::NotLeader { leader });
                }
            }
        }
    }

    /// Executes one entry in each group that has requests. Returns whether any group could continue
    /// immediately.
    pub(super) fn execute(&mut self) -> Result<bool> {
        let mut has_more = false;
        let mut wakes_worker = false;
        let now_ms = self.clock.monotonic_ms();

        // The group with the oldest request runs first. If a large write has to wait for memory,
        // later large writes wait behind it.
        let mut busy: Vec<_> = mem::take(&mut self.busy).into_iter().collect();
        let is_out_of_memory = Cell::new(false);
        busy.sort_by_cached_key(|group| {
            Some(self.groups.get(group)?.leader.waiting.front()?.since_ms)
        });

        for group in busy {
            let Some(machine) = self.groups.get_mut(&group) else { continue };
            let mut leader = mem::take(&mut machine.leader);
            leader.expire(now_ms);

            // Execution starts only after the entries that precede the permit have been applied.
            let earlier = leader.uncommitted.len();
            let applied = machine.state.applied;
            if let Some(permit) = leader.permit.filter(|permit| applied >= permit.after)
                && leader.has_work()
                && !leader.uncommitted.is_full()
            {
                let execute = || self.execute_entry(group, &mut leader, permit, &is_out_of_memory);
                has_more |= self.queue.while_executing(execute)?;
            }

            // Wake the worker only for the first uncommitted entry. It picks up later entries when
            // the earlier entry is committed.
            wakes_worker |= earlier == 0 && leader.uncommitted.len() > 0;
            if leader.has_work() || !leader.parked.is_empty() {
                self.busy.insert(group);
            }
            self.groups.get_mut(&group).expect("the group was looked up above").leader = leader;
        }

        if wakes_worker {
            self.worker.send(Input::Progress);
        }
        Ok(has_more)
    }

    /// Returns whether this node leads `group` and all of the group's replicas are known to
    /// understand this version's entries.
    pub(super) fn may_execute(&self, group: GroupId) -> bool {
        self.cluster_view.has_served_level()
            && self.groups.get(&group).is_some_and(|machine| machine.leader.permit.is_some())
    }

    /// Runs requests until the entry is full. Returns whether more requests could run immediately.
    fn execute_entry(
        &self,
        group: GroupId,
        leader: &mut Leader,
        permit: Permit,
        is_out_of_memory: &Cell<bool>,
    ) -> Result<bool> {
        let machine = &self.groups[&group];
        let GroupState { applied, applied_term, .. } = machine.state;
        let term = permit.term;
        assert_eq!(applied_term, term, "a leader must apply all earlier terms before it executes");
        assert!(machine.deferred.is_empty(), "no request may run ahead of a handover step");

        let Leader { waiting, parked, expiring, eviction, uncommitted, .. } = leader;

        // Requests read the uncommitted rows of earlier entries, layered over the engine.
        uncommitted.build_row_index();
        let overlay = uncommitted.over(&*self.engine);
        let reader = MeteredReader::new(&overlay);
        let before =
            |partition| uncommitted.state(partition).or_else(|| machine.partitions.get(&partition));

        let index = uncommitted.last_index().unwrap_or(applied).next();
        let level = self.cluster_view.topology().entry_feature_level();
        let mut entry = OpenEntry::new(&reader, &before, level, self.clock.now());
        let has_events = self.worker.change_feeds.is_used() || self.worker.event_sink().is_some();
        entry.event_log().is_enabled = has_events;

        let mut execution = Execution {
            executor: self,
            group,
            machine,
            entry,
            index,
            term,
            is_first: uncommitted.len() == 0,
            waiting,
            parked,
            expiring,
            eviction,
            executed: Vec::new(),
            step: TransactionStep::None,
            is_out_of_memory,
        };
        let has_more = execution.fill()?;
        let Execution { entry, executed, step, .. } = execution;

        if let Some(ExecutedEntry { data, batch, sections }) = entry.finish(group, index)? {
            if data.len() > ENTRY_BYTES_MAX {
                fail_oversized_entry(executed);
                return Ok(has_more);
            }

            if is_active(Bug::PublishBeforeCommit) {
                self.engine.write(batch.clone())?;
            }

            leader.eviction.candidates.note(&batch.edits);
            let data_bytes = data.len();
            self.progress.propose(Proposal { group, permit: permit.id, index, data, step });
            let entry = UncommittedEntry {
                index,
                term,
                sections,
                batch,
                data_bytes,
                held_bytes: 0,
                has_events,
            };
            leader.uncommitted.push(entry);
        } else if is_active(Bug::ReplyBeforeCommit) {
            executed.into_iter().for_each(|request| request.complete(applied, None));
            return Ok(has_more);
        }

        // A reply may depend on any uncommitted entry, so it waits for the last one to commit.
        leader.uncommitted.hold(executed.iter().map(ExecutedRequest::size_bytes).sum());
        match leader.uncommitted.last_index() {
            Some(last) => leader.executed.insert(last, term, executed),
            // These requests wrote nothing and read only committed rows, so their replies can be
            // sent immediately.
            None => executed.into_iter().for_each(|request| request.complete(applied, None)),
        }
        Ok(has_more)
    }
}

/// Fails the requests in an entry that is too large to propose. The last request exceeded the limit
/// and is rejected, while the others can be retried.
fn fail_oversized_entry(mut executed: Vec<ExecutedRequest>) {
    if let Some(last) = executed.pop() {
        last.fail(&too_large_error());
    }
    let error =
        RequestError::TryLater("another request in the same log entry was too large".into());
    executed.into_iter().for_each(|request| request.fail(&error));
}
