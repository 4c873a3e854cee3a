//! Commands that wait until there is something to take or to read: BLPOP and its kin, XREAD, XREADGROUP, T.READ.

use std::collections::BTreeMap;
use std::time::Duration;

use bytes::Bytes;
use flin_groups::requests::{RequestError, Requests, Route};
use flin_resp::Value;
use flin_resp::commands::Command;
use flin_state::operation::{EntryId, Read, Refusal, Reply, StreamRead, WaitFor};
use futures::future::try_join_all;
use futures::stream::{FuturesUnordered, StreamExt as _};
use tokio::time::timeout;

use super::Mode;
use super::atomic::{Atomic, Stop};
use super::context::Context;
use super::errors;
use super::operation::Operation;
use super::reply::{Format, value};
use crate::keyspace::{Deadline, Keyspace, OperationError};

/// How long other keys are waited for once one has something to read.
const GRACE: Duration = Duration::from_millis(100);

/// Stands for the last entry that a stream has when the command begins. No entry has a greater id.
pub(super) const LAST_ENTRY: EntryId = EntryId::MAX;

/// A command that may wait.
#[derive(Clone)]
pub(super) struct BlockingCommand {
    /// Where it looks, in this order.
    pub(super) sources: Vec<Source>,
    /// How long it waits; `None`: without a limit.
    pub(super) timeout: Option<Duration>,
    /// How the reply of a source is written.
    pub(super) format: Format,
    pub(super) reply: BlockingReply,
}

/// A key that may have something.
#[derive(Clone)]
pub(super) struct Source {
    pub(super) key: Bytes,
    /// What has to be there.
    pub(super) awaited: WaitFor,
    /// Takes or reads it.
    pub(super) operation: Operation,
    /// Whether the operation has a reply although nothing new is there.
    pub(super) replies_always: bool,
}

/// What a blocking command returns.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum BlockingReply {
    /// What the first key had that had something.
    First,
    /// The name of that key, and what it had.
    FirstWithKey,
    /// Every key that had something, each with what it had.
    AllWithKeys,
}

/// A running command.
struct Run<'a, R> {
    keyspace: Keyspace<'a, R>,
    context: &'a Context<'a, R>,
}

impl Source {
    fn is_something(&self, reply: &Reply) -> bool {
        let is_nothing = match reply {
            Reply::Nil => true,
            Reply::Array(found) => found.is_empty(),
            _ => false,
        };
        self.replies_always || !is_nothing
    }
}

impl BlockingCommand {
    pub(super) fn check(&self) -> Result<(), Refusal> {
        self.sources.iter().try_for_each(|source| source.operation.check())
    }

    /// The operation that does it without waiting, if it has a single key.
    pub(super) fn without_waiting(&self) -> Option<Operation> {
        if let [source] = &self.sources[..] { Some(source.operation.clone()) } else { None }
    }

    /// The reply of a command with one key if `reply` is that of its operation, and nothing is waited for.
    pub(super) fn reply_at_once(&self, reply: Reply, command: &'static Command) -> Value {
        match self.sources.first() {
            Some(source) if source.is_something(&reply) => {
                if let Reply::Refused(refusal) = reply {
                    return errors::refused(refusal, command);
                }
                let value = value(reply, self.format, command);
                let key = Value::Bulk(source.key.clone());
                match self.reply {
                    BlockingReply::First => value,
                    BlockingReply::FirstWithKey => Value::Array(vec![key, value]),
                    BlockingReply::AllWithKeys => Value::Named(vec![(key, value)]),
                }
            }
            _ => self.nothing(command),
        }
    }

    /// Does it in a transaction, where nothing is waited for.
    pub(super) fn run_atomic(
        &self,
        atomic: &mut Atomic<'_, '_>,
        command: &'static Command,
    ) -> Result<Value, Stop> {
        let mut found = Vec::new();
        for source in &self.sources {
            let reply = atomic.execute(source.operation.clone())?;
            if source.is_something(&reply) {
                let (key, value) =
                    (Value::Bulk(source.key.clone()), value(reply, self.format, command));
                match self.reply {
                    BlockingReply::First => return Ok(value),
                    BlockingReply::FirstWithKey => return Ok(Value::Array(vec![key, value])),
                    BlockingReply::AllWithKeys => found.push((key, value)),
                }
            }
        }
        Ok(if found.is_empty() { self.nothing(command) } else { Value::Named(found) })
    }

    /// The reply when the time is over.
    fn nothing(&self, command: &'static Command) -> Value {
        match self.reply {
            BlockingReply::AllWithKeys => Value::NullArray,
            BlockingReply::First | BlockingReply::FirstWithKey => {
                value(Reply::Nil, self.format, command)
            }
        }
    }

    pub(super) async fn run<R: Requests>(self, context: &Context<'_, R>) -> Value {
        let route = if context.mode == Mode::Redirect { Route::LOCAL } else { Route::LEADER };
        let Keyspace { requests, partitions, .. } = context.keyspace;
        let run = Run { keyspace: Keyspace { requests, partitions, route }, context };
        run.run(self).await.unwrap_or_else(|(key, error)| run.error(&key, &error))
    }
}

/// An error with the key of the operation that failed.
type KeyError = (Bytes, OperationError);

