//! Forwarding of requests that one node receives for a partition led by another node.

use bytes::Bytes;
use flin_data::Malformed;
use flin_data::operation::{Read, Reply, Write};
use flin_meta::Change;
pub use flin_proto::peer::forward_request::Request as Run;
use flin_proto::peer::forward_result::Result as Outcome;
use flin_proto::peer::{ForwardRequest, ReplicaTerm};
use flin_storage::guarded_bytes::attach_guard;
use flin_storage::ids::{GroupId, NodeId};
use tokio::sync::oneshot;

use crate::mailbox::Groups;
use crate::read::confirmation::LeadershipProof;
use crate::read::standing::term_into_reply;
use crate::routing::in_flight::LARGE_BYTES;
use crate::routing::requests::{BatchResult, RequestError};

/// A sequence of operations to be forwarded to a peer.
pub struct Forwarded {
    /// The meta group, or the partition's [first group](PartitionId::first_group), regardless of
    /// which group currently owns the partition.
    pub group: GroupId,
    /// The encoded operations.
    pub run: Run,
    /// The terms of this node's replicas, with which the leader can confirm reads.
    pub terms: Vec<ReplicaTerm>,
    /// The channel for the outcome. Dropping it signals that the request never left this node.
    pub answer: oneshot::Sender<Result<Outcome, Lost>>,
}

impl Forwarded {
    /// Splits the request into its message, which gets the given `id`, and its channel.
    pub fn into_message(self, id: u64) -> (ForwardRequest, oneshot::Sender<Result<Outcome, Lost>>) {
        let Forwarded { group, run, terms, answer } = self;
        (ForwardRequest { id, group: group.0.into(), request: Some(run), terms }, answer)
    }
}

/// The reason why a forwarded request has no outcome.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Lost {
    /// The request never left this node.
    NotSent,
    /// The request was sent, but the connection broke before the outcome arrived.
    Sent,
}

/// A transport for sending requests to leaders on other nodes.
pub trait Forward: Send + Sync + 'static {
    /// Queues a request for `node`. Returns the request if it cannot be queued.
    fn forward(&self, node: NodeId, request: Forwarded) -> Result<(), Forwarded>;
}

/// Executes a request that another node has forwarded, provided that this node leads the group, and
/// reports the exact outcome. This crate does not know about commands, so the caller supplies
/// `run_batch` to execute request batches.
pub async fn serve<F: Future<Output = BatchResult>>(
    groups: &Groups,
    request: ForwardRequest,
    run_batch: impl FnOnce(Bytes, Option<LeadershipProof>) -> F,
) -> Outcome {
    let malformed = |what: String| Outcome::Refused(format!("malformed forwarded request: {what}"));
    let ForwardRequest { group, request, terms, .. } = request;
    let group = u16::try_from(group).ok().map(GroupId);
    let partition = group.and_then(GroupId::first_partition);
    let proof = || groups.partitions.prove_leadership(partition?, &terms);

    match (partition, request) {
        (Some(partition), Some(Run::Write(bytes))) => match Write::decode_all(bytes) {
            Ok(writes) => outcome(groups.write(partition, writes).await),
            Err(error) => malformed(error.to_string()),
        },
        (Some(partition), Some(Run::Read(bytes))) => match Read::decode_all(bytes) {
            Ok(reads) => outcome(groups.read_with_proof(partition, reads, proof()).await),
            Err(error) => malformed(error.to_string()),
        },
        (_, Some(Run::Part(bytes))) => outcome(run_batch(bytes, proof()).await),
        (_, Some(Run::Positions(question))) => {
            outcome(Ok(groups.partitions.answer_positions(&question, &terms).await))
        }
        (Some(partition), Some(Run::Term(_))) => {
            let terms = groups.partitions.terms([partition].into_iter());
            outcome(Ok(terms.into_iter().map(term_into_reply).collect()))
        }
        (None, Some(Run::Change(json))) if group == Some(GroupId::META) => {
            match serde_json::from_slice(&json) {
                // A founding at an unknown level would stop every replica that applies it.
                Ok(Change::Form { .. }) => malformed("only the leader founds a cluster".into()),
                Ok(change) => outcome(groups.change(change).await.map(|()| vec![Reply::Ok])),
                Err(error) => malformed(error.to_string()),
            }
        }
        _ => malformed("no operation of a known kind".into()),
    }
}

/// Encodes replies for the wire. Large replies are kept alive until they have been sent, so that
/// they count as in flight until then.
fn encode_replies(replies: Vec<Reply>) -> Bytes {
    let bytes = Reply::encode_all(&replies);
    if bytes.len() < LARGE_BYTES { bytes } else { attach_guard(bytes, replies) }
}

/// Converts a result to its wire format.
pub fn outcome(result: BatchResult) -> Outcome {
    match result {
        Ok(replies) => Outcome::Reply(encode_replies(replies)),
        Err(RequestError::NotLeader { leader }) => Outcome::NotLeader(leader.unwrap_or_default().0),
        Err(RequestError::TryLater(message)) => Outcome::TryLater(message),
        Err(RequestError::NoSpace(message)) => Outcome::NoSpace(message),
        Err(RequestError::Unknown(message)) => Outcome::Unknown(message),
        Err(RequestError::Refused(message)) => Outcome::Refused(message),
    }
}

/// Performs the inverse of [`outcome`].
///
/// # Errors
/// Fails if the replies cannot be decoded.
pub fn decode_outcome(outcome: Outcome) -> Result<BatchResult, Malformed> {
    Ok(match outcome {
        Outcome::Reply(bytes) => Ok(Reply::decode_all(bytes)?),
        Outcome::NotLeader(0) => Err(RequestError::NotLeader { leader: None }),
        Outcome::NotLeader(node) => Err(RequestError::NotLeader { leader: Some(NodeId(node)) }),
        Outcome::TryLater(message) => Err(RequestError::TryLater(message)),
        Outcome::NoSpace(message) => Err(RequestError::NoSpace(message)),
        Outcome::Unknown(message) => Err(RequestError::Unknown(message)),
        Outcome::Refused(message) => Err(RequestError::Refused(message)),
    })
}
