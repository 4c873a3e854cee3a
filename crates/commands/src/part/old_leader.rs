//! What a leader of 0.3.0 gets in place of a part. The next release deletes this module.
//!
//! Such a leader takes operations of one partition, and transactions. Plain commands must not go
//! there as transactions: a push would not wait for blocked clients, and `DEL` would be refused on
//! a full disk. So a command of one operation is sent as that operation. As in 0.3.0, these keep
//! their order only within a partition.

use flin_data::operation::{Refusal, Reply};
use flin_groups::routing::forward::Run;
use flin_groups::routing::requests::{Batch, Operations, Requests, Route};
use flin_storage::ids::NodeId;
use prost::Message as _;

use super::request::{Content, PartRequest};
use super::{Answer, Part, Setback};
use crate::errors;
use crate::keyspace::{OperationError, checked};
use crate::operation::Operation;
use crate::redis::single::SingleOperation;
use crate::usage::Lookups;

/// Larger transactions stay on the client's node.
const TRANSACTIONS_BYTES_MAX: usize = 1 << 20;

impl Part {
    /// Lets the `leader` run some of the first `count` requests.
    pub(super) async fn forward_to_old_leader(
        &mut self,
        leader: NodeId,
        count: usize,
    ) -> Result<(), Setback> {
        let partitions = self.partitions();
        let single = |request: &PartRequest| match &request.content {
            Content::Call(call) => SingleOperation::of(call, partitions),
            Content::Exec(_) => None,
        };
        let requests = || self.requests.iter().take(count);
        let transactions = requests().take_while(|request| single(request).is_none()).count();
        let singles = Vec::from_iter(requests().map_while(|request| single(request)?.ok()));

        if transactions > 0 {
            return self.send_transactions(leader, transactions).await;
        }
        match single(&self.requests[0]) {
            Some(Err(invalid)) => self.answer_first(Answer::Value(invalid)),
            _ => self.send_operations(singles).await,
        }
        Ok(())
    }

    async fn send_transactions(&mut self, leader: NodeId, count: usize) -> Result<(), Setback> {
        let message = self.encode(count);
        let mut done = 0;
        if message.encoded_len() <= TRANSACTIONS_BYTES_MAX && !message.has_flushed_scripts {
            (done, _) =
                self.send(leader, count, Run::Transactions(message.encode_to_vec().into())).await?;
        }
        if done < count { self.run_declined(count - done).await } else { Ok(()) }
    }

    /// Executes the first of `singles`, as long as they are all reads, or all writes.
    async fn send_operations(&mut self, singles: Vec<SingleOperation>) {
        // Where space is short, the writes that free some must not be refused with the others.
        let space_is_short = self.topology.space_is_short;
        let kind = |single: &SingleOperation| match &single.operation {
            Operation::Read(_) => None,
            Operation::Write(write) => Some(space_is_short && write.grows()),
        };
        let first = kind(&singles[0]);
        let (mut batches, mut formats) = (Vec::<Batch>::new(), Vec::new());
        for (single, request) in
            singles.into_iter().take_while(|it| kind(it) == first).zip(&self.requests)
        {
            let partition = request.location.partition.unwrap_or_default();
            let known = batches.iter().position(|batch| batch.partition == partition);
            let batch = match (single.operation, known.map(|at| (at, &mut batches[at].operations)))
            {
                (Operation::Write(write), Some((at, Operations::Writes(writes)))) => {
                    writes.push(write);
                    at
                }
                (Operation::Read(read), Some((at, Operations::Reads(reads)))) => {
                    reads.push(read);
                    at
                }
                (operation, _) => {
                    batches.push(Batch {
                        partition,
                        operations: operation.into(),
                        route: Route::LEADER,
                    });
                    batches.len() - 1
                }
            };
            formats.push((batch, single.command, single.format));
        }

        let services = self.submission.services.clone();
        let counts = Vec::from_iter(batches.iter().map(|batch| batch.operations.count()));
        let results = services.router.run_all(batches).await;
        let checked = |(result, count)| checked(result, count, first.is_some()).map(Vec::into_iter);
        let mut results = Vec::from_iter(results.into_iter().zip(counts).map(checked));

        let mut lookups = Lookups::default();
        for (position, (batch, command, format)) in formats.into_iter().enumerate() {
            let reply = match &mut results[batch] {
                Ok(replies) => {
                    replies.next().unwrap_or(Reply::Nil).accepted().map_err(OperationError::from)
                }
                Err(error) => Err(error.clone()),
            };
            // The reads before it have used up the room of their batch, so it is sent again.
            if first.is_none()
                && position > 0
                && matches!(reply, Err(OperationError::Refused(Refusal::ReplyTooLarge)))
            {
                break;
            }

            let mode = self.submission.mode;
            let value = reply.map_or_else(
                |it| errors::operation(&it, command, None, mode, &self.topology),
                format,
            );
            lookups.count(command, &value);
            self.answer_first(Answer::Value(value));
        }
        services.usage.add(lookups);
    }
}
