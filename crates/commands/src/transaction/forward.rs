//! Sends the transactions of a pipeline, whole, to the node that leads their keys, and runs those of other nodes.
//!
//! The leader replies to as many as have committed. It *hands back* the others, undone, and the client's node runs them as an
//! optimistic transaction. That happens if a transaction needs the client's node: it publishes, which is ordered only from there,
//! it is refused a right, which is logged there, it changes the stored scripts, or it is so slow that it may be killed. It also
//! happens if the replies are too large for one message.
//!
//! A request that was sent is never sent again: if its reply is lost, the outcome is unknown.

use std::sync::Arc;

use bytes::{Bytes, BytesMut};
use flin_acl::User;
use flin_data::database::Database;
use flin_data::operation::Reply;
use flin_groups::routing::requests::{BatchResult, RequestError, Requests, Topology};
use flin_proto::peer::{self, ForwardedTransactions};
use flin_resp::commands::{self, Group};
use flin_resp::{Protocol, Value};
use flin_storage::ids::PartitionId;
use prost::Message as _;

use super::call::Call;
use super::exec::{Exec, Step};
use super::jobs;
use super::request::{Content, TransactionRequest};
use super::submission::{Origin, Submission};
use crate::{Mode, Services, errors};

/// Larger transactions stay on the client's node.
const REQUEST_BYTES_MAX: usize = 1 << 20;

/// Lets another node run `requests` if that is the better place. Returns the encoded replies of the first ones; the others are not
/// done.
///
/// # Errors
/// [`RequestError::Unknown`] if they may take effect.
pub(super) async fn send(
    cluster: &impl Requests,
    topology: &Topology,
    submission: &Submission,
    requests: &[TransactionRequest],
) -> Result<Vec<Bytes>, RequestError> {
    let Services { handed_back, scripting, clock, transactions, .. } = &*submission.services;
    let Some(partition) =
        destination(topology, requests, || transactions.is_contended()).filter(|_| {
            submission.mode == Mode::Proxy
                && !scripting.was_just_flushed(&**clock)
                && !requests.iter().any(|request| handed_back.skips(request.kind))
        })
    else {
        return Ok(Vec::new());
    };
    let Some(message) = submission.user().and_then(|user| encode(user, requests)) else {
        return Ok(Vec::new());
    };
    let replies = cluster.forward_transactions(partition, message).await?;
    match requests.get(replies.len()) {
        Some(refused) => handed_back.record(refused.kind, true),
        None => handed_back.record(requests[0].kind, false),
    }

    let is_whole = replies.len() <= requests.len();
    let bytes = |reply| if let Reply::Bytes(bytes) = reply { Some(bytes) } else { None };
    let replies = replies.into_iter().map(bytes).collect::<Option<_>>().filter(|_| is_whole);
    replies.ok_or_else(|| RequestError::Unknown("the reply of the leader is malformed".into()))
}

/// The partition whose leader should run `requests`, unless that is this node.
///
/// Requests over several groups stay, and share a commit with those of this node's other clients: `MSET` is a quarter slower otherwise.
/// But the scripts of a job queue begin with the same key. So while this node `is_contended` they meet on one node, and stop conflicting.
fn destination(
    topology: &Topology,
    requests: &[TransactionRequest],
    is_contended: impl Fn() -> bool,
) -> Option<PartitionId> {
    let first = topology.partition_of(requests.first()?.keys.first()?)?;
    let is_script = matches!(&requests[0].content, Content::Call(call) if call.command.group == Group::Scripting);
    let keys = requests.iter().flat_map(|request| &request.keys);
    let stays = topology.leads(first)
        || requests.iter().any(|request| request.keys.is_empty())
        || (topology.spans_groups(keys) && !(is_script && is_contended()));
    (!stays).then_some(first)
}

