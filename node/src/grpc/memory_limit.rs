//! Counts what the calls of clients hold: a request from its first byte, a reply until its last one
//! is taken.
//!
//! HTTP/2 puts a reply into buffers of its own and keeps it there for as long as the client opens
//! no window, so the end of a reply's body says nothing. The bytes themselves do: each frame owns
//! its part of the reservation, and is dropped when it has really been sent.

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
use crate::answer::Answer;

/// Replies are handed to HTTP/2 in frames of this size, so that it shows when a client takes a
/// part.
const FRAME_BYTES: usize = 64 << 10;

/// What a body yields: a frame, an error, or its end.
pub(super) type NextFrame = Option<Result<Frame<Bytes>, Status>>;

/// Makes sure that there is memory for the reply to `request`, of so many bytes.
///
/// # Errors
/// `UNAVAILABLE`: the reply has to be dropped, and asked for later.
pub(super) fn reserve(reservation: Option<&MemoryReservation>, bytes: usize) -> Result<(), Status> {
    reservation.map_or(Ok(()), |reservation| reservation.try_resize(bytes as u64)).map_err(refusal)
}

/// Answers with `message`, if there is memory for it; see [`reserve`].
pub(super) fn respond<T: Message>(
    reservation: Option<&MemoryReservation>,
    message: T,
) -> Answer<T> {
    reserve(reservation, message.encoded_len()).map(|()| Response::new(message))
}

/// The reservation for the reply to a call.
pub(super) fn reservation_of<T>(request: &Request<T>) -> Option<Arc<MemoryReservation>> {
    request.extensions().get::<Arc<MemoryReservation>>().cloned()
}

fn refusal(exhausted: Exhausted) -> Status {
    Status::unavailable(exhausted.to_string())
}

/// Reserves `memory` for every call of a service.
#[derive(Clone)]
pub(super) struct MemoryLimit<S> {
    pub(super) inner: S,
    pub(super) memory: Arc<ClientMemory>,
    /// How long a client may let the node wait for the rest of a request.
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
            // The request is done with, whether or not the client takes the reply.
            drop(request_memory);
            Ok(response.map(|body| {
                Body::new(Outgoing { body, reservation, unsent, bytes: 0, frame: Bytes::new() })
            }))
        })
    }
}

/// A request's body, which is refused when there is no memory for it, or when it does not come.
struct Incoming {
    body: Body,
    reservation: Arc<MemoryReservation>,
    bytes: u64,
    progress_timeout: ProgressTimeout,
    /// Since when the node waits for more, and until when it will.
    waiting: Option<(Instant, Pin<Box<Sleep>>)>,
}

impl http_body::Body for Incoming {
    type Data = Bytes;
    type Error = Status;

    fn poll_frame(self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<NextFrame> {
        let Incoming { body, reservation, bytes, progress_timeout, waiting } = self.get_mut();
        let Poll::Ready(frame) = Pin::new(body).poll_frame(cx) else {
            // A client that has sent nothing yet holds nothing.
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
            reservation.try_resize(*bytes).map_err(refusal)?;
            progress_timeout.sent(data.len() as u64);
            progress_timeout.acknowledged(data.len() as u64);
        }
        Poll::Ready(frame)
    }

    fn is_end_stream(&self) -> bool {
        self.body.is_end_stream()
    }
}

/// A reply's body. The reservation lasts until the client has taken all of it.
struct Outgoing {
    body: Body,
    reservation: Arc<MemoryReservation>,
    unsent: Option<Arc<UnsentBytes>>,
    bytes: u64,
    /// What of the present frame is not handed over yet.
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

/// A part of a reply that the client has not taken yet.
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
