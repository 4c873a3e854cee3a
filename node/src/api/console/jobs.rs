//! API calls about a job, which is a message that is identified by the ID that its producer gave
//! it.

use bytes::Bytes;
use flin_data::operation::{MessageDescription, QueueRead, QueueWrite};
use flin_dispatch::keyspace::reply::parse;
use serde::Deserialize;
use serde_json::json;

use super::call::{Call, Target};
use super::error::{ApiError, ApiResult};
use super::queues::to_json;
use super::text::Text;

#[derive(Deserialize)]
#[serde(rename_all = "camelCase")]
pub(super) struct JobRequest {
    #[serde(flatten)]
    queue: Target,
    job_id: Text,
}

pub(super) async fn find(call: &Call, request: JobRequest) -> ApiResult {
    Ok(to_json(&load(call, request).await?, None, call.console.reader.now_ms()))
}

pub(super) async fn download(call: &Call, request: JobRequest) -> ApiResult<Bytes> {
    Ok(load(call, request).await?.payload.unwrap_or_default())
}

pub(super) async fn cancel(call: &Call, request: JobRequest) -> ApiResult {
    let key = call.key_for("q.cancel", &request.queue)?;
    call.audit("q.cancel", &request.queue.name.0);

    let keyspace = call.console.reader.keyspace()?;
    let cancel = QueueWrite::Cancel { job_id: request.job_id.0 };
    match parse::<u64>(keyspace.queues().write(&key, cancel).await?)? {
        0 => Err(unknown_job()),
        _ => Ok(json!({})),
    }
}

async fn load(call: &Call, request: JobRequest) -> ApiResult<MessageDescription> {
    let key = call.key_for("q.find", &request.queue)?;
    let reader = &call.console.reader;
    let find = QueueRead::Find { job_id: request.job_id.0 };
    let reply = reader.limited(&key, reader.keyspace()?.queues().read(&key, find)).await?;
    parse::<Option<_>>(reply)?.ok_or_else(unknown_job)
}

fn unknown_job() -> ApiError {
    ApiError::not_found(
        "the queue has no job with this ID. The job may have finished, or the queue may have \
         forgotten an ID that was not added as unique",
    )
}
