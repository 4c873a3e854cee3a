//! Confirms a leader for linearizable reads, without a clock and without the Raft thread.
//!
//! # The problem
//!
//! A read must see every write that was acknowledged before the read arrived. A leader has all
//! these writes unless another leader has been elected in the meantime. No clock can rule that out,
//! because a hypervisor can pause a machine together with its clocks. Raft's read index rules it
//! out with a round of heartbeats, but the Raft threads at both ends may be waiting for a sync.
//!
//! # The argument
//!
//! A later leader needs the votes of a majority, and a replica publishes its
//! [term](super::standing) before it sends any message in that term. Suppose that each replica of
//! some majority was still in the leader's term at some instant *after* the read arrived. Any two
//! majorities overlap, so no later leader had been elected when the read arrived.
//!
//! The leader itself is one of that majority. It learns the terms of the others in two ways:
//!
//! ```text
//! client -> follower: GET                         client -> leader: GET
//!           follower -> leader: GET, "I am in 7"            leader -> follower: "your term?"
//!           follower <- leader: the value                   leader <- follower: "I am in 7"
//! client <- follower: the value                   client <- leader: the value
//! ```
//!
//! With three voters, a forwarded read thus needs no further message. Otherwise, all waiting reads
//! of a group [share](super::shared_query) one round of *term queries*, which the other nodes
//! answer from the published term.
//!
//! # What the argument depends on
//!
//! - **The leader has applied an entry of its own term,** so its readers see the writes of earlier
//!   leaders. It makes each of its own writes visible before it acknowledges that write.
//! - **No membership change is under way,** so the majorities overlap. The worker withdraws the
//!   leader's standing before it sends a change to any follower.
//! - **A transfer needs no special care,** because the new leader needs votes like any other.
//! - **A handover needs none either.** Another group takes a partition over only after every
//!   replica has stopped serving it, and a term counts only for the group that serves it here.
//!
//! A read that cannot be confirmed in this way uses a read index, which also reports the errors.

use std::collections::BTreeMap;
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, Mutex};
use std::time::Duration;

use flin_proto::peer::{ReplicaTerm, TermQuestion};
use flin_storage::feature_level::FeatureLevel;
use flin_storage::ids::{GroupId, NodeId, PartitionId};
use flin_storage::mutex::lock;
use futures::StreamExt;
use futures::future::join_all;
use futures::stream::FuturesUnordered;
use tokio::sync::oneshot;

use crate::clock::with_timeout;
use crate::read::batches::ReadAccess;
use crate::read::lease::{Lease, Role};
use crate::read::local::LocalReader;
use crate::read::partitions::{Partitions, is_leased};
use crate::read::shared_query::SharedQuery;
use crate::read::standing::{Standing, others_needed, term_from_reply};
use crate::routing::forward::{Forward, Forwarded, Run, decode_outcome};

/// How long a round waits for the voters that it asked first, before it asks the others.
const ASK_ALL_AFTER: Duration = Duration::from_millis(5);
/// One in this many rounds asks all voters immediately, so that the nearest ones are found.
const ASK_ALL_EVERY: u64 = 128;
/// How long a round waits for all voters, before its reads use a read index instead.
const ROUND_TIMEOUT: Duration = Duration::from_millis(500);

/// Proof that a replica was its group's latest leader when certain reads arrived. It covers only
/// those reads, and only while the replica keeps its role.
#[derive(Clone, Copy)]
pub struct LeadershipProof(Role);

/// A leader's rounds of term queries.
#[derive(Default)]
pub(crate) struct Rounds {
    shared: SharedQuery<(), Option<LeadershipProof>>,
    count: AtomicU64,
    /// The nodes whose answers completed the last round. The next round asks them first.
    quickest: Mutex<Vec<NodeId>>,
}

impl Partitions {
    /// Returns the term of the local replica of each group that serves one of `partitions`. A
    /// leader may use these terms only for reads that arrived before this call.
    pub(crate) fn terms(&self, partitions: impl Iterator<Item = PartitionId>) -> Vec<ReplicaTerm> {
        let mut terms: Vec<ReplicaTerm> = Vec::new();
        for partition in partitions {
            let Some(group) = self.group_of(partition) else { continue };
            if terms.iter().any(|term| term.group == u32::from(group.0)) {
                continue;
            }
            if let Some((standing, _)) = self.lease(partition).and_then(|lease| lease.standing()) {
                terms.push(standing.replica_term());
            }
        }
        terms
    }

    /// Returns a proof if this node leads `partition`, and forms a majority with the replicas whose
    /// `terms` came with a forwarded request. The proof covers the reads of that request.
    pub(crate) fn prove_leadership(
        &self,
        partition: PartitionId,
        terms: &[ReplicaTerm],
    ) -> Option<LeadershipProof> {
        if terms.is_empty() {
            return None;
        }
        let (standing, role) = self.lease(partition)?.standing()?;
        standing.has_majority(terms).then_some(LeadershipProof(role))
    }

