//! Accounts for the memory that client calls hold. A request is charged from its first byte, and a
//! reply is charged until the client has read its last byte.
//!
//! HTTP/2 moves a reply into its own buffers and keeps it there until the client opens its flow
//! control window, so reaching the end of the reply body does not mean that the reply has been
//! sent. Instead, each frame owns its share of the reservation and is dropped only when it has
//! actually been sent.

use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll};
use std::time::Duration;

use bytes::Bytes;
use flin_dispatch::client_memory::{ClientMemory, Exhausted, MemoryReservation, progress_timeout};
use flin_groups::snapshot::ProgressTimeout;
use http_body::Frame;
use prost::Message;
use tokio::time::{Instant, Sleep, sleep};
use tonic::body::Body;
use tonic::codegen::http;
use tonic::{Request, Response, Status};
use tower::Service;

use super::connections::ConnectionInfo;
use super::unsent_bytes::UnsentBytes;
use crate::answer::GrpcResult;

/// The size of the frames in which replies are passed to HTTP/2, which makes a client's partial
/// progress observable.
const FRAME_BYTES: usize = 64 << 10;

/// The result of polling a body: a frame, an error, or the end of the body.
pub(super) type NextFrame = Option<Result<Frame<Bytes>, Status>>;

/// Reserves memory for a reply of `bytes` bytes.
///
/// # Errors
/// Returns `UNAVAILABLE` if there is not enough memory. The reply must then be dropped, and the
/// client has to retry later.
pub(super) fn reserve(reservation: Option<&MemoryReservation>, bytes: usize) -> Result<(), Status> {
    reservation
        .map_or(Ok(()), |reservation| reservation.try_resize(bytes as u64))
        .map_err(out_of_memory_status)
}

/// Responds with `message` if there is enough memory for it. See [`reserve`].
pub(super) fn respond<T: Message>(
    reservation: Option<&MemoryReservation>,
    message: T,
) -> GrpcResult<T> {
    reserve(reservation, message.encoded_len()).map(|()| Response::new(message))
}

/// Returns the reservation for a call's reply.
pub(super) fn reservation_of<T>(request: &Request<T>) -> Option<Arc<MemoryReservation>> {
    request.extensions().get::<Arc<MemoryReservation>>().cloned()
}

fn out_of_memory_status(exhausted: Exhausted) -> Status {
    Status::unavailable(exhausted.to_string())
}

/// Middleware that reserves `memory` for every call to a service.
#[derive(Clone)]
pub(super) struct MemoryLimit<S> {
    pub(super) inner: S,
    pub(super) memory: Arc<ClientMemory>,
    /// How long a client may keep the node waiting for the rest of a request.
    pub(super) stall: Duration,
}

impl<S> Service<http::Request<Body>> for MemoryLimit<S>
where
    S: Service<http::Request<Body>, Response = http::Response<Body>>,
    S::Future: Send + 'static,
{
    type Response = http::Response<Body>;
    type Error = S::Error;
    type Future = Pin<Box<dyn Future<Output = Result<Self::Response, S::Error>> + Send>>;

    fn poll_ready(&mut self, cx: &mut Context<'_>) -> Poll<Result<(), S::Error>> {
        self.inner.poll_ready(cx)
    }

    fn call(&mut self, mut request: http::Request<Body>) -> Self::Future {
        let request_memory = Arc::new(self.memory.reservation());
        let reservation = Arc::new(self.memory.reservation());
        let unsent = request.extensions().get::<ConnectionInfo>().map(|info| info.unsent.clone());
        request.extensions_mut().insert(reservation.clone());

        let request = request.map(|body| {
            let reservation = request_memory.clone();
            let progress_timeout = progress_timeout(self.stall);
            Body::new(Incoming { body, reservation, bytes: 0, progress_timeout, waiting: None })
        });

        let answer = self.inner.call(request);
        Box::pin(async move {
            let response = answer.await?;
            // Release the request's memory now, whether or not the client reads the reply.
            drop(request_memory);
            Ok(response.map(|body| {
                Body::new(Outgoing { body, reservation, unsent, bytes: 0, frame: Bytes::new() })
            }))
        })
    }
}

