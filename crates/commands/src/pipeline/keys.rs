//! The keys of a pipeline that has not run yet.

use std::collections::BTreeSet;

use bytes::Bytes;
use flin_data::keys::hash_of;
use flin_data::operation::{Read, WaitFor, WaiterId, WaiterRequest, WaiterStep};
use flin_groups::routing::requests::Requests;
use flin_resp::commands::{Command, Flag, Group, Scope};
use flin_storage::ids::Timestamp;
use futures::future::join_all;

use super::{Ending, Pipeline};
use crate::operation::Operation;
use crate::part::request::{Content, PartRequest};
use crate::redis::Procedure;
use crate::redis::single::SingleOperation;

/// The most keys of its transactions that a connection remembers.
const REMEMBERED_KEYS_MAX: usize = 256;

impl Pipeline {
    /// The keys of its plain writes, once for each write; and the keys that its other requests may change.
    pub fn written_keys(&self) -> (Vec<Bytes>, Vec<Bytes>) {
        let partitions = self.topology.partitions();
        let (mut plain, mut others) = (Vec::new(), Vec::new());
        for request in self.requests.iter().filter(|request| !request.only_reads) {
            let singles = request.content.calls().map(|call| SingleOperation::of(call, partitions));
            let singles = singles.collect::<Option<Vec<_>>>();
            let Some(singles) = singles.filter(|_| !request.location.spans_partitions) else {
                let is_plain = matches!(&request.content, Content::Call(it) if it.command.scope == Scope::PartitionEach);
                let keys = if is_plain { &mut plain } else { &mut others };
                request.content.each_key(&mut |key| keys.push(key.clone()));
                continue;
            };
            for single in singles.into_iter().flatten() {
                if let Operation::Write(write) = single.operation {
                    plain.extend(write.keys());
                }
            }
        }

        if let Some(Ending::Procedure { procedure: Procedure::Split(split), .. }) =
            self.ending.as_deref()
        {
            plain.extend(split.written_keys());
        }
        (plain, others)
    }

    /// Whether `command` has to begin another pipeline, so that it does not take what a transaction
    /// of this one pushes to blocked clients.
    pub fn would_overtake(&self, command: &Command) -> bool {
        self.may_push_unawaited && is_awaitable(command) && command.has(Flag::Write)
    }

    /// Lets blocked clients take what the connection's last transactions have pushed, before this
    /// pipeline can (ADR 38). `remembered` has the hashes of their keys.
    pub async fn yield_to_waiters(&mut self, remembered: &mut BTreeSet<u64>) {
        let (router, mut yields) = (&self.services.router, Vec::new());
        let id = WaiterId { since: Timestamp(0), node: self.topology.node, sequence: 0 };
        let remembers = !remembered.is_empty();
        for request in self.requests.iter().filter(|request| remembers && may_pop(request)) {
            request.content.each_key(&mut |key| {
                if let Some(partition) = request.location.partition
                    && remembered.remove(&hash_of(key))
                {
                    let (key, step) = (key.clone(), WaiterStep::Yield);
                    let request = WaiterRequest { key, id, what: WaitFor::Value, step };
                    yields.push(router.read(partition, vec![Read::Waiter(request.into())]));
                }
            });
        }
        if !yields.is_empty() {
            join_all(yields).await;
        }

        if self.may_push_unawaited {
            remembered.clear();
            for request in self.requests.iter().filter(|request| may_push_unawaited(request)) {
                request.content.each_key(&mut |key| {
                    if remembered.len() < REMEMBERED_KEYS_MAX {
                        remembered.insert(hash_of(key));
                    }
                });
            }
        }
    }
}

/// Whether it is a plain write to a data type that clients block on.
fn may_pop(request: &PartRequest) -> bool {
    !request.only_reads
        && !request.location.spans_partitions
        && !request.content.has_script()
        && request.content.calls().any(|call| is_awaitable(call.command))
}

fn is_awaitable(command: &Command) -> bool {
    matches!(command.group, Group::List | Group::SortedSet | Group::Stream)
}

/// Whether it may be a transaction that pushes, and so does not wait for blocked clients.
pub(super) fn may_push_unawaited(request: &PartRequest) -> bool {
    match &request.content {
        _ if request.only_reads => false,
        Content::Typed(_) => false,
        Content::Exec(_) => request.location.spans_partitions || request.content.has_script(),
        Content::Call(call) => {
            let Command { group, scope, name, .. } = *call.command;
            let is_plain = group == Group::String
                || scope == Scope::PartitionEach
                || (matches!(name, "lmove" | "rpoplpush") && !request.location.spans_partitions);
            group == Group::Scripting || (request.location.keys > 1 && !is_plain)
        }
    }
}