    /// Returns the [access](Partitions::leader_access) to each group of `partitions` that this node
    /// leads. Each group is confirmed once, with the help of the other replicas' `terms`.
    pub(super) async fn leader_accesses(
        &self,
        partitions: &[(PartitionId, GroupId)],
        terms: &[ReplicaTerm],
    ) -> BTreeMap<GroupId, ReadAccess> {
        let mut representatives = BTreeMap::new();
        for &(partition, group) in partitions {
            representatives.entry(group).or_insert(partition);
        }

        let confirm = async |(group, partition)| {
            let proof = self.prove_leadership(partition, terms);
            Some((group, self.leader_access(partition, proof).await?))
        };
        join_all(representatives.into_iter().map(confirm)).await.into_iter().flatten().collect()
    }

    /// Returns the access with which this node, as the leader of `partition`, may answer the reads
    /// that arrived before this call. Returns `None` if they need a read index.
    pub(crate) async fn leader_access(
        &self,
        partition: PartitionId,
        proof: Option<LeadershipProof>,
    ) -> Option<ReadAccess> {
        let reader = self.reader()?;
        let now_us = reader.clock.boot_us();
        if self.with_replica(partition, |_, lease| is_leased(lease, now_us))? {
            return Some(ReadAccess::Lease);
        }
        if let Some(LeadershipProof(role)) = proof
            && self.role(partition) == Some(role)
        {
            return Some(ReadAccess::Confirmed(role));
        }
        // A read index also renews the lease, which serves the reads that follow.
        if reader.lease_reads {
            return None;
        }

        let lease = self.lease(partition)?;
        let round = |()| self.run_round(reader, partition, &lease);
        let LeadershipProof(role) = lease.rounds.shared.ask(|()| {}, round).await?;
        Some(ReadAccess::Confirmed(role))
    }

    fn lease(&self, partition: PartitionId) -> Option<Arc<Lease>> {
        self.with_replica(partition, |_, lease| lease.clone())
    }

    /// Asks other voters for their terms until a majority has confirmed this node's leadership.
    async fn run_round(
        &self,
        reader: &LocalReader,
        partition: PartitionId,
        lease: &Lease,
    ) -> Option<LeadershipProof> {
        let (standing, role) = lease.standing()?;
        let peers = self.peers()?;
        if !reader.cluster_view.topology().allows(FeatureLevel::SIXTH) {
            return None;
        }

        reader.confirmation_rounds.inc();
        let round = collect_terms(reader, &*peers, partition, &standing, &lease.rounds);
        let quickest = with_timeout(&*reader.clock, ROUND_TIMEOUT, round).await??;
        *lock(&lease.rounds.quickest) = quickest;
        Some(LeadershipProof(role))
    }
}

/// Returns the nodes that form a majority with the leader of `standing`, or `None` if all voters
/// have been asked in vain. Each query costs both nodes CPU time, so at first only as many voters
/// are asked as a majority needs.
async fn collect_terms(
    reader: &LocalReader,
    peers: &dyn Forward,
    partition: PartitionId,
    standing: &Standing,
    rounds: &Rounds,
) -> Option<Vec<NodeId>> {
    let others = standing.other_voters.as_deref()?;
    let mut unasked: Vec<NodeId> = others.values().copied().collect();
    {
        let quickest = lock(&rounds.quickest);
        unasked.sort_by_key(|node| !quickest.contains(node));
    }

    let mut first = others_needed(others);
    if rounds.count.fetch_add(1, Ordering::Relaxed).is_multiple_of(ASK_ALL_EVERY) {
        first = unasked.len();
    }
    let ask = |node| ask_term(peers, node, partition);
    let mut pending: FuturesUnordered<_> = unasked.drain(..first).map(ask).collect();

    let mut terms = Vec::new();
    let mut answered = Vec::new();
    while !standing.has_majority(&terms) {
        let answer = if unasked.is_empty() {
            pending.next().await?
        } else {
            with_timeout(&*reader.clock, ASK_ALL_AFTER, pending.next()).await.flatten().flatten()
        };

        match answer {
            Some((node, term)) => {
                terms.push(term);
                answered.push(node);
            }
            None => pending.extend(unasked.drain(..).map(ask)),
        }
    }
    Some(answered)
}

/// Asks `node` for the term of its replica of `partition`.
async fn ask_term(
    peers: &dyn Forward,
    node: NodeId,
    partition: PartitionId,
) -> Option<(NodeId, ReplicaTerm)> {
    let (answer, outcome) = oneshot::channel();
    let run = Run::Term(TermQuestion {});
    let request = Forwarded { group: partition.first_group(), run, terms: Vec::new(), answer };
    peers.forward(node, request).ok()?;

    let replies = decode_outcome(outcome.await.ok()?.ok()?).ok()?.ok()?;
    Some((node, term_from_reply(replies.first()?)?))
}
