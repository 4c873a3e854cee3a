//! An established connection on one of the node's ports.

use std::io::{self, ErrorKind, IoSlice};
use std::pin::Pin;
use std::task::{Context, Poll, ready};
use std::time::Duration;

use derive_more::{Deref, DerefMut};
use flin_dispatch::client_memory::ConnectionMemory;
use flin_tls::{Refusal, Stream, is_handshake};
use tokio::io::{AsyncRead, AsyncWrite, ReadBuf};
use tokio::sync::OwnedSemaphorePermit;
use tokio::time::Instant;
use tonic::transport::server::Connected;

use super::port::{Origin, PortKind, resp_error};

/// How long in-flight calls on a plaintext gRPC connection may continue once TLS becomes required.
const PLAINTEXT_DRAIN_TIMEOUT: Duration = Duration::from_secs(10);

/// An established connection, which is counted in the metrics for as long as it is open.
#[derive(Deref, DerefMut)]
pub(crate) struct Socket {
    #[deref]
    #[deref_mut]
    stream: Stream,
    origin: Origin,
    /// Whether this is a plaintext connection that has not been read from yet. While TLS is off,
    /// its client may still turn out to be attempting a handshake.
    is_unread: bool,
    /// Whether this is a plaintext gRPC connection. Its streams never end on their own, so it may
    /// have to be closed forcibly.
    may_be_cut: bool,
    cut_at: Option<Instant>,
    _memory: Option<ConnectionMemory>,
    _permit: Option<OwnedSemaphorePermit>,
}

impl Socket {
    pub(super) fn new(stream: Stream, origin: Origin, memory: Option<ConnectionMemory>) -> Socket {
        origin.gauge().inc();
        let is_unread = origin.is_plain;
        let may_be_cut = is_unread && matches!(origin.port.kind, PortKind::Grpc | PortKind::Peer);
        Socket {
            stream,
            origin,
            is_unread,
            may_be_cut,
            cut_at: None,
            _memory: memory,
            _permit: None,
        }
    }

    /// Holds `permit` until the connection is closed.
    pub(super) fn with_permit(mut self, permit: OwnedSemaphorePermit) -> Socket {
        self._permit = Some(permit);
        self
    }

    pub(crate) fn origin(&self) -> &Origin {
        &self.origin
    }

    /// Fails once TLS has been required for `PLAINTEXT_DRAIN_TIMEOUT`. Keep-alive pings ensure that
    /// idle connections reach this check too.
    fn check_mode(&mut self) -> io::Result<()> {
        if !self.origin.lacks_tls() {
            self.cut_at = None;
            return Ok(());
        }
        let now = Instant::now();
        if now >= *self.cut_at.get_or_insert(now + PLAINTEXT_DRAIN_TIMEOUT) {
            return Err(io::Error::new(ErrorKind::PermissionDenied, Refusal::Plain));
        }
        Ok(())
    }

    /// Fails if a connection's first bytes are a TLS handshake. If they were treated as an
    /// incomplete request, the client would wait forever.
    #[cold]
    fn reject_tls_handshake(&mut self, bytes: &[u8]) -> io::Result<()> {
        self.is_unread = false;
        if is_handshake(bytes) {
            self.origin.record(Refusal::Off);
            let _ = self.stream.try_write(resp_error(Refusal::Off).as_bytes());
            return Err(io::Error::new(ErrorKind::InvalidData, Refusal::Off));
        }
        Ok(())
    }
}

impl Drop for Socket {
    fn drop(&mut self) {
        self.origin.gauge().dec();
    }
}

impl Connected for Socket {
    type ConnectInfo = Origin;

    fn connect_info(&self) -> Origin {
        self.origin.clone()
    }
}

impl AsyncRead for Socket {
    #[inline]
    fn poll_read(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        buffer: &mut ReadBuf<'_>,
    ) -> Poll<io::Result<()>> {
        if self.may_be_cut {
            self.check_mode()?;
        }
        ready!(Pin::new(&mut self.stream).poll_read(cx, buffer))?;
        Poll::Ready(if self.is_unread {
            self.reject_tls_handshake(buffer.filled())
        } else {
            Ok(())
        })
    }
}

impl AsyncWrite for Socket {
    fn poll_write(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        bytes: &[u8],
    ) -> Poll<io::Result<usize>> {
        Pin::new(&mut self.stream).poll_write(cx, bytes)
    }

    fn poll_write_vectored(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        slices: &[IoSlice<'_>],
    ) -> Poll<io::Result<usize>> {
        Pin::new(&mut self.stream).poll_write_vectored(cx, slices)
    }

    fn is_write_vectored(&self) -> bool {
        self.stream.is_write_vectored()
    }

    fn poll_flush(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.stream).poll_flush(cx)
    }

    fn poll_shutdown(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.stream).poll_shutdown(cx)
    }
}
