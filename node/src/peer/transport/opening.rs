//! Applies a deadline to opening a stream, without limiting how long the stream stays open.
//!
//! A call that is made just as its connection closes may never return (hyper#4122), and keep-alives
//! do not help because they stop with the connection. Without a deadline, this node would never
//! talk to that peer again.

use std::time::Duration;

use tonic::Status;

/// The deadline for opening a stream. It is longer than the keep-alive timeout, because a failed
/// keep-alive gives a better error message.
const OPEN_TIMEOUT: Duration = Duration::from_secs(8);

/// Applies the deadline to a call that returns as soon as its stream is open.
pub(crate) async fn open<T>(call: impl Future<Output = Result<T, Status>>) -> Result<T, Status> {
    let opened = tokio::time::timeout(OPEN_TIMEOUT, call).await;
    opened.unwrap_or_else(|_| Err(Status::unavailable("the stream did not open in time")))
}

/// Applies the deadline to a call that only returns when its stream ends. The stream counts as open
/// once `opened` resolves.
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