/// Runs the transactions of `message`, which another node has forwarded to the leader of `partition`. Returns the encoded replies
/// of the first ones.
///
/// # Errors
/// [`RequestError::NotLeader`], and then nothing is done.
pub async fn serve_forwarded(
    cluster: &impl Requests,
    services: &Arc<Services>,
    partition: PartitionId,
    message: Bytes,
) -> BatchResult {
    let topology = cluster.topology();
    if !topology.leads(partition) {
        return Err(RequestError::NotLeader { leader: topology.leader_of(partition) });
    }
    // A newer node may know other commands and rules.
    let Some((user, requests)) = decode(message) else { return Ok(Vec::new()) };
    let protocols = Vec::from_iter(requests.iter().map(|request| request.protocol));
    let (replies, are_handed_back) = (services.memory.reservation(), false.into());
    let origin = Origin::Peer { user, replies, are_handed_back };
    let submission = Arc::new(Submission::new(services.clone(), origin, Mode::Proxy));

    let (mut replies, error) = jobs::run_all(cluster, &topology, &submission, requests).await;
    if let Some(error) = error {
        replies.resize(protocols.len(), errors::failed(&error, true, None, Mode::Proxy, &topology));
    }
    let mut out = BytesMut::with_capacity(replies.iter().map(Value::approximate_bytes).sum());
    let encoded = |(reply, protocol): (Value, Protocol)| {
        reply.encode(protocol, &mut out);
        Reply::Bytes(out.split().freeze())
    };
    Ok(replies.into_iter().zip(protocols).map(encoded).collect())
}

/// `None` if they are too large, or an `EXEC` has a command that the client's connection has answered.
fn encode(user: &User, requests: &[TransactionRequest]) -> Option<Bytes> {
    let encode_call = |call: &Call| peer::Call {
        database: call.database.number().into(),
        arguments: call.arguments.clone(),
    };
    let encode_request = |request: &TransactionRequest| {
        let is_resp3 = request.protocol == Protocol::Resp3;
        let (is_exec, calls, watched) = match &request.content {
            Content::Call(call) => (false, vec![encode_call(call)], Vec::new()),
            Content::Exec(exec) if exec.calls().count() == exec.steps.len() => {
                let watched = exec.watched.iter().cloned();
                let watched = watched.map(|(key, mark)| peer::WatchedKey { key, mark });
                (true, exec.calls().map(encode_call).collect(), watched.collect())
            }
            Content::Exec(_) | Content::RolledBack(_) => return None,
        };
        Some(peer::Transaction { is_exec, is_resp3, calls, watched })
    };
    let transactions = requests.iter().map(encode_request).collect::<Option<_>>()?;
    let message = ForwardedTransactions { rights: user.rights(), transactions };
    (message.encoded_len() <= REQUEST_BYTES_MAX).then(|| message.encode_to_vec().into())
}

fn decode(message: Bytes) -> Option<(User, Vec<TransactionRequest>)> {
    let ForwardedTransactions { rights, transactions } =
        ForwardedTransactions::decode(message).ok()?;
    let decode_call = |peer::Call { database, arguments }| {
        let command =
            commands::find(arguments.first()?).filter(|it| it.accepts(arguments.len()))?;
        Some(Call { command, database: Database::new(database.into())?, arguments })
    };
    let decode_request = |peer::Transaction { is_exec, is_resp3, mut calls, watched }| {
        let content = if is_exec {
            let steps = calls.into_iter().map(|call| decode_call(call).map(Step::Call));
            let watched = watched.into_iter().map(|it| (it.key, it.mark)).collect();
            Content::Exec(Exec { steps: steps.collect::<Option<_>>()?, watched })
        } else {
            Content::Call(decode_call(calls.pop()?)?)
        };
        let protocol = if is_resp3 { Protocol::Resp3 } else { Protocol::Resp2 };
        Some(TransactionRequest::new(content, protocol))
    };
    let requests = transactions.into_iter().map(decode_request).collect::<Option<_>>()?;
    Some((User::default().with(&rights).ok()?, requests))
}
