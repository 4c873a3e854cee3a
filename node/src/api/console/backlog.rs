//! Reports the backlog of a queue or consumer group to autoscalers such as KEDA. The backlog is
//! read afresh for every request.

use axum::Router;
use axum::extract::{ConnectInfo, Path, State};
use axum::http::HeaderMap;
use axum::response::Response;
use axum::routing::get;
use bytes::Bytes;
use flin_data::operation::{QueueLengths, QueueRead, QueueSettings, Refusal};
use flin_dispatch::keyspace::OperationError;
use flin_dispatch::keyspace::reply::parse;
use serde_json::json;

use super::error::{ApiError, ApiResult};
use super::{Console, ConsoleSlot};
use crate::api::listener::Origin;

/// Returns the HTTP port's routes under `/backlog`.
pub(crate) fn routes(slot: ConsoleSlot) -> Router {
    Router::new()
        .route("/backlog/queues/{queue}", get(queue_backlog))
        .route("/backlog/topics/{topic}/{group}", get(consumer_group_backlog))
        .with_state(slot)
}

/// Returns a queue's backlog. It includes leased messages, so that the autoscaler does not stop the
/// last worker in the middle of a job. It excludes ready messages that the queue's settings keep
/// workers from taking, because more workers would not help with those.
async fn queue_backlog(
    State(slot): State<ConsoleSlot>,
    ConnectInfo(origin): ConnectInfo<Origin>,
    Path(queue): Path<String>,
    headers: HeaderMap,
) -> ApiResult<Response> {
    let call = Console::of(&slot)?.authenticate(&origin, &headers)?;
    let queue = Bytes::from(queue);
    call.check(&[b"q.len", &queue])?;

    let queues = call.console.reader.keyspace()?.queues();
    let settings: QueueSettings = parse(queues.read(&queue, QueueRead::Settings).await?)?;
    let lengths = queues.read(&queue, QueueRead::Lengths).await?;
    let QueueLengths { ready, leased, delayed, dead } = parse(lengths)?;
    let body = json!({
        "backlog": (ready + leased).min(settings.lease_limit()).max(leased),
        "ready": ready,
        "leased": leased,
        "delayed": delayed,
        "dead": dead,
    });
    call.console.respond("application/json", body.to_string().into())
}

/// Returns a consumer group's backlog. If the group does not exist yet, all entries count as
/// backlog, so that the autoscaler starts its first member.
async fn consumer_group_backlog(
    State(slot): State<ConsoleSlot>,
    ConnectInfo(origin): ConnectInfo<Origin>,
    Path((topic, group)): Path<(String, String)>,
    headers: HeaderMap,
) -> ApiResult<Response> {
    let call = Console::of(&slot)?.authenticate(&origin, &headers)?;
    let topic = Bytes::from(topic);
    call.check(&[b"t.group", &topic, group.as_bytes()])?;

    let topics = call.console.reader.keyspace()?.topics();
    let backlog: u64 = match topics.groups(&topic, Some(group.into())).await {
        Err(OperationError::Refused(Refusal::NoGroup)) => {
            let found = topics
                .describe(&topic)
                .await?
                .ok_or_else(|| ApiError::invalid(Refusal::NoTopic))?;
            found.shards.iter().map(|(_, shard)| shard.entries).sum()
        }
        groups => groups?.iter().flat_map(|group| &group.lags).sum(),
    };
    call.console.respond("application/json", json!({ "backlog": backlog }).to_string().into())
}
