//! Lets the same code exchange messages through a gRPC call or through its [link](super::link).

use std::future::poll_fn;
use std::task::Waker;

use prost::Message;
use tokio::io::{AsyncRead, AsyncWrite, ReadHalf, WriteHalf};
use tokio::sync::mpsc;
use tonic::Streaming;

use super::frames::{FrameReader, FrameWriter};

/// The receiving half of a call, or of a link on a socket of type `S`.
pub(super) enum Receiver<M, S> {
    Call(Box<Streaming<M>>),
    Link(FrameReader<ReadHalf<S>>),
}

/// The sending half of a call, or of a link on a socket of type `S`.
pub(super) enum Sender<M, S> {
    /// The only sender for the call's stream.
    Call(mpsc::Sender<M>),
    Link(FrameWriter<WriteHalf<S>>),
}

/// Divides the `socket` of a link into its halves.
pub(super) fn split<In, Out, S: AsyncRead + AsyncWrite>(
    socket: S,
) -> (Receiver<In, S>, Sender<Out, S>) {
    let (reading, writing) = tokio::io::split(socket);
    (Receiver::Link(FrameReader::new(reading)), Sender::Link(FrameWriter::new(writing)))
}

impl<M: Message + Default, S: AsyncRead> Receiver<M, S> {
    /// Returns the next message, or `None` if the connection has ended. This method is cancel-safe.
    pub(super) async fn next(&mut self) -> Option<M> {
        match self {
            Receiver::Call(stream) => stream.message().await.ok()?,
            Receiver::Link(reader) => reader.next().await.ok(),
        }
    }
}

impl<M: Message, S: AsyncWrite> Sender<M, S> {
    /// Returns whether part of a message only leaves once [`Sender::ready`] is awaited.
    pub(super) fn needs_flush(&self) -> bool {
        matches!(self, Sender::Link(writer) if !writer.is_flushed())
    }

    /// Sends the earlier messages, and waits until there is room for another one. Returns false if
    /// the connection has ended. This method is cancel-safe.
    pub(super) async fn ready(&mut self) -> bool {
        match self {
            Sender::Call(queue) => queue.reserve().await.is_ok(),
            Sender::Link(writer) => {
                writer.is_flushed() || poll_fn(|context| writer.poll_flush(context)).await.is_ok()
            }
        }
    }

    /// Starts to send `message`. The sender must be [ready](Sender::ready). If the connection
    /// has ended since then, the message is lost with it.
    pub(super) fn push(&mut self, message: M) {
        match self {
            Sender::Call(queue) => drop(queue.try_send(message)),
            Sender::Link(writer) => writer.send([message], Waker::noop()),
        }
    }
}
