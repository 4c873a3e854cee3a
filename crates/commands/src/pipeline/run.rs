//! Runs a pipeline: its batches, then its transactions, then the procedure at its end.

use bytes::Bytes;
use flin_data::operation::Write;
use flin_groups::routing::requests::{GroupWrites, Requests};
use flin_resp::Value;
use flin_storage::ids::PartitionId;

use super::Pipeline;
use super::batches::BATCH_BYTES_MAX;
use super::execute::Execution;
use super::pending::{BlindWrites, FinishedReply, PendingReply, ReplySource};
use crate::client_memory::MemoryReservation;
use crate::context::Context;
use crate::keyspace::Keyspace;
use crate::transaction::submission::{Origin, Submission};
use crate::transaction::{self, Outcome};
use crate::{Client, errors};

/// More keys are written by a job, which leaves the executor when its time slice is over.
const BLIND_KEYS_MAX: usize = 1_024;

impl Pipeline {
    /// If its transactions are only blind writes, makes them one batch of their Raft group, and replaces them by their
    /// results. Returns false if nothing was done.
    async fn write_blindly(&mut self, cluster: &impl Requests) -> bool {
        let (mut writes, mut keys) = (Vec::new(), 0);
        for reply in &mut self.replies {
            match &mut reply.source {
                ReplySource::Atomic(request, Some(blind)) => {
                    writes.append(&mut blind.writes);
                    keys += request.keys.len();
                }
                ReplySource::Atomic(_, None) => return false,
                _ => {}
            }
        }
        let group = |(partition, _): &(PartitionId, Write)| self.topology.group_of(*partition);
        if keys > BLIND_KEYS_MAX
            || writes.iter().any(|write| group(write) != group(&writes[0]))
            || writes.iter().map(|(_, write)| write.size_bytes()).sum::<usize>() > BATCH_BYTES_MAX
        {
            return false;
        }
        let writes = GroupWrites { writes, is_atomic: true };
        let Some(result) = cluster.write_group(writes).await else { return false };

        let mut result = result.map(Vec::into_iter);
        for PendingReply { source, .. } in &mut self.replies {
            let ReplySource::Atomic(_, blind) = source else { continue };
            let Some(BlindWrites { command, count, merge, .. }) = blind.take() else { continue };
            *source = ReplySource::Ready(match &mut result {
                Ok(replies) => merge(replies.take(count).collect(), command),
                Err(error) => errors::failed(error, true, None, self.mode, &self.topology),
            });
        }
        let committed = if result.is_ok() { self.transactions } else { 0 };
        self.services.metrics.runs.inc_by(self.transactions as u64);
        self.services.metrics.count(
            committed,
            self.transactions - committed,
            result.as_ref().err(),
        );
        true
    }

    /// Replaces the transactions among the replies by their results.
    async fn run_transactions(
        &mut self,
        cluster: &impl Requests,
        reservation: &MemoryReservation,
        client: &dyn Client,
    ) {
        let (mut requests, mut sources) = (Vec::new(), Vec::new());
        for PendingReply { source, .. } in &mut self.replies {
            match std::mem::replace(source, ReplySource::Ready(Value::Null)) {
                ReplySource::Atomic(request, _) => {
                    requests.push(request);
                    sources.push(source);
                }
                other => *source = other,
            }
        }
        let submission =
            Submission::new(self.services.clone(), Origin::Client(client.caller()), self.mode);
        // Boxed, since most pipelines have no transaction.
        let Outcome { forwarded, mut replies, error } =
            Box::pin(transaction::run_all(cluster, &self.topology, submission, requests)).await;
        if let Some(error) = error {
            let reply = errors::failed(&error, true, None, self.mode, &self.topology);
            replies.resize(sources.len() - forwarded.len(), reply);
        }
        let bytes =
            forwarded.iter().map(Bytes::len).chain(replies.iter().map(Value::approximate_bytes));
        reservation.resize(reservation.bytes() + bytes.sum::<usize>() as u64);
        let results = forwarded
            .into_iter()
            .map(ReplySource::Encoded)
            .chain(replies.into_iter().map(ReplySource::Ready));
        sources.into_iter().zip(results).for_each(|(source, result)| *source = result);
    }

    /// Executes everything and returns the replies in the order of the requests. `reservation` grows with them.
    pub async fn run<R: Requests>(
        mut self,
        requests: &R,
        reservation: &MemoryReservation,
        client: &dyn Client,
    ) -> impl Iterator<Item = FinishedReply> + use<R> {
        let batches = std::mem::take(&mut self.batches);
        let mut results = Execution { requests, reservation }.run(batches).await;
        if self.transactions > 0 && !self.write_blindly(requests).await {
            self.run_transactions(requests, reservation, client).await;
        }
        let Pipeline { mode, topology, mut replies, services, mut lookups, .. } = self;
        if let Some(last) = replies.last_mut()
            && matches!(last.source, ReplySource::Procedure { .. } | ReplySource::Future(_))
        {
            let value = match std::mem::replace(&mut last.source, ReplySource::Ready(Value::Null)) {
                ReplySource::Procedure { command, stale_reads, procedure } => {
                    let partitions =
                        topology.cluster.as_ref().map_or(1, |cluster| cluster.partitions);
                    let (keyspace, topology, services) =
                        (Keyspace::new(requests, partitions), &topology, &services);
                    let value = procedure
                        .run(Context {
                            command,
                            keyspace,
                            client,
                            mode,
                            stale_reads,
                            topology,
                            services,
                        })
                        .await;
                    lookups.count(command, &value);
                    value
                }
                ReplySource::Future(reply) => reply.await,
                _ => unreachable!("it was one of these above"),
            };
            // Its effects are there, so the reply is sent whatever the memory.
            reservation.resize(reservation.bytes() + value.approximate_bytes() as u64);
            last.source = ReplySource::Ready(value);
        }
        replies.into_iter().map(move |PendingReply { command, protocol, source }| {
            let mut watched = Vec::new();
            let encoded =
                if let ReplySource::Encoded(bytes) = &source { Some(bytes.clone()) } else { None };
            let value = source.finish(&mut results, &mut watched, &mut lookups, mode, &topology);
            services.usage.add(std::mem::take(&mut lookups));
            FinishedReply { command, protocol, value, encoded, watched }
        })
    }
}