/// A request body that fails if there is not enough memory for it or if it does not arrive in time.
struct Incoming {
    body: Body,
    reservation: Arc<MemoryReservation>,
    bytes: u64,
    progress_timeout: ProgressTimeout,
    /// The time at which the node started waiting for more data, and the timer for that wait.
    waiting: Option<(Instant, Pin<Box<Sleep>>)>,
}

impl http_body::Body for Incoming {
    type Data = Bytes;
    type Error = Status;

    fn poll_frame(self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<NextFrame> {
        let Incoming { body, reservation, bytes, progress_timeout, waiting } = self.get_mut();
        let Poll::Ready(frame) = Pin::new(body).poll_frame(cx) else {
            // A client that has not sent anything yet holds no memory, so it needs no timeout.
            if *bytes == 0 {
                return Poll::Pending;
            }
            let wait = || (Instant::now(), Box::pin(sleep(progress_timeout.left())));
            let (_, end) = waiting.get_or_insert_with(wait);
            return end.as_mut().poll(cx).map(|()| {
                Some(Err(Status::deadline_exceeded("the rest of the request did not come in time")))
            });
        };

        if let Some((since, _)) = waiting.take() {
            progress_timeout.waited(since.elapsed());
        }
        if let Some(Ok(frame)) = &frame
            && let Some(data) = frame.data_ref()
        {
            *bytes += data.len() as u64;
            reservation.try_resize(*bytes).map_err(out_of_memory_status)?;
            progress_timeout.sent(data.len() as u64);
            progress_timeout.acknowledged(data.len() as u64);
        }
        Poll::Ready(frame)
    }

    fn is_end_stream(&self) -> bool {
        self.body.is_end_stream()
    }
}

/// A reply body. Its reservation is held until the client has read the whole body.
struct Outgoing {
    body: Body,
    reservation: Arc<MemoryReservation>,
    unsent: Option<Arc<UnsentBytes>>,
    bytes: u64,
    /// The part of the current frame that has not been passed on yet.
    frame: Bytes,
}

impl http_body::Body for Outgoing {
    type Data = Bytes;
    type Error = Status;

    fn poll_frame(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<NextFrame> {
        if self.frame.is_empty() {
            let frame = std::task::ready!(Pin::new(&mut self.body).poll_frame(cx));
            match frame.map(|frame| frame.map(Frame::into_data)) {
                Some(Ok(Ok(data))) => self.frame = data,
                Some(Ok(Err(trailers))) => return Poll::Ready(Some(Ok(trailers))),
                Some(Err(status)) => return Poll::Ready(Some(Err(status))),
                None => return Poll::Ready(None),
            }
            self.bytes += self.frame.len() as u64;
            self.reservation.resize(self.bytes.max(self.reservation.bytes()));
        }

        let part = self.frame.len().min(FRAME_BYTES);
        let bytes = self.frame.split_to(part);
        if let Some(unsent) = &self.unsent {
            unsent.queued(part as u64);
        }
        let owner = UnsentFrame {
            bytes,
            _reservation: self.reservation.clone(),
            unsent: self.unsent.clone(),
        };
        Poll::Ready(Some(Ok(Frame::data(Bytes::from_owner(owner)))))
    }

    fn is_end_stream(&self) -> bool {
        self.frame.is_empty() && self.body.is_end_stream()
    }
}

/// A part of a reply that the client has not read yet.
struct UnsentFrame {
    bytes: Bytes,
    _reservation: Arc<MemoryReservation>,
    unsent: Option<Arc<UnsentBytes>>,
}

impl AsRef<[u8]> for UnsentFrame {
    fn as_ref(&self) -> &[u8] {
        &self.bytes
    }
}

impl Drop for UnsentFrame {
    fn drop(&mut self) {
        if let Some(unsent) = &self.unsent {
            unsent.sent(self.bytes.len() as u64);
        }
    }
}
