//! Implements [`Store`] on top of a transaction's rows. Its futures are always ready immediately.

use std::cell::RefCell;

use bytes::Bytes;
use flin_data::operation::{Read, Refusal, Reply, Write};
use flin_storage::ids::{FeatureLevel, Timestamp};

use super::Store;
use super::queues::Queues;
use super::topics::Topics;
use crate::command::environment::Environment;
use crate::command::procedure::{Procedure, QueueAction, TopicAction};
use crate::command::tx::{HandlerStop, Result, Tx};

struct InTransaction<'r, 'a, 't> {
    tx: RefCell<&'r mut Tx<'a, 't>>,
    now: Timestamp,
    environment: &'a dyn Environment,
}

/// Runs `action` on the queue at `key`. Inside a transaction, the action never waits for messages.
pub(crate) fn on_queue(tx: &mut Tx, key: Bytes, action: QueueAction) -> Result<Reply> {
    if tx.is_dry() {
        return Ok(tx.defer(Procedure::Queue(key, action))?.remove(0).accepted()?);
    }
    let queues = Queues { chosen: tx.shard, store: InTransaction::new(tx)? };
    pollster::block_on(queues.run(&key, action))
}

/// Runs `action` on the topic at `key`.
pub(crate) fn on_topic(tx: &mut Tx, key: Bytes, action: TopicAction) -> Result {
    if tx.is_dry() {
        return Err(HandlerStop::NeedsProcedure(Procedure::Topic(key, action).into()));
    }
    let topics = Topics { chosen: tx.shard, store: InTransaction::new(tx)? };
    pollster::block_on(topics.run(&key, action))
}

impl<'r, 'a, 't> InTransaction<'r, 'a, 't> {
    fn new(tx: &'r mut Tx<'a, 't>) -> Result<Self> {
        let now = tx.transaction()?.now();
        let environment = tx.environment()?;
        Ok(InTransaction { tx: tx.into(), now, environment })
    }
}

impl Store for InTransaction<'_, '_, '_> {
    type Error = HandlerStop;

    fn as_rejection(error: &HandlerStop) -> Option<Refusal> {
        if let HandlerStop::Refused(refusal) = error { Some(*refusal) } else { None }
    }

    fn error_after_steps(error: HandlerStop, has_changed: bool) -> HandlerStop {
        error.rollback_if_changed(has_changed)
    }

    fn collect_step_results<T>(results: Vec<Result<T>>) -> Result<Vec<T>> {
        let mut done = Vec::with_capacity(results.len());
        let mut refusal = None;
        for result in results {
            match result {
                Ok(reply) => done.push(reply),
                Err(HandlerStop::Refused(reason)) => {
                    refusal = refusal.or(Some(HandlerStop::Refused(reason)))
                }
                Err(stop) => return Err(stop),
            }
        }

        let has_changed = !done.is_empty();
        refusal.map_or(Ok(done), |stop| Err(stop.rollback_if_changed(has_changed)))
    }

    fn now(&self) -> Timestamp {
        self.now
    }

    fn feature_level(&self) -> FeatureLevel {
        self.environment.feature_level()
    }

    async fn write(&self, write: Write) -> Result<Reply> {
        self.tx.borrow_mut().write(write)
    }

    async fn write_if(
        &self,
        conditions: Vec<(Read, Reply)>,
        writes: Vec<Write>,
    ) -> Result<Option<Vec<Reply>>> {
        let mut tx = self.tx.borrow_mut();
        for (read, expected) in conditions {
            if tx.transaction()?.read(read)? != expected {
                return Ok(None);
            }
        }
        writes.into_iter().map(|write| tx.apply(write)).collect::<Result<_>>().map(Some)
    }

    async fn read(&self, read: Read) -> Result<Reply> {
        self.tx.borrow_mut().read(read)
    }

    async fn read_all(&self, reads: Vec<Read>) -> Result<Vec<Reply>> {
        reads.into_iter().map(|read| self.tx.borrow_mut().read(read)).collect()
    }

    async fn read_committed(&self, read: Read) -> Result<Reply> {
        read.check()?;
        self.tx.borrow_mut().read_committed(read)
    }
}
