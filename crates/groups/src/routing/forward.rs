//! Requests that one node takes in for a partition that another leads.

use bytes::Bytes;
use flin_data::Malformed;
use flin_data::operation::{Read, Reply, Write};
pub use flin_proto::peer::forward_request::Request as Run;
use flin_proto::peer::forward_result::Result as Outcome;
use flin_storage::guarded_bytes::attach_guard;
use flin_storage::ids::{GroupId, NodeId};
use tokio::sync::oneshot;

use crate::mailbox::Groups;
use crate::routing::in_flight::LARGE_BYTES;
use crate::routing::requests::{BatchResult, RequestError};

/// A run of operations on its way to a peer.
pub struct Forwarded {
    /// The meta group, or the [first group](PartitionId::first_group) of the partition, whichever
    /// group has that now.
    pub group: GroupId,
    /// The encoded operations.
    pub run: Run,
    /// Where the outcome goes. Dropped, it says that the request never left this node.
    pub answer: oneshot::Sender<Result<Outcome, Lost>>,
}

/// Why there is no outcome.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Lost {
    /// It never left this node.
    NotSent,
    /// It left, and the connection broke before the outcome came.
    Sent,
}

/// The way to the leaders on other nodes.
pub trait Forward: Send + Sync + 'static {
    /// Queues a request for `node`; gives it back when it cannot be taken.
    fn forward(&self, node: NodeId, request: Forwarded) -> Result<(), Forwarded>;
}

/// Does what another node has forwarded, if the group is led here; tells honestly how that ended.
/// Commands are not known in this crate, so the caller has to `run_part`.
pub async fn serve<F: Future<Output = BatchResult>>(
    groups: &Groups,
    group: u32,
    body: Option<Run>,
    run_part: impl FnOnce(Bytes) -> F,
) -> Outcome {
    let malformed = |what: String| Outcome::Refused(format!("malformed forwarded request: {what}"));
    let group = u16::try_from(group).ok().map(GroupId);
    match (group.and_then(GroupId::first_partition), body) {
        (Some(partition), Some(Run::Write(bytes))) => match Write::decode_all(bytes) {
            Ok(writes) => outcome(groups.write(partition, writes).await),
            Err(error) => malformed(error.to_string()),
        },
        (Some(partition), Some(Run::Read(bytes))) => match Read::decode_all(bytes) {
            Ok(reads) => outcome(groups.read(partition, reads).await),
            Err(error) => malformed(error.to_string()),
        },
        (_, Some(Run::Part(bytes))) => outcome(run_part(bytes).await),
        (_, Some(Run::Positions(question))) => {
            outcome(Ok(groups.partitions.answer_positions(&question)))
        }
        (None, Some(Run::Change(json))) if group == Some(GroupId::META) => {
            match serde_json::from_slice(&json) {
                Ok(change) => outcome(groups.change(change).await.map(|()| vec![Reply::Ok])),
                Err(error) => malformed(error.to_string()),
            }
        }
        // Below feature level 4, a node of 0.4.0 falls back to a retired kind of request until it
        // has a report from this node. This reply makes it retry, and it then sends a part.
        (Some(_), None) => outcome(Err(RequestError::NotLeader { leader: None })),
        _ => malformed("no operation of a known kind".into()),
    }
}

/// The replies as they cross the wire. Large ones are kept until then, since they are counted for
/// as long.
fn encoded(replies: Vec<Reply>) -> Bytes {
    let bytes = Reply::encode_all(&replies);
    if bytes.len() < LARGE_BYTES { bytes } else { attach_guard(bytes, replies) }
}

/// A result as it crosses the wire.
pub fn outcome(result: BatchResult) -> Outcome {
    match result {
        Ok(replies) => Outcome::Reply(encoded(replies)),
        Err(RequestError::NotLeader { leader }) => Outcome::NotLeader(leader.unwrap_or_default().0),
        Err(RequestError::TryLater(words)) => Outcome::TryLater(words),
        Err(RequestError::NoSpace(words)) => Outcome::NoSpace(words),
        Err(RequestError::Unknown(words)) => Outcome::Unknown(words),
        Err(RequestError::Refused(words)) => Outcome::Refused(words),
    }
}

/// The inverse of [`outcome`].
///
/// # Errors
/// If the replies cannot be decoded.
pub fn result_of(outcome: Outcome) -> Result<BatchResult, Malformed> {
    Ok(match outcome {
        Outcome::Reply(bytes) => Ok(Reply::decode_all(bytes)?),
        Outcome::NotLeader(0) => Err(RequestError::NotLeader { leader: None }),
        Outcome::NotLeader(node) => Err(RequestError::NotLeader { leader: Some(NodeId(node)) }),
        Outcome::TryLater(words) => Err(RequestError::TryLater(words)),
        Outcome::NoSpace(words) => Err(RequestError::NoSpace(words)),
        Outcome::Unknown(words) => Err(RequestError::Unknown(words)),
        Outcome::Refused(words) => Err(RequestError::Refused(words)),
    })
}
