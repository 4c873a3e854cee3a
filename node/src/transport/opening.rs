//! Deadlines for opening streams that have none once they are open.
//!
//! A call that is made just as its connection closes may never return (hyper#4122), and keep-alives
//! have ended with the connection. Without a deadline, this node would not speak to that peer
//! again.

use std::time::Duration;

use tonic::Status;

/// Longer than a keep-alive takes to fail, which has the better message.
const OPEN_TIMEOUT: Duration = Duration::from_secs(8);

/// The result of a call that returns as soon as its stream is open.
pub(crate) async fn open<T>(call: impl Future<Output = Result<T, Status>>) -> Result<T, Status> {
    let opened = tokio::time::timeout(OPEN_TIMEOUT, call).await;
    opened.unwrap_or_else(|_| Err(Status::unavailable("the stream did not open in time")))
}

/// The result of a call that returns only at the end of its stream. That counts as open once
/// `opened` returns.
pub(super) async fn open_and_run<T>(
    call: impl Future<Output = Result<T, Status>>,
    opened: impl Future<Output = ()>,
) -> Result<T, Status> {
    tokio::select! {
        result = call => result,
        Err(status) = open(async { opened.await; Ok(()) }) => Err(status),
    }
}

#[cfg(test)]
mod tests {
    use std::future::pending;

    use super::*;

    #[tokio::test(start_paused = true)]
    async fn call_that_never_opens_its_stream_fails() {
        let status = open_and_run::<()>(pending(), pending()).await.unwrap_err();
        assert_eq!(status.code(), tonic::Code::Unavailable);
    }

    #[tokio::test(start_paused = true)]
    async fn open_stream_has_no_deadline() {
        let call = async {
            tokio::time::sleep(100 * OPEN_TIMEOUT).await;
            Ok(7)
        };
        assert_eq!(open_and_run(call, async {}).await.unwrap(), 7);
    }
}