impl<R: Requests> Run<'_, R> {
    async fn run(&self, mut command: BlockingCommand) -> Result<Value, KeyError> {
        let deadline = Deadline::after(command.timeout);
        self.resolve_last_entries(&mut command.sources).await?;
        loop {
            if let Some(reply) = self.try_all(&command).await? {
                return Ok(reply);
            }
            if deadline.has_passed() {
                return Ok(command.nothing(self.context.command));
            }
            let sources = command.sources.iter();
            let sources = sources.map(|source| (source.key.clone(), source.awaited.clone()));
            tokio::select! {
                // Whatever the result, even an error: the next round finds out.
                _ = self.keyspace.wait_for_any(sources, deadline.next_slice()) => {}
                () = self.context.client.gone() => return Ok(command.nothing(self.context.command)),
            }
        }
    }

    /// Tries every source once.
    async fn try_all(&self, command: &BlockingCommand) -> Result<Option<Value>, KeyError> {
        if command.reply == BlockingReply::AllWithKeys {
            return self.collect(command).await;
        }
        for source in &command.sources {
            let Some(reply) = self.try_source(source).await? else { continue };
            let value = value(reply, command.format, self.context.command);
            let with_key = command.reply == BlockingReply::FirstWithKey;
            let key = || Value::Bulk(source.key.clone());
            return Ok(Some(if with_key { Value::Array(vec![key(), value]) } else { value }));
        }
        Ok(None)
    }

    /// What all sources have. One whose partition cannot be reached does not hold up the others.
    async fn collect(&self, command: &BlockingCommand) -> Result<Option<Value>, KeyError> {
        let sources = &command.sources;
        let takes = sources.iter().any(|source| matches!(source.operation, Operation::Write(_)));
        if takes && sources.len() > 1 {
            // The reply has no room for an error beside what was taken, so nothing is taken before all can be reached.
            try_join_all(sources.iter().map(|source| self.has_something(source))).await?;
        }
        let try_source =
            |(position, source)| async move { (position, self.try_source(source).await) };
        let mut replies: FuturesUnordered<_> = sources.iter().enumerate().map(try_source).collect();
        let (mut found, mut unreachable) = (BTreeMap::new(), None);
        loop {
            // What was taken has to be delivered, however long that takes.
            let next = match takes || found.is_empty() {
                true => replies.next().await,
                false => timeout(GRACE, replies.next()).await.unwrap_or_default(),
            };
            let Some((position, reply)) = next else { break };
            match reply {
                Ok(Some(reply)) => {
                    let value = value(reply, command.format, self.context.command);
                    let key = Value::Bulk(sources[position].key.clone());
                    found.insert(position, (key, value));
                }
                Ok(None) => {}
                Err(error) if self.is_unreachable(&error.1) => unreachable = Some(error),
                Err(error) => return Err(error),
            }
        }
        match unreachable {
            Some(error) if found.is_empty() => Err(error),
            _ if found.is_empty() => Ok(None),
            _ => Ok(Some(Value::Named(found.into_values().collect()))),
        }
    }

    /// Takes or reads what a source has now; `None` if it has nothing.
    async fn try_source(&self, source: &Source) -> Result<Option<Reply>, KeyError> {
        // An operation that finds nothing to take would be an entry in the log for nothing.
        if matches!(source.operation, Operation::Write(_))
            && !self.has_something(source).await?
            && !source.replies_always
        {
            return Ok(None);
        }
        let reply = match source.operation.clone() {
            Operation::Write(write) => self.keyspace.write(&source.key, write).await,
            Operation::Read(read) => self.keyspace.read(&source.key, read).await,
        };
        let reply = reply.map_err(|error| (source.key.clone(), error))?;
        // It has nothing if another client was faster.
        Ok(Some(reply).filter(|reply| source.is_something(reply)))
    }

    async fn has_something(&self, source: &Source) -> Result<bool, KeyError> {
        let (key, what) = (source.key.clone(), source.awaited.clone());
        let read = Read::Await { key, what, ms: 0 };
        let found = self.keyspace.read(&source.key, read).await;
        found.map(|reply| reply == Reply::Int(0)).map_err(|error| (source.key.clone(), error))
    }

    /// Replaces [`LAST_ENTRY`] by the id of the last entry now.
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
                let last = self.keyspace.read(&source.key, read).await;
                if let Reply::Bytes(last) = last.map_err(|error| (source.key.clone(), error))? {
                    *id = EntryId::parse(&last, 0).unwrap_or_default();
                    *after = *id;
                }
            }
        }
        Ok(())
    }

    /// Whether the partition could not be reached, so that other keys may still have something.
    fn is_unreachable(&self, error: &OperationError) -> bool {
        let is_request_wrong = matches!(
            error,
            OperationError::Refused(_)
                | OperationError::Failed { error: RequestError::Refused(_), .. }
        );
        self.context.mode == Mode::Proxy && !is_request_wrong
    }

    fn error(&self, key: &[u8], error: &OperationError) -> Value {
        let Context { command, mode, topology, .. } = self.context;
        errors::operation(error, command, Some(flin_state::slot::slot_of(key)), *mode, topology)
    }
}
