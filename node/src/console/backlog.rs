//! The work that waits in a queue or for a consumer group, read anew for each request. Autoscalers
//! such as KEDA ask for it.

use axum::Router;
use axum::extract::{ConnectInfo, Path, State};
use axum::http::HeaderMap;
use axum::response::Response;
use axum::routing::get;
use bytes::Bytes;
use flin_data::operation::{QueueLengths, QueueRead, Refusal};
use flin_dispatch::keyspace::OperationError;
use flin_dispatch::keyspace::reply::parse;
use serde_json::json;

use super::error::{ApiError, ApiResult};
use super::{Console, ConsoleSlot};
use crate::listener::Origin;

/// The routes of the HTTP port below `/backlog`.
pub(crate) fn routes(slot: ConsoleSlot) -> Router {
    Router::new()
        .route("/backlog/queues/{queue}", get(of_queue))
        .route("/backlog/topics/{topic}/{group}", get(of_group))
        .with_state(slot)
}

/// Leased messages count, so that the last worker is not stopped during a job.
async fn of_queue(
    State(slot): State<ConsoleSlot>,
    ConnectInfo(origin): ConnectInfo<Origin>,
    Path(queue): Path<String>,
    headers: HeaderMap,
) -> ApiResult<Response> {
    let call = Console::of(&slot)?.authenticate(&origin, &headers)?;
    let queue = Bytes::from(queue);
    call.check(&[b"q.len", &queue])?;
    let lengths = call.console.reader.keyspace()?.queues().read(&queue, QueueRead::Lengths).await?;
    let QueueLengths { ready, leased, delayed, dead } = parse(lengths)?;
    let body = json!({ "backlog": ready + leased, "ready": ready, "leased": leased, "delayed": delayed, "dead": dead });
    call.console.respond("application/json", body.to_string().into())
}

/// A group that does not exist yet has all entries before it, so that its first member is started.
async fn of_group(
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
