//! Accepts connections, up to a limit, and closes those whose client reads no replies.

use std::io;
use std::net::SocketAddr;
use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll};
use std::time::Duration;

use futures::Stream;
use tokio::io::{AsyncRead, AsyncWrite, ReadBuf};
use tokio::net::{TcpListener, TcpStream};
use tokio::sync::{OwnedSemaphorePermit, Semaphore};
use tokio::time::{Interval, MissedTickBehavior, interval};
use tonic::transport::server::Connected;
use tracing::{info, warn};

use super::unsent_bytes::UnsentBytes;
use crate::client_memory::ClientMemory;

/// How long to wait when the system has no descriptor left for another connection.
const ACCEPT_PAUSE: Duration = Duration::from_millis(100);

/// How many times per `stall` the unsent bytes of a connection are checked.
const CHECKS_PER_STALL: u32 = 6;

/// A connection with its permit of the connection limit.
pub(super) struct Admitted {
    stream: TcpStream,
    peer: SocketAddr,
    unsent: Arc<UnsentBytes>,
    checks: Interval,
    memory: Arc<ClientMemory>,
    _permit: OwnedSemaphorePermit,
}

/// The connections that come to `listener`. While `connections_max` of them are open, the next ones wait
/// in the system's queue. A client that lets its replies wait for `stall` is disconnected.
pub(super) fn accept(
    listener: TcpListener,
    connections_max: usize,
    stall: Duration,
    memory: Arc<ClientMemory>,
) -> impl Stream<Item = io::Result<Admitted>> {
    let permits = Arc::new(Semaphore::new(connections_max.min(Semaphore::MAX_PERMITS)));
    let admit = move |stream: TcpStream, peer, permit| {
        let _ = stream.set_nodelay(true);
        let mut checks = interval(stall / CHECKS_PER_STALL);
        checks.set_missed_tick_behavior(MissedTickBehavior::Delay);
        let (unsent, memory) = (Arc::new(UnsentBytes::new(stall)), memory.clone());
        Admitted { stream, peer, unsent, checks, memory, _permit: permit }
    };
    futures::stream::unfold((listener, permits, admit), async |(listener, permits, admit)| {
        let permit = permits.clone().acquire_owned().await.expect("the semaphore is never closed");
        loop {
            match listener.accept().await {
                Ok((stream, peer)) => {
                    return Some((Ok(admit(stream, peer, permit)), (listener, permits, admit)));
                }
                Err(error) => {
                    warn!(%error, "cannot accept a gRPC connection");
                    tokio::time::sleep(ACCEPT_PAUSE).await;
                }
            }
        }
    })
}

impl Admitted {
    /// Fails once the client has let the node wait for too long. Whoever reads or writes is woken for it.
    fn poll_progress_timeout(&mut self, cx: &mut Context<'_>) -> io::Result<()> {
        while self.checks.poll_tick(cx).is_ready() {
            if let Some(bytes) = self.unsent.overdue() {
                info!(peer = %self.peer, bytes, reason = "it takes no replies", "let a client go");
                self.memory.record_slow_client();
                return Err(io::ErrorKind::TimedOut.into());
            }
        }
        Ok(())
    }
}

impl Connected for Admitted {
    type ConnectInfo = Arc<UnsentBytes>;

    fn connect_info(&self) -> Self::ConnectInfo {
        self.unsent.clone()
    }
}

impl AsyncRead for Admitted {
    fn poll_read(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        buffer: &mut ReadBuf<'_>,
    ) -> Poll<io::Result<()>> {
        self.poll_progress_timeout(cx)?;
        Pin::new(&mut self.stream).poll_read(cx, buffer)
    }
}

impl AsyncWrite for Admitted {
    fn poll_write(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        bytes: &[u8],
    ) -> Poll<io::Result<usize>> {
        self.poll_progress_timeout(cx)?;
        Pin::new(&mut self.stream).poll_write(cx, bytes)
    }

    fn poll_flush(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.stream).poll_flush(cx)
    }

    fn poll_shutdown(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.stream).poll_shutdown(cx)
    }

    fn poll_write_vectored(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        slices: &[io::IoSlice<'_>],
    ) -> Poll<io::Result<usize>> {
        self.poll_progress_timeout(cx)?;
        Pin::new(&mut self.stream).poll_write_vectored(cx, slices)
    }

    fn is_write_vectored(&self) -> bool {
        self.stream.is_write_vectored()
    }
}
