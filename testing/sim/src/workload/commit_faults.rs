//! Injects faults into individual messages between a transaction coordinator and its participants.
//!
//! A commit only takes milliseconds, so a plan's faults rarely hit a particular step of it.

use std::cell::{Cell, RefCell};
use std::collections::BTreeMap;
use std::rc::Rc;
use std::sync::Arc;

use flin_data::operation::{Read, Write};
use flin_data::transaction::TransactionWrite;
use flin_groups::routing::requests::{
    Batch, BatchResult, Operations, RequestError, Requests, Route, Topology,
};
use flin_groups::routing::router::Router;
use flin_storage::ids::PartitionId;
use tokio::sync::{mpsc, oneshot};
use tokio_util::sync::CancellationToken;

use crate::prng::Prng;
use crate::runtime::{Owner, Spawner, Time};

/// The duration of a stall. It is longer than partitions remember a transaction's outcome.
const STALL_US: u64 = 35_000_000;

/// The number of injected faults, by protocol step and kind.
pub type CommitCoverage = BTreeMap<(&'static str, CommitFault), u64>;

/// A fault that affects one of a coordinator's messages.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum CommitFault {
    /// The coordinator dies instead of sending the message. Its messages to other partitions still
    /// arrive.
    KillBefore,
    /// The coordinator dies after the message has been executed.
    KillAfter,
    /// The message is rejected.
    Refuse,
    /// The message is lost, and the connection breaks.
    LoseRequest,
    /// The reply is lost, and the connection breaks after a delay.
    LoseReply,
    /// The connection breaks, and the message arrives afterwards.
    ArriveLate,
    /// The message is delayed.
    DelayRequest,
    /// The reply is delayed.
    DelayReply,
}

impl CommitFault {
    /// The number of fault kinds.
    pub const KINDS: usize = 8;

    fn random(prng: &mut Prng) -> Self {
        match prng.below(20) {
            0 => CommitFault::KillBefore,
            1 => CommitFault::KillAfter,
            2 => CommitFault::Refuse,
            3 => CommitFault::LoseRequest,
            4..7 => CommitFault::LoseReply,
            7..10 => CommitFault::ArriveLate,
            10..18 => CommitFault::DelayRequest,
            _ => CommitFault::DelayReply,
        }
    }
}

/// A router whose requests pass through a [`FaultInjector`].
#[derive(Clone)]
pub(super) struct FaultyRouter {
    router: Router,
    messages: mpsc::Sender<(Batch, oneshot::Sender<BatchResult>)>,
}

impl Requests for FaultyRouter {
    async fn run(
        &self,
        partition: PartitionId,
        operations: Operations,
        route: Route,
    ) -> BatchResult {
        // A read that a local follower may serve is not a message to a participant, so it gets no
        // faults.
        if route.stale_reads {
            return self.router.run(partition, operations, route).await;
        }

        let (reply, result) = oneshot::channel();
        let _ = self.messages.send((Batch { partition, operations, route }, reply)).await;
        result.await.unwrap_or_else(|_| Err(RequestError::Unknown("the connection broke".into())))
    }

    fn topology(&self) -> Arc<Topology> {
        self.router.topology()
    }
}

/// Delivers one coordinator's messages, and injects faults into them.
#[derive(Clone)]
pub(super) struct FaultInjector {
    pub router: Router,
    pub time: Time,
    pub prng: Prng,
    /// Whether a stall has yet to be injected. A stall is a single delay that lasts longer than
    /// partitions remember a transaction's outcome.
    pub stalls: Rc<Cell<bool>>,
    /// A token that is cancelled when the coordinator dies, either alone or with its node.
    pub killed: CancellationToken,
    pub coverage: Rc<RefCell<CommitCoverage>>,
}

impl FaultInjector {
    /// Starts delivering messages, in tasks that belong to `owner`.
    pub fn start(mut self, spawner: &Spawner, owner: Owner) -> FaultyRouter {
        let (messages, mut sent) = mpsc::channel(64);
        let router = FaultyRouter { router: self.router.clone(), messages };
        let deliveries = spawner.clone();
        let guard = self.killed.clone().drop_guard();
        spawner.spawn(owner, async move {
            let _guard = guard;
            while let Some((batch, reply)) = sent.recv().await {
                let injector = FaultInjector { prng: self.prng.fork(), ..self.clone() };
                deliveries.spawn(owner, injector.deliver(batch, reply));
            }
        });
        router
    }

    /// Delivers one message, possibly with a fault. Dropping `reply` simulates a broken connection.
    async fn deliver(mut self, batch: Batch, reply: oneshot::Sender<BatchResult>) {
        match self.choose_fault(&batch.operations) {
            None => drop(reply.send(self.send(batch).await)),
            Some(CommitFault::KillBefore) => self.killed.cancel(),
            Some(CommitFault::KillAfter) => {
                let _ = self.send(batch).await;
                self.killed.cancel();
            }
            Some(CommitFault::Refuse) => {
                drop(reply.send(Err(RequestError::TryLater("overload".into()))))
            }
            Some(CommitFault::LoseRequest) => {}
            Some(CommitFault::LoseReply) => {
                let _ = self.send(batch).await;
                self.delay().await;
            }
            Some(CommitFault::ArriveLate) => {
                drop(reply);
                self.delay().await;
                let _ = self.send(batch).await;
            }
            Some(CommitFault::DelayRequest) => {
                self.delay().await;
                let _ = reply.send(self.send(batch).await);
            }
            Some(CommitFault::DelayReply) => {
                let result = self.send(batch).await;
                self.delay().await;
                let _ = reply.send(result);
            }
        }
    }

    fn choose_fault(&mut self, operations: &Operations) -> Option<CommitFault> {
        let (step, percent) = step_and_fault_percent(operations);
        let fault = self.prng.percent(percent).then(|| CommitFault::random(&mut self.prng))?;
        *self.coverage.borrow_mut().entry((step, fault)).or_default() += 1;
        Some(fault)
    }

    async fn send(&self, batch: Batch) -> BatchResult {
        self.router.run_all(vec![batch]).await.remove(0)
    }

    /// Waits long enough that other messages or resolvers have probably overtaken this message.
    async fn delay(&mut self) {
        let delay_us = match self.prng.below(10) {
            0 if self.stalls.replace(false) => STALL_US,
            0..2 => self.prng.range(1_000_000, 2_800_000),
            2..6 => self.prng.below(100_000),
            _ => self.prng.below(10_000),
        };
        self.time.sleep(delay_us).await;
    }
}

/// Returns a message's protocol step, and the percentage of that step's messages that get a fault.
/// `Forget` has no step of its own, because it is sent along with other writes.
fn step_and_fault_percent(operations: &Operations) -> (&'static str, u64) {
    match operations {
        Operations::Reads(reads)
            if matches!(reads[..], [Read::Version { .. } | Read::VersionSince { .. }, ..]) =>
        {
            ("validate", 50)
        }
        Operations::Reads(_) => ("fetch", 4),
        Operations::Writes(writes) => match writes.last() {
            Some(Write::Transaction { write: TransactionWrite::Lock { .. }, .. }) => ("lock", 10),
            Some(Write::Transaction { write: TransactionWrite::Stage(_), .. }) => ("stage", 15),
            Some(Write::Transaction { write, .. }) if write.participants().is_some() => {
                ("prepare", 35)
            }
            Some(Write::Transaction { write: TransactionWrite::Inquire { .. }, .. }) => {
                ("inquire", 50)
            }
            _ => ("finish", 25),
        },
    }
}
