//! What a leader of 0.3.0 gets in place of a part. The next release deletes this module.
//!
//! Such a leader takes operations of one partition, and transactions. Plain commands must not go
//! there as transactions: a push would not wait for blocked clients, and `DEL` would be refused on
//! a full disk. So a command of one operation is sent as the operation that its dry run asks for.
//! As in 0.3.0, these keep their order only within a partition.

use flin_commands::{Group, Lookups};
use flin_data::operation::{QueueRead, Read, Refusal, Write};
use flin_groups::Job as _;
use flin_groups::routing::forward::Run;
use flin_groups::routing::requests::{Batch, Operations, RequestError, Requests, Route};
use flin_storage::ids::NodeId;
use prost::Message as _;

use super::request::{Content, PartRequest};
use super::typed::batch_of;
use super::{Answer, Part, StepError};

/// Larger transactions stay on the client's node.
const TRANSACTIONS_BYTES_MAX: usize = 1 << 20;

impl Part {
    /// Lets the `leader` run some of the first `count` requests.
    pub(super) async fn forward_to_old_leader(
        &mut self,
        leader: NodeId,
        count: usize,
    ) -> Result<(), StepError> {
        let mut all = self.requests.iter().take(count).map(|request| self.operations_of(request));
        if let Some(first) = all.next().flatten() {
            // Where space is short, the writes that free some must not be refused with the others.
            let kind = |operations: &Operations| match operations {
                Operations::Reads(_) => None,
                Operations::Writes(writes) => {
                    Some(self.topology.space_is_short && writes.iter().any(|write| write.grows()))
                }
            };
            let first_kind = kind(&first);
            let others = all.map_while(|it| it.filter(|operations| kind(operations) == first_kind));
            let operations = [first].into_iter().chain(others).collect();
            self.send_operations(operations).await;
            return Ok(());
        }

        let count = 1 + all.take_while(Option::is_none).count();
        let message = self.encode(count);
        let mut done = 0;
        if message.encoded_len() <= TRANSACTIONS_BYTES_MAX
            && !message.has_flushed_scripts
            && self.requests.iter().take(count).all(is_old_transaction)
        {
            (done, _) =
                self.send(leader, count, Run::Transactions(message.encode_to_vec().into())).await?;
        }
        if done < count { self.run_declined(count - done).await } else { Ok(()) }
    }

    /// `None` if `request` has to run as a transaction.
    fn operations_of(&self, request: &PartRequest) -> Option<Operations> {
        let operations = match &request.content {
            _ if request.location.spans_partitions => None,
            Content::Call(call) => {
                call.procedure(self.partitions()).ok()??.into_operation().map(batch_of)
            }
            Content::Typed(typed) if typed.conditions.is_empty() => Some(typed.operations.clone()),
            Content::Typed(_) | Content::Exec(_) => None,
        };
        operations.filter(|operations| match operations {
            Operations::Writes(writes) => !writes.iter().any(Write::is_of_level_4),
            Operations::Reads(reads) => !reads
                .iter()
                .any(|it| matches!(it, Read::Queue { read: QueueRead::Existing { .. }, .. })),
        })
    }

    /// Executes the operations of the first requests, with one batch for each partition.
    async fn send_operations(&mut self, of_requests: Vec<Operations>) {
        let (mut batches, mut places) = (Vec::<Batch>::new(), Vec::new());
        for (position, operations) in of_requests.into_iter().enumerate() {
            let partition = self.partition(position);
            let known = batches.iter().position(|batch| batch.partition == partition);
            places.push((known.unwrap_or(batches.len()), operations.count()));
            match (known.map(|at| &mut batches[at].operations), operations) {
                (Some(Operations::Writes(all)), Operations::Writes(more)) => all.extend(more),
                (Some(Operations::Reads(all)), Operations::Reads(more)) => all.extend(more),
                (_, operations) => {
                    batches.push(Batch { partition, operations, route: Route::LEADER })
                }
            }
        }

        let services = self.submission.services.clone();
        let results = services.router.run_all(batches).await;
        let mut results = Vec::from_iter(results.into_iter().map(|it| it.map(Vec::into_iter)));

        let mut lookups = Lookups::default();
        for (position, (batch, count)) in places.into_iter().enumerate() {
            let replies = results[batch].as_mut().map(|all| Vec::from_iter(all.take(count)));
            let request = &self.requests[0];
            let answer = match (replies, &request.content) {
                (Err(error), _) => self.error_reply(request, error),
                (Ok(replies), _) if replies.len() < count => {
                    let words = "the reply of the leader is malformed".into();
                    self.error_reply(request, &RequestError::Unknown(words))
                }
                // The reads before it have used up the room of their batch, so it is sent again.
                (Ok(replies), _)
                    if position > 0
                        && request.only_reads
                        && replies.contains(&Refusal::ReplyTooLarge.into()) =>
                {
                    break;
                }
                (Ok(replies), Content::Call(call)) => {
                    let value = call.reply_to(self.partitions(), replies);
                    lookups.count(call.command, &value);
                    Answer::Value(value)
                }
                (Ok(replies), _) => Answer::Typed(Ok(replies)),
            };
            self.answer_first(answer);
        }
        services.usage.add(lookups);
    }
}

/// Whether a leader of 0.3.0 can run `request` as a transaction. It would leave out the shards of queues and topics.
fn is_old_transaction(request: &PartRequest) -> bool {
    let mut groups = request.content.calls().map(|call| call.command.group);
    !matches!(request.content, Content::Typed(_))
        && !groups.any(|group| matches!(group, Group::Queue | Group::Topic))
}
