//! The producers, which push numbered messages and retry each push until the queue replies.

use anyhow::Result;
use flin_check::queue::Action;
use tokio::time::sleep;

use super::recording_client::{RecordingClient, RequestLog, Stage};

/// Pushes messages to the queues in turn until the draining stage begins.
///
/// # Errors
/// Fails if a push is rejected or never answered.
pub(super) async fn push(mut client: RecordingClient<'_>, producer: u32) -> Result<RequestLog> {
    let state = client.state;
    for number in 0_u32.. {
        if state.stage.get() != Stage::Pushing {
            break;
        }
        let queue = &state.queues[(producer + number) as usize % state.queues.len()];
        let name = format!("{producer}.{number}");
        // A retry uses the same id and payload, which lets the queue recognize it as a duplicate.
        let payload = state.payload(&name);
        let parts: [&[u8]; 5] = [b"Q.PUSH", b"ID", name.as_bytes(), b"VALUES", &payload];
        client.record(queue, &name, &parts, |id| Action::Push { id }).await?;
        sleep(state.think).await;
    }
    Ok(client.log)
}
