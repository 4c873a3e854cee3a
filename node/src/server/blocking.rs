//! Runs blocking work on the data directory outside the runtime's worker threads.

use super::ServerError;
use super::data::DataError;

/// Runs `work` on a thread that may block.
pub(super) async fn run_blocking<T: Send + 'static>(
    work: impl FnOnce() -> Result<T, DataError> + Send + 'static,
) -> Result<T, ServerError> {
    let done = tokio::task::spawn_blocking(work).await;
    Ok(done.map_err(|error| ServerError::Start(error.into()))??)
}
