//! Accepts connections up to a limit, and closes connections whose clients do not read their
//! replies.

use std::io;
use std::pin::Pin;
use std::sync::{Arc, OnceLock};
use std::task::{Context, Poll};
use std::time::Duration;

use flin_dispatch::client_memory::ClientMemory;
use futures::{Stream, TryStreamExt as _};
use tokio::io::{AsyncRead, AsyncWrite, ReadBuf};
use tokio::time::{Interval, MissedTickBehavior, interval};
use tonic::transport::server::Connected;
use tonic::{Request, Status};
use tracing::info;

use super::unsent_bytes::UnsentBytes;
use crate::api::listener::{Listener, Origin, Socket};

/// How many times per `stall` period a connection's unsent bytes are checked.
const CHECKS_PER_STALL: u32 = 6;

/// A connection that is closed if its client stops reading replies.
pub(super) struct Admitted {
    stream: Socket,
    unsent: Arc<UnsentBytes>,
    checks: Interval,
    memory: Arc<ClientMemory>,
}

/// Accepts connections from `listener`. While `connections_max` connections are open, new ones wait
/// in the operating system's backlog. A client that leaves its replies unread for `stall` is
/// disconnected.
pub(super) fn accept(
    listener: Listener,
    connections_max: usize,
    stall: Duration,
    memory: Arc<ClientMemory>,
) -> impl Stream<Item = io::Result<Admitted>> {
    listener.sockets(connections_max).into_stream().map_ok(move |stream| {
        let mut checks = interval(stall / CHECKS_PER_STALL);
        checks.set_missed_tick_behavior(MissedTickBehavior::Delay);
        let unsent = Arc::new(UnsentBytes::new(stall));
        let memory = memory.clone();
        Admitted { stream, unsent, checks, memory }
    })
}

/// Rejects a call on a plaintext connection while TLS is required.
pub(super) fn reject_plaintext(request: Request<()>) -> Result<Request<()>, Status> {
    let connection = request.extensions().get::<ConnectionInfo>();
    connection.map_or(Ok(()), |connection| connection.origin.check_call()).map(|()| request)
}

impl Admitted {
    /// Fails once the client has kept the node waiting for too long. The task that is reading or
    /// writing is woken for each check.
    fn poll_progress_timeout(&mut self, cx: &mut Context<'_>) -> io::Result<()> {
        while self.checks.poll_tick(cx).is_ready() {
            if let Some(bytes) = self.unsent.overdue() {
                info!(
                    peer = %self.stream.origin().address,
                    bytes,
                    reason = "it is not reading its replies",
                    "disconnected a client"
                );
                self.memory.record_slow_client();
                return Err(io::ErrorKind::TimedOut.into());
            }
        }
        Ok(())
    }
}

/// A request extension that describes the request's connection.
#[derive(Clone)]
pub(super) struct ConnectionInfo {
    pub(super) origin: Origin,
    /// The user who made the connection's first call.
    pub(super) user: Arc<OnceLock<String>>,
    pub(super) unsent: Arc<UnsentBytes>,
}

impl Connected for Admitted {
    type ConnectInfo = ConnectionInfo;

    fn connect_info(&self) -> ConnectionInfo {
        let origin = self.stream.origin().clone();
        ConnectionInfo { origin, user: Arc::default(), unsent: self.unsent.clone() }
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
        self.poll_progress_timeout(cx)?;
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
