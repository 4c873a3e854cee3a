//! Runs commands that block until there is something to pop or read: `BLPOP` and related commands,
//! `XREAD`, `XREADGROUP`, `T.READ` and `T.FETCH`.

use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use bytes::Bytes;
use flin_commands::procedure::{LAST_ENTRY, Source, Wait};
use flin_commands::{Mode, Operation};
use flin_data::keys::Kind;
use flin_data::operation::{
    ConsumerGroupWrite, EntryId, ListWrite, Read, Refusal, Reply, SortedSetWrite, StreamRead,
    StreamWrite, WaitFor, WaiterId, WaiterRequest, WaiterStep, Write,
};
use flin_groups::clock::{Clock, with_timeout};
use flin_groups::routing::requests::RequestError;
use flin_resp::Value;
use futures::future::{FutureExt as _, join_all, try_join_all};
use futures::stream::{FuturesUnordered, StreamExt as _};

use super::Context;
use crate::keyspace::{Deadline, Keyspace, OperationError, Result, SeenStreams, WaitOutcome};

/// How long to wait for the remaining keys once one key has returned data.
const GRACE: Duration = Duration::from_millis(100);

/// The pause before retrying after a wait request to a leader has failed.
const RETRY_PAUSE: Duration = Duration::from_millis(50);

/// The state of a running blocking command.
struct Run<'a> {
    keyspace: Keyspace<'a>,
    context: &'a Context<'a>,
    /// Whether the first attempt found nothing, so that the command is waiting.
    is_blocked: bool,
    /// The command's identity in the wait queues of its keys.
    waiter: Option<WaiterId>,
    /// The position of a source that probably has data, so that the next attempt need not check.
    expected: Option<usize>,
    /// The key that provided the reply.
    served_by: Option<Bytes>,
    /// The streams whose deletion ends the command.
    seen: SeenStreams,
}

/// Runs a blocking command and returns one reply per source. If the command fails, or if a pop
/// times out, its final reply is returned as the error.
pub(super) async fn run(context: &Context<'_>, mut wait: Wait) -> Result<Vec<Reply>, Value> {
    let keyspace = context.redirecting();
    let seen = SeenStreams::default();
    let mut run = Run {
        keyspace,
        context,
        is_blocked: false,
        waiter: None,
        expected: context.expected_source,
        served_by: None,
        seen,
    };
    let result = run.run(&mut wait).await;

    run.leave(&wait.sources).await;
    match result.map_err(|(key, error)| context.error(Some(&key), &error))? {
        Some(replies) => Ok(replies),
        // The commands that read streams differ in how they say that there are no entries.
        None if wait.uses_all => Ok(vec![Reply::Nil; wait.sources.len()]),
        None => Err(Value::NullArray),
    }
}

/// Returns whether the source's operation consumes data, as opposed to only reading it.
fn consumes_data(source: &Source) -> bool {
    matches!(source.operation, Operation::Write(_))
}

/// Returns whether the source's operation may pop more than one element.
fn takes_several(source: &Source) -> bool {
    matches!(
        source.operation,
        Operation::Write(
            Write::List { write: ListWrite::Pop { count: 2.., .. }, .. }
                | Write::SortedSet { write: SortedSetWrite::Pop { count: 2.., .. }, .. }
        )
    )
}

/// Returns whether the source's operation reads more than a page, which can outlast [`GRACE`].
fn may_be_slow(source: &Source) -> bool {
    matches!(
        source.operation,
        Operation::Read(Read::Stream { read: StreamRead::Range { reversed: false, .. }, .. })
    )
}

/// One reply per source, or `None` if no source has data.
type Found = Option<Vec<Reply>>;

/// An error, together with the key of the operation that failed.
type KeyError = (Bytes, OperationError);

