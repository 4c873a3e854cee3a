//! Chooses the shards for queue pushes and topic publishes, so that they can be sent in request
//! batches like commands on any other key (docs/internals/transactions.md).

use std::collections::{BTreeMap, BTreeSet, VecDeque};

use bytes::Bytes;
use flin_commands::procedure::{QueueAction, TopicAction};
use flin_commands::shards::Store;
use flin_commands::shards::publishing::{next_turn, shard_of};
use flin_commands::shards::queues::pick_shard;
use flin_commands::{CommandCategory, Mode, Procedure};
use flin_data::operation::{QueueWrite, queue_shard_key, shard_key, split_shard};

use super::Pipeline;
use crate::batch::location::Location;
use crate::batch::request::{Content, LocatedRequest};
use crate::keyspace::{Keyspace, Result};

impl Pipeline {
    /// Returns whether `procedure` names its shards explicitly, and all of them are in the same
    /// Raft group as `request`.
    pub(super) fn names_only_shards_in_same_group(
        &self,
        procedure: &Procedure,
        request: &LocatedRequest,
    ) -> bool {
        let is_in_same_group = |key: Bytes| {
            let partition = self.topology.partitioner.partition_of(&key);
            self.topology.group_of(partition) == request.location.group
        };

        match procedure {
            Procedure::Queue(key, QueueAction::Settle(writes)) => {
                writes.keys().all(|shard| is_in_same_group(queue_shard_key(key, *shard)))
            }
            Procedure::Topic(key, TopicAction::Commit { positions, .. }) => {
                positions.iter().all(|position| is_in_same_group(shard_key(key, position.shard)))
            }
            _ => false,
        }
    }

    /// Returns whether `procedure` involves only one shard, which this node can choose up front. No
    /// shard is chosen for a cluster-aware client, which is redirected to the queue's leader
    /// instead.
    pub(super) fn can_choose_shard(&self, procedure: &Procedure, request: &LocatedRequest) -> bool {
        let is_redirected = self.mode == Mode::Redirect
            && !request.location.is_always_forwarded
            && !request.location.partition.is_some_and(|partition| self.topology.leads(partition));

        match procedure {
            Procedure::Queue(..) if is_redirected => false,
            Procedure::Queue(_, QueueAction::Write(QueueWrite::Push { .. }))
            | Procedure::Topic(_, TopicAction::Publish { .. } | TopicAction::PublishBatch { .. }) => {
                true
            }
            Procedure::Queue(_, QueueAction::Write(QueueWrite::Add { jobs, .. })) => {
                jobs.len() == 1
            }
            Procedure::Queue(_, QueueAction::Settle(writes)) => writes.len() == 1,
            _ => false,
        }
    }

    /// Removes the longest prefix of requests that can run together, chooses their shards, and
    /// returns the requests with the mode to run them in.
    ///
    /// A request with a chosen shard may go to a different Raft group than a request that names the
    /// queue or topic itself, and the latter may also change the shards. Two such requests
    /// therefore never run together. Requests with a chosen shard are always forwarded, even on
    /// port 6384.
    pub(super) async fn take_together(&mut self) -> (VecDeque<LocatedRequest>, Mode) {
        let mut counts = BTreeMap::new();
        let mut named = BTreeSet::new();
        let mut placed = BTreeSet::new();
        let mut together = VecDeque::with_capacity(self.requests.len());
        let mut mode = None;

        while let Some(request) = self.requests.front() {
            // Stop at the first request that needs a different mode or conflicts with an earlier
            // request.
            let unplaced = self.unplaced.front().filter(|(place, _)| *place == request.place);
            let own_mode = if unplaced.is_some() { Mode::Proxy } else { self.mode };
            let mut must_wait = *mode.get_or_insert(own_mode) != own_mode;
            request.content.each_key(&mut |key| match unplaced {
                Some(_) => {
                    must_wait |= named.contains(key);
                    placed.insert(key.clone());
                }
                None if is_shard_neutral(request) => {}
                None => {
                    must_wait |= placed.contains(key);
                    named.insert(key.clone());
                }
            });
            if must_wait {
                break;
            }

            // Choose the shard, and locate the request again because its key has changed.
            let procedure = unplaced.is_some().then(|| self.unplaced.pop_front()).flatten();
            let mut request = self.requests.pop_front().expect("it is the first one");
            if let (Some((_, procedure)), Content::Call(call)) = (procedure, &mut request.content) {
                match choose(Keyspace::new(&self.services), &procedure, &mut counts).await {
                    Ok(shard) => call.shard = shard,
                    Err(error) => {
                        let reply = error.reply(call.command, None, self.mode, &self.topology);
                        self.reply_at(request.place, reply);
                        continue;
                    }
                }
                request.location = Location::of(&request.content, &self.topology);
            }
            together.push_back(request);
        }

        (together, mode.unwrap_or(self.mode))
    }
}

/// Returns whether `request` neither adds to a queue or topic nor changes its shards.
/// Acknowledgements and commits are examples.
fn is_shard_neutral(request: &LocatedRequest) -> bool {
    matches!(&request.content, Content::Call(call)
        if matches!(call.command.name, "q.ack" | "q.extend" | "q.nack")
            || call.command.category == CommandCategory::Topic)
}

/// Returns the shard that should run `procedure`, or `None` if its key is not a topic. `counts`
/// caches the shard counts that have been read so far.
async fn choose(
    keyspace: Keyspace<'_>,
    procedure: &Procedure,
    counts: &mut BTreeMap<Bytes, Result<Option<u32>>>,
) -> Result<Option<u32>> {
    let key = match procedure {
        Procedure::Queue(_, QueueAction::Settle(writes)) => {
            return Ok(writes.keys().next().copied());
        }
        Procedure::Queue(key, _) => key,
        Procedure::Topic(key, _) if split_shard(key).is_none() => key,
        _ => return Ok(None),
    };

    if !counts.contains_key(key) {
        let count = match procedure {
            Procedure::Queue(..) => keyspace.queue_shards(key).await.map(Some),
            _ => keyspace.topics().shards(key).await,
        };
        counts.insert(key.clone(), count);
    }

    let Some(shards) = counts[key].clone()? else { return Ok(None) };
    Ok(match procedure {
        // All messages of one command have the same FIFO group and deduplication id, so the first
        // message determines the shard.
        Procedure::Queue(_, QueueAction::Write(QueueWrite::Push { messages, .. })) => {
            Some(messages[0].shard(shards).unwrap_or_else(|| pick_shard(shards)))
        }
        Procedure::Queue(_, QueueAction::Write(QueueWrite::Add { jobs, .. })) => {
            Some(jobs[0].shard(shards).unwrap_or_else(|| pick_shard(shards)))
        }
        Procedure::Topic(topic, TopicAction::Publish { key, producer, .. }) => {
            let turn = if key.is_empty() { next_turn(topic, producer.as_ref()) } else { 0 };
            Some(shard_of(key, turn, shards))
        }
        _ => (shards == 1).then_some(0),
    })
}
