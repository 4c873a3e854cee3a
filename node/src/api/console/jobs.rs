//! API calls about a job, which is a message that is identified by the ID that its producer gave
//! it.

use bytes::Bytes;
use flin_data::operation::{MessageDescription, QueueWrite, Write, queue_shard_key};
use flin_dispatch::keyspace::reply::parse;
use flin_storage::ids::FeatureLevel;
use serde::Deserialize;
use serde_json::json;

use super::call::{Call, Target};
use super::error::{ApiError, ApiResult};
use super::messages::to_json;
use super::text::Text;

#[derive(Deserialize)]
#[serde(rename_all = "camelCase")]
pub(super) struct JobRequest {
    #[serde(flatten)]
    queue: Target,
    job_id: Text,
    /// For a cancellation, the id of the message that the page has shown.
    id: Option<String>,
}

pub(super) async fn find(call: &Call, request: JobRequest) -> ApiResult {
    let (shard, message) = load(call, "q.find", &request).await?;
    Ok(to_json(&message, None, shard, call.console.reader.now_ms()))
}

pub(super) async fn download(call: &Call, request: JobRequest) -> ApiResult<Bytes> {
    let (_, message) = load(call, "q.find", &request).await?;
    Ok(message.payload.unwrap_or_default())
}

/// Cancels the message that the page has shown. A user who may not see the job has only named its
/// ID, and cancels all messages that have it.
pub(super) async fn cancel(call: &Call, request: JobRequest) -> ApiResult {
    let (shard, current) = load(call, "q.cancel", &request).await?;
    if request.id.as_ref().is_some_and(|shown| *shown != current.id.to_string()) {
        return Err(ApiError::conflict("a newer job has this ID now, so nothing was removed"));
    }

    let key = call.key_to_change("q.cancel", &request.queue).await?;
    let reader = &call.console.reader;
    let keyspace = reader.keyspace()?;
    let job_id = request.job_id.0;
    let reply = if request.id.is_none() {
        keyspace.queues().write(&key, QueueWrite::Cancel { job_id }).await?
    } else if reader.allows(FeatureLevel::SIXTH) {
        let write = QueueWrite::CancelOne { job_id, id: current.id };
        keyspace.write(Write::Queue { key: queue_shard_key(&key, shard), write }).await?
    } else {
        return Err(ApiError::invalid("finalize the cluster's upgrade first, or use Q.CANCEL"));
    };

    match parse::<u64>(reply)? {
        0 => Err(unknown_job()),
        _ => Ok(json!({})),
    }
}

/// Returns the job's shard and description, if the user may run `command` on its queue.
async fn load(
    call: &Call,
    command: &str,
    request: &JobRequest,
) -> ApiResult<(u32, MessageDescription)> {
    let key = call.key_for(command, &request.queue)?;
    let reader = &call.console.reader;
    let queues = reader.keyspace()?.queues();
    reader.limited(&key, queues.find(&key, &request.job_id.0)).await?.ok_or_else(unknown_job)
}

fn unknown_job() -> ApiError {
    ApiError::not_found(
        "the queue has no job with this ID. The job may have finished, or the queue may have \
         forgotten an ID that was not added as unique",
    )
}
