//! Sends and receives the messages of a [link](super::link), each of which follows its length.

use std::io::{self, ErrorKind};
use std::pin::Pin;
use std::task::{Context, Poll, Waker, ready};

use bytes::{Buf, BufMut, BytesMut};
use prost::Message;
use tokio::io::{AsyncRead, AsyncReadExt, AsyncWrite};

use super::MESSAGE_BYTES_MAX;

const LENGTH_BYTES: usize = size_of::<u32>();
/// The minimum size of a reader's buffer.
const BUFFER_BYTES: usize = 64 << 10;
/// A buffer that has grown beyond this size for a message is freed afterwards.
const RETAINED_BUFFER_BYTES_MAX: usize = 1 << 20;

/// Reads messages from a socket.
pub(super) struct FrameReader<S> {
    socket: S,
    input: BytesMut,
}

/// Writes messages to a socket.
pub(super) struct FrameWriter<S> {
    pub(super) socket: S,
    /// The data that the socket has not accepted yet.
    unsent: BytesMut,
    is_flushed: bool,
}

impl<S: AsyncRead + Unpin> FrameReader<S> {
    pub(super) fn new(socket: S) -> Self {
        FrameReader { socket, input: BytesMut::new() }
    }

    /// Reads the next message, which shares the memory of the reader's buffer. This method is
    /// cancel-safe.
    pub(super) async fn next<M: Message + Default>(&mut self) -> io::Result<M> {
        self.fill(LENGTH_BYTES).await?;
        let length = (&self.input[..]).get_u32() as usize;
        if length > MESSAGE_BYTES_MAX {
            return Err(ErrorKind::InvalidData.into());
        }

        self.fill(LENGTH_BYTES + length).await?;
        self.input.advance(LENGTH_BYTES);
        let frame = self.input.split_to(length).freeze();
        if length > RETAINED_BUFFER_BYTES_MAX {
            self.input = BytesMut::from(&self.input[..]);
        }
        Ok(M::decode(frame)?)
    }

    /// Reads until the buffer contains at least `bytes` bytes.
    async fn fill(&mut self, bytes: usize) -> io::Result<()> {
        while self.input.len() < bytes {
            if self.input.capacity() < bytes {
                self.input.reserve(bytes.max(BUFFER_BYTES) - self.input.len());
            }
            if self.socket.read_buf(&mut self.input).await? == 0 {
                return Err(ErrorKind::UnexpectedEof.into());
            }
        }
        Ok(())
    }
}

impl<S: AsyncWrite + Unpin> FrameWriter<S> {
    pub(super) fn new(socket: S) -> Self {
        FrameWriter { socket, unsent: BytesMut::new(), is_flushed: true }
    }

    /// Appends `messages` to the unsent data, and writes what the socket accepts now. A later flush
    /// sends the rest, or finds the error. `waker` is woken when that flush is due.
    pub(super) fn send(&mut self, messages: impl IntoIterator<Item: Message>, waker: &Waker) {
        for message in messages {
            let length = message.encoded_len();
            self.unsent.reserve(LENGTH_BYTES + length);
            self.unsent.put_u32(u32::try_from(length).expect("a message is less than 4 GiB"));
            message.encode(&mut self.unsent).expect("the buffer grows");
        }

        self.is_flushed = false;
        if let Poll::Ready(Err(_)) = self.poll_flush(&mut Context::from_waker(waker)) {
            waker.wake_by_ref();
        }
    }

    pub(super) fn unsent_bytes(&self) -> usize {
        self.unsent.len()
    }

    /// Returns whether all messages have reached the operating system.
    pub(super) fn is_flushed(&self) -> bool {
        self.is_flushed
    }

    pub(super) fn poll_flush(&mut self, context: &mut Context<'_>) -> Poll<io::Result<()>> {
        while !self.unsent.is_empty() {
            let written = ready!(Pin::new(&mut self.socket).poll_write(context, &self.unsent))?;
            if written == 0 {
                return Poll::Ready(Err(ErrorKind::WriteZero.into()));
            }
            self.unsent.advance(written);
        }
        if self.unsent.try_reclaim(RETAINED_BUFFER_BYTES_MAX) {
            self.unsent = BytesMut::new();
        }

        ready!(Pin::new(&mut self.socket).poll_flush(context))?;
        self.is_flushed = true;
        Poll::Ready(Ok(()))
    }
}

#[cfg(test)]
mod tests {
    use std::future::poll_fn;

    use bytes::Bytes;
    use flin_proto::peer::{RaftBatch, RaftMessage};
    use futures::FutureExt as _;
    use tokio::io::AsyncWriteExt;

    use super::*;

    /// Returns a batch with a single message of `bytes` bytes.
    fn batch(bytes: usize) -> RaftBatch {
        let message: Bytes = (0..bytes).map(|index| (index + bytes) as u8).collect();
        let messages = vec![RaftMessage { group: 1, from: 2, to: 3, message }];
        RaftBatch { messages, report: None }
    }

    fn framed(batch: &RaftBatch) -> Vec<u8> {
        [&(batch.encoded_len() as u32).to_be_bytes()[..], &batch.encode_to_vec()].concat()
    }

    #[tokio::test]
    async fn fragmented_messages_of_any_size_arrive_intact_and_leave_no_large_buffer() {
        let sizes =
            [0, 1, BUFFER_BYTES - 20, 5, BUFFER_BYTES, 3 * RETAINED_BUFFER_BYTES_MAX, 7, 300];

        for piece_bytes in [61, 4_096, 8 << 20] {
            let (sender, receiver) = tokio::io::duplex(piece_bytes);
            let mut writer = FrameWriter::new(sender);
            writer.send(sizes.map(batch), Waker::noop());

            let mut reader = FrameReader::new(receiver);
            let mut received = Vec::<RaftBatch>::new();
            let receive = async {
                for _ in sizes {
                    received.push(reader.next().await.unwrap());
                }
            };
            tokio::join!(poll_fn(|context| writer.poll_flush(context)), receive).0.unwrap();

            assert!(received == sizes.map(batch), "pieces of {piece_bytes} bytes");
            drop(received);
            assert!(!reader.input.try_reclaim(RETAINED_BUFFER_BYTES_MAX));
            assert!(!writer.unsent.try_reclaim(RETAINED_BUFFER_BYTES_MAX));
        }
    }

    #[tokio::test]
    async fn read_that_is_cancelled_after_any_byte_loses_nothing() {
        let whole = framed(&batch(20));
        for sent in 0..whole.len() {
            let (mut sender, receiver) = tokio::io::duplex(whole.len());
            let mut reader = FrameReader::new(receiver);

            sender.write_all(&whole[..sent]).await.unwrap();
            assert!(reader.next::<RaftBatch>().now_or_never().is_none());
            sender.write_all(&whole[sent..]).await.unwrap();
            assert_eq!(reader.next::<RaftBatch>().await.unwrap(), batch(20));
        }
    }

    #[tokio::test]
    async fn truncated_or_oversized_message_is_an_error() {
        let whole = framed(&batch(100));
        let too_large = (MESSAGE_BYTES_MAX as u32 + 1).to_be_bytes();
        for (stream, expected) in [
            (&whole[..3], ErrorKind::UnexpectedEof),
            (&whole[..whole.len() - 1], ErrorKind::UnexpectedEof),
            (&too_large[..], ErrorKind::InvalidData),
        ] {
            let error = FrameReader::new(stream).next::<RaftBatch>().await.unwrap_err();
            assert_eq!(error.kind(), expected, "{} bytes", stream.len());
        }
    }
}