impl Run<'_> {
    async fn run(&mut self, wait: &mut Wait) -> Result<Found, KeyError> {
        let limit = wait.timeout.unwrap_or(Duration::MAX);
        let deadline = Deadline::after(&self.keyspace.services.clock, limit);
        self.resolve_last_entries(&mut wait.sources).await?;

        loop {
            if let Some(replies) = self.try_sources(wait).await? {
                if !self.is_blocked {
                    let position = replies.iter().position(|reply| *reply != Reply::Nil);
                    self.context.found_at_once.get_or_init(|| position.unwrap_or(0));
                }
                return Ok(Some(replies));
            }
            if deadline.has_passed() {
                return Ok(None);
            }

            self.is_blocked = true;
            self.waiter = self.waiter.or_else(|| self.new_waiter(&wait.sources));
            self.expected = tokio::select! {
                biased;
                () = self.context.client.gone() => return Ok(None),
                waited = self.wait(&wait.sources, &deadline) => waited?,
            };
        }
    }

    fn clock(&self) -> &dyn Clock {
        &*self.keyspace.services.clock
    }

    /// Creates a waiter that queues up behind all existing waiters. Returns `None` for a command
    /// that only reads, because it does not need to queue.
    fn new_waiter(&self, sources: &[Source]) -> Option<WaiterId> {
        static SEQUENCE: AtomicU64 = AtomicU64::new(0);
        let is_taker = sources.iter().any(consumes_data);
        let since = self.clock().now();
        let node = self.context.topology.node;
        let is_exclusive =
            sources.iter().any(|source| takes_several(source) || self.spans_groups(source));
        is_taker.then(|| {
            WaiterId::new(since, node, SEQUENCE.fetch_add(1, Ordering::Relaxed), is_exclusive)
        })
    }

    /// Returns whether the source's operation moves a value to another Raft group. This node
    /// coordinates such a move, so the leader cannot order it among the other waiters' pops.
    fn spans_groups(&self, source: &Source) -> bool {
        let Operation::Write(write) = &source.operation else { return false };
        let topology = self.context.topology;
        let group_of = |key: &Bytes| topology.group_of(topology.partitioner.partition_of(key));
        write.keys().iter().any(|key| group_of(key) != group_of(&source.key))
    }

    /// Leaves the wait queues. If a leader misses this request, it removes the waiter later on its
    /// own.
    async fn leave(&self, sources: &[Source]) {
        let Some(id) = self.waiter else { return };

        let mut requests = Vec::new();
        for Source { key, awaited, .. } in sources {
            let step = WaiterStep::Leave { has_taken: self.served_by.as_ref() == Some(key) };
            let request = WaiterRequest { key: key.clone(), id, what: awaited.clone(), step };
            let partition = self.keyspace.partition_of(key);
            requests.push(self.keyspace.read_partition(partition, Read::Waiter(request.into())));
        }

        let _ = with_timeout(self.clock(), GRACE, join_all(requests)).await;
    }

    /// Waits until it is worth trying the sources again, and returns the position of a source that
    /// has data. Fails if a deletion ends the command.
    async fn wait(
        &self,
        sources: &[Source],
        deadline: &Deadline,
    ) -> Result<Option<usize>, KeyError> {
        // `XREADGROUP CLAIM` also has to wake up when a pending entry has been idle for long
        // enough.
        let mut slice = deadline.next_slice();
        for source in sources {
            if let Ok(Some(time)) = self.time_until_claim(source).await {
                slice = slice.min(time.max(RETRY_PAUSE));
            }
        }

        let awaited: Vec<_> =
            sources.iter().map(|source| (source.key.clone(), source.awaited.clone())).collect();
        match self.keyspace.wait_for_any(self.waiter, awaited, slice).await {
            Ok(WaitOutcome::Available(position)) => return Ok(Some(position)),
            Ok(WaitOutcome::Nothing) => {}
            Ok(WaitOutcome::Deleted(position)) => {
                let key = &sources[position].key;
                self.seen.report_deleted(key).map_err(|error| (key.clone(), error))?;
            }
            Err(_) => self.clock().sleep(RETRY_PAUSE.min(deadline.next_slice())).await,
        }
        Ok(None)
    }

    /// Tries every source once.
    async fn try_sources(&mut self, wait: &Wait) -> Result<Found, KeyError> {
        if wait.uses_all {
            return self.collect(wait).await;
        }

        for (position, source) in wait.sources.iter().enumerate() {
            // A move to another group is a transaction, which costs too much to try in vain.
            let reply = match self.expected == Some(position) && !self.spans_groups(source) {
                true => self.take(source).await?,
                false => self.try_source(source).await?,
            };
            if let Some(reply) = reply {
                self.served_by = Some(source.key.clone());
                let mut replies = vec![Reply::Nil; wait.sources.len()];
                replies[position] = reply;
                return Ok(Some(replies));
            }
        }
        Ok(None)
    }

    /// Collects the data from all sources. A source whose partition is unreachable does not block
    /// the other sources.
    async fn collect(&self, wait: &Wait) -> Result<Found, KeyError> {
        let sources = &wait.sources;
        let is_taker = sources.iter().any(consumes_data);
        if is_taker && sources.len() > 1 {
            // The reply cannot contain both data and an error, so check that all sources are
            // reachable before taking anything.
            try_join_all(sources.iter().map(|source| self.has_data(source))).await?;
        }

        // A slow read must not be mistaken for an unreachable partition, so first ask which sources
        // have data.
        let asks_first = sources.len() > 1 && sources.iter().any(may_be_slow);
        let try_source = |(position, source)| async move {
            if asks_first {
                let has_data = self.has_data(source).await;
                return (position, has_data.map(|has_data| has_data.then_some(Reply::AVAILABLE)));
            }
            (position, self.try_source(source).await)
        };
        let mut replies: FuturesUnordered<_> = sources.iter().enumerate().map(try_source).collect();
        let mut found: Found = None;
        let mut unreachable = None;

        loop {
            // Data that was taken must be delivered, so a command that takes data waits for all
            // replies. A read only waits briefly once it has found something.
            let next = match is_taker || found.is_none() {
                true => replies.next().await,
                false => with_timeout(self.clock(), GRACE, replies.next()).await.flatten(),
            };
            let Some((position, reply)) = next else { break };

            match reply {
                Ok(Some(reply)) => {
                    found.get_or_insert_with(|| vec![Reply::Nil; sources.len()])[position] = reply
                }
                Ok(None) => {}
                Err(error) if self.is_unreachable(&error.1) => unreachable = Some(error),
                Err(error) => return Err(error),
            }
        }

        match (found, unreachable) {
            (Some(answers), _) if asks_first => self.read_available(sources, &answers).await,
            (None, Some(error)) => Err(error),
            (found, _) => Ok(found),
        }
    }

    /// Reads the sources whose answer is that they have data.
    async fn read_available(
        &self,
        sources: &[Source],
        answers: &[Reply],
    ) -> Result<Found, KeyError> {
        let reads = sources.iter().zip(answers).map(|(source, answer)| async move {
            if *answer == Reply::AVAILABLE { self.try_source(source).await } else { Ok(None) }
        });
        let replies = try_join_all(reads).await?;

        if replies.iter().all(Option::is_none) {
            return Ok(None);
        }
        Ok(Some(replies.into_iter().map(|reply| reply.unwrap_or(Reply::Nil)).collect()))
    }

    /// Takes or reads the data that a source currently has. Returns `None` if it has none.
    async fn try_source(&self, source: &Source) -> Result<Option<Reply>, KeyError> {
        // Check with a read first, because a write that finds nothing would waste a log entry.
        if consumes_data(source) && !self.has_data(source).await? && !source.replies_always {
            return Ok(None);
        }
        self.take(source).await
    }

    /// Works like [`Run::try_source`] for a source that probably has data.
    async fn take(&self, source: &Source) -> Result<Option<Reply>, KeyError> {
        // A check can take seconds during a failover. If the client has disconnected in the
        // meantime, anything taken for it would be lost.
        if self.is_blocked && self.context.client.gone().now_or_never().is_some() {
            return Ok(None);
        }

        let error = match self.execute(source).await {
            // The reply is empty if another client got there first.
            Ok(reply) => return Ok(Some(reply).filter(|reply| source.has_data(reply))),
            Err(error) => error,
        };

        // If a move was rejected although its source has a value, the destination is at fault, and
        // waiting will not help.
        let is_refused_move = matches!(error, OperationError::Refused(_))
            && matches!(&source.operation, Operation::Write(write) if write.keys().len() > 1);
        if !self.keeps_waiting_after(source, &error)
            || (is_refused_move && self.has_data(source).await?)
        {
            return Err((source.key.clone(), error));
        }

        if matches!(error, OperationError::Failed { .. }) {
            self.clock().sleep(RETRY_PAUSE).await;
        }
        Ok(None)
    }

    async fn execute(&self, source: &Source) -> Result<Reply> {
        match source.operation.clone() {
            Operation::Write(write) => match self.waiter {
                // Consumer groups do not compete with each other, and each has one turn at a time.
                Some(waiter) if source.awaited.kind() != Kind::Stream => {
                    self.keyspace.pop(write, waiter).await
                }
                _ => self.keyspace.write(write).await,
            },
            Operation::Read(read) if source.ends_on_deletion => {
                self.seen.read(&self.keyspace, &source.key, read).await
            }
            Operation::Read(read) => match (self.keyspace.read(read).await, &source.first_page) {
                (Err(OperationError::Refused(Refusal::ReplyTooLarge)), Some(page)) => {
                    self.keyspace.read(page.clone()).await
                }
                (result, _) => result,
            },
        }
    }

    /// Returns the minimum time until `XREADGROUP CLAIM` can find an idle entry, or `None` for
    /// other commands.
    async fn time_until_claim(&self, source: &Source) -> Result<Option<Duration>> {
        let Operation::Write(Write::Stream { key, write: StreamWrite::Group { name, write } }) =
            &source.operation
        else {
            return Ok(None);
        };
        let ConsumerGroupWrite::ClaimAndDeliver { idle_ms, .. } = *write else { return Ok(None) };

        let read = StreamRead::LongestIdle { group: name.clone() };
        let ms = match self.keyspace.read(Read::Stream { key: key.clone(), read }).await? {
            Reply::Int(longest_ms) => idle_ms.saturating_sub(longest_ms.cast_unsigned()),
            _ => idle_ms.max(1),
        };
        Ok(Some(Duration::from_millis(ms)))
    }

    /// Returns whether a source has data, without taking it.
    async fn has_data(&self, source: &Source) -> Result<bool, KeyError> {
        let key = source.key.clone();
        let what = source.awaited.clone();
        let wait_ms = match self.time_until_claim(source).await {
            Ok(Some(Duration::ZERO)) => return Ok(true),
            Ok(_) => self.keyspace.read(Read::Await { key, what, ms: 0 }).await,
            Err(error) => Err(error),
        };

        match wait_ms {
            Ok(reply) => Ok(reply == Reply::AVAILABLE),
            Err(error) if self.keeps_waiting_after(source, &error) => Ok(false),
            Err(error) => Err((source.key.clone(), error)),
        }
    }

    /// Returns whether the client keeps waiting after `error`. That is the case if nothing was
    /// taken and the cause may be temporary.
    fn keeps_waiting_after(&self, source: &Source, error: &OperationError) -> bool {
        self.is_blocked
            && match error {
                OperationError::Refused(Refusal::WrongType) => {
                    source.awaited.keeps_waiting_on_wrong_type()
                }
                OperationError::Failed {
                    error: RequestError::TryLater(_) | RequestError::NotLeader { leader: None },
                    ..
                } => self.context.mode == Mode::Proxy,
                _ => false,
            }
    }

    /// Replaces [`LAST_ENTRY`] with the id of the stream's current last entry.
    async fn resolve_last_entries(&self, sources: &mut [Source]) -> Result<(), KeyError> {
        for source in sources {
            if let WaitFor::Entry { after } = &mut source.awaited
                && *after == LAST_ENTRY
                && let Operation::Read(Read::Stream {
                    read: StreamRead::After { id, .. } | StreamRead::Batches { id, .. },
                    ..
                }) = &mut source.operation
            {
                let read = Read::Stream { key: source.key.clone(), read: StreamRead::Last };
                let last = self.keyspace.read(read).await;
                if let Reply::Bytes(last) = last.map_err(|error| (source.key.clone(), error))? {
                    *id = EntryId::parse(&last, 0).unwrap_or_default();
                    *after = *id;
                }
            }
        }
        Ok(())
    }

    /// Returns whether `error` means that the partition was unreachable, in which case other keys
    /// may still have data.
    fn is_unreachable(&self, error: &OperationError) -> bool {
        let is_request_wrong = matches!(
            error,
            OperationError::Refused(_)
                | OperationError::Failed { error: RequestError::Refused(_), .. }
        );
        self.context.mode == Mode::Proxy && !is_request_wrong
    }
}
