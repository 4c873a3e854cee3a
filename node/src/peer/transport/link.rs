//! Links, which are connections for Raft messages that the Raft thread reads and writes directly.
//!
//! With gRPC, a message switches threads twice, which costs more than the write that it carries.
//! The sender therefore opens a link alongside each gRPC stream of Raft messages. A follower can
//! then read, sync and acknowledge on a single thread.
//!
//! ```text
//! sender:   LINK_BYTE  (handshake)             token             length, RaftBatch, length ...
//! receiver:                         LINK_BYTE         LINK_BYTE
//! ```
//!
//! The token is a random number from the metadata of the gRPC call, which has already authenticated
//! the sender. The link has the same handshake as the call's connection: TLS, a proof of the peer
//! secret, or none. The link closes when the call ends, so the call's keep-alive pings cover both.
//! Reports are still sent through the call, because they must arrive even while the Raft thread is
//! waiting for its disk. While there is no link, the call carries the messages too.

use std::collections::BTreeMap;
use std::future::poll_fn;
use std::io::{self, ErrorKind};
use std::pin::Pin;
use std::sync::{Arc, Mutex, OnceLock};
use std::task::{Context, Poll, Waker, ready};
use std::time::Duration;

use bytes::{Buf, BufMut, BytesMut};
use flin_proto::peer::RaftBatch;
use flin_replica::Message;
use flin_storage::mutex::lock;
use flin_tls::{SharedSecret, Stream};
use prost::Message as _;
use rustix::net::sockopt;
use tokio::io::{AsyncRead, AsyncReadExt, AsyncWrite, AsyncWriteExt, ReadBuf};
use tokio::net::TcpStream;
use tokio::runtime::Handle;
use tokio::sync::{OwnedSemaphorePermit, Semaphore};
use tokio::time::timeout;
use tokio_util::sync::CancellationToken;

use super::dialer::Destination;
use super::inbox::{Inbox, batches};
use super::{KEEP_ALIVE_INTERVAL, KEEP_ALIVE_TIMEOUT, MESSAGE_BYTES_MAX};
use crate::api::listener::Incoming;

/// The first byte of a link. Neither HTTP/2 nor TLS starts with this byte.
const LINK_BYTE: u8 = b'L';
/// The first byte of a link whose handshake is a proof of the peer secret.
const PROVEN_LINK_BYTE: u8 = b'K';
/// The bytes with which a link can start.
pub(crate) const FIRST_BYTES: &[u8] = &[LINK_BYTE, PROVEN_LINK_BYTE];
/// The gRPC metadata key that holds the token for the call's link.
pub(super) const TOKEN: &str = "flin-link-token";

const HANDSHAKE_TIMEOUT: Duration = Duration::from_secs(5);
/// The maximum number of concurrent handshakes. They happen before the peer is authenticated, and
/// they use time on the Raft thread.
const HANDSHAKES_MAX: usize = 32;
/// The minimum size of a receiver's buffer.
const BUFFER_BYTES: usize = 64 << 10;
/// A buffer that has grown beyond this size for a batch is freed afterwards.
const RETAINED_BUFFER_BYTES_MAX: usize = 1 << 20;

/// The links of a node.
pub(crate) struct Links {
    /// The Raft thread's runtime.
    pub(crate) runtime: OnceLock<Handle>,
    /// The tokens of this node's incoming calls, each with a cancellation token that fires when the
    /// call ends.
    expected: Mutex<BTreeMap<u128, CancellationToken>>,
    handshakes: Arc<Semaphore>,
    secret: Option<SharedSecret>,
}

/// A guard that allows one call's links to be accepted until the guard is dropped.
pub(super) struct ExpectedLinkGuard<'a> {
    links: &'a Links,
    token: u128,
}

/// The sending end of the link to one peer.
#[derive(Default)]
pub(super) struct LinkSender(Mutex<Option<Connection>>);

struct Connection {
    stream: Stream,
    /// The data that the socket has not accepted yet.
    unsent: BytesMut,
    /// The waker of the task that writes the unsent data later.
    waker: Waker,
}

impl Links {
    pub(super) fn new(secret: Option<SharedSecret>) -> Self {
        let handshakes = Arc::new(Semaphore::new(HANDSHAKES_MAX));
        Links { runtime: OnceLock::new(), expected: Mutex::default(), handshakes, secret }
    }

    pub(super) fn expect(&self, token: u128) -> ExpectedLinkGuard<'_> {
        lock(&self.expected).insert(token, CancellationToken::new());
        ExpectedLinkGuard { links: self, token }
    }

    /// Serves a connection that started with `first`, which is one of [`FIRST_BYTES`].
    pub(crate) fn accept(self: &Arc<Self>, first: u8, incoming: Incoming, inbox: Inbox) {
        let links = self.clone();
        if let Some(runtime) = self.runtime.get()
            && let Ok(permit) = self.handshakes.clone().try_acquire_owned()
        {
            // The task ends when its call or the Raft thread does.
            runtime.spawn(async move { links.receive(first, incoming, permit, &inbox).await });
        }
    }

    async fn receive(
        &self,
        first: u8,
        incoming: Incoming,
        permit: OwnedSemaphorePermit,
        inbox: &Inbox,
    ) -> Option<()> {
        let handshake = async {
            let _permit = permit;
            let incoming = incoming.into_current_runtime().ok()?;
            let mut socket = match first {
                PROVEN_LINK_BYTE => incoming.establish_with_secret(self.secret.as_ref()?).await?,
                _ => incoming.establish().await?,
            };
            socket.origin().check_call().ok()?;
            greet(&mut socket).await.ok()?;
            let token = socket.read_u128().await.ok()?;
            let call = lock(&self.expected).get(&token)?.clone();
            greet(&mut socket).await.ok()?;
            Some((socket, call))
        };
        let (mut socket, call) = timeout(HANDSHAKE_TIMEOUT, handshake).await.ok()??;

        let mut input = BytesMut::new();
        let messages = async {
            while let Ok(batch) = read_batch(&mut socket, &mut input).await {
                inbox.take(batch.messages);
            }
        };
        call.run_until_cancelled(messages).await
    }
}

impl Drop for ExpectedLinkGuard<'_> {
    fn drop(&mut self) {
        lock(&self.links.expected).remove(&self.token).iter().for_each(CancellationToken::cancel);
    }
}

impl LinkSender {
    /// Sends `messages` without blocking. Returns false if they were dropped because more than
    /// `bytes_max` bytes are already waiting.
    ///
    /// # Errors
    /// Returns the messages if there is no link.
    pub(super) fn post(
        &self,
        messages: Vec<Message>,
        bytes_max: usize,
    ) -> Result<bool, Vec<Message>> {
        let mut connection = lock(&self.0);
        let Some(connection) = &mut *connection else { return Err(messages) };
        if connection.unsent.len() > bytes_max {
            return Ok(false);
        }

        for batch in batches(messages) {
            let length = batch.encoded_len();
            connection.unsent.reserve(4 + length);
            connection.unsent.put_u32(u32::try_from(length).expect("a message is less than 4 GiB"));
            batch.encode(&mut connection.unsent).expect("the buffer grows");
        }

        // Try to write immediately. On an error, wake the link's task so that it closes the link.
        let waker = connection.waker.clone();
        if let Poll::Ready(Err(_)) = connection.poll_flush(&mut Context::from_waker(&waker)) {
            waker.wake();
        }
        Ok(true)
    }

    /// Opens the link. Must run on the Raft thread's runtime.
    pub(super) async fn open(destination: &Destination, token: u128) -> io::Result<Stream> {
        let handshake = async {
            let mut tcp = TcpStream::connect(destination.address).await?;
            tcp.set_nodelay(true)?;
            // The call's keep-alives cannot detect packet loss that affects only this connection.
            let silence_ms = (KEEP_ALIVE_INTERVAL + KEEP_ALIVE_TIMEOUT).as_millis() as u32;
            sockopt::set_tcp_user_timeout(&tcp, silence_ms)?;

            let is_proven = destination.connector.proves_secret();
            tcp.write_u8(if is_proven { PROVEN_LINK_BYTE } else { LINK_BYTE }).await?;
            let mut stream =
                destination.connector.upgrade(tcp, &destination.address.to_string()).await?;
            expect_greeting(&mut stream).await?;
            stream.write_u128(token).await?;
            stream.flush().await?;
            expect_greeting(&mut stream).await.map(|()| stream)
        };
        timeout(HANDSHAKE_TIMEOUT, handshake).await?
    }

    /// Accepts messages for `stream` until the stream breaks or the future is dropped.
    pub(super) async fn run(&self, stream: Stream) -> io::Error {
        struct Close<'a>(&'a LinkSender);
        impl Drop for Close<'_> {
            fn drop(&mut self) {
                lock(&self.0.0).take();
            }
        }
        let _close = Close(self);

        let mut stream = Some(stream);
        poll_fn(|context| {
            let mut connection = lock(&self.0);
            if let Some(stream) = stream.take() {
                let waker = context.waker().clone();
                *connection = Some(Connection { stream, unsent: BytesMut::new(), waker });
            }
            let Some(connection) = &mut *connection else {
                return Poll::Ready(ErrorKind::NotConnected.into());
            };

            if let Poll::Ready(Err(error)) = connection.poll_flush(context) {
                return Poll::Ready(error);
            }

            // The receiver sends nothing after the handshake, so a completed read means that the
            // link is closed.
            let read =
                Pin::new(&mut connection.stream).poll_read(context, &mut ReadBuf::new(&mut [0]));
            read.map(|end| end.err().unwrap_or(ErrorKind::UnexpectedEof.into()))
        })
        .await
    }
}

impl Connection {
    fn poll_flush(&mut self, context: &mut Context<'_>) -> Poll<io::Result<()>> {
        while !self.unsent.is_empty() {
            let written = ready!(Pin::new(&mut self.stream).poll_write(context, &self.unsent))?;
            if written == 0 {
                return Poll::Ready(Err(ErrorKind::WriteZero.into()));
            }
            self.unsent.advance(written);
        }
        if self.unsent.try_reclaim(RETAINED_BUFFER_BYTES_MAX) {
            self.unsent = BytesMut::new();
        }
        Pin::new(&mut self.stream).poll_flush(context)
    }
}

/// Returns a random token for a new call. On a plaintext link, the token is the first thing that
/// the listener reads, so its first byte must not look like the start of a TLS handshake.
pub(super) fn new_token() -> u128 {
    rand::random::<u128>() >> 8
}

async fn greet(stream: &mut (impl AsyncWrite + Unpin)) -> io::Result<()> {
    stream.write_u8(LINK_BYTE).await?;
    stream.flush().await
}

async fn expect_greeting(stream: &mut Stream) -> io::Result<()> {
    if stream.read_u8().await? == LINK_BYTE { Ok(()) } else { Err(ErrorKind::InvalidData.into()) }
}

/// Takes the next batch from `input`, reading from `socket` as needed. The messages share the
/// memory of `input`.
async fn read_batch(
    socket: &mut (impl AsyncRead + Unpin),
    input: &mut BytesMut,
) -> io::Result<RaftBatch> {
    fill(socket, input, size_of::<u32>()).await?;
    let length = input.get_u32() as usize;
    if length > MESSAGE_BYTES_MAX {
        return Err(ErrorKind::InvalidData.into());
    }

    fill(socket, input, length).await?;
    let frame = input.split_to(length).freeze();
    if length > RETAINED_BUFFER_BYTES_MAX {
        *input = BytesMut::from(&input[..]);
    }
    Ok(RaftBatch::decode(frame)?)
}

/// Reads until `input` contains at least `bytes` bytes.
async fn fill(
    socket: &mut (impl AsyncRead + Unpin),
    input: &mut BytesMut,
    bytes: usize,
) -> io::Result<()> {
    while input.len() < bytes {
        if input.capacity() < bytes {
            input.reserve(bytes.max(BUFFER_BYTES) - input.len());
        }
        if socket.read_buf(input).await? == 0 {
            return Err(ErrorKind::UnexpectedEof.into());
        }
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use bytes::Bytes;
    use flin_proto::peer::RaftMessage;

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
    async fn fragmented_batches_of_any_size_arrive_intact_and_leave_no_large_buffer() {
        let sizes =
            [0, 1, BUFFER_BYTES - 20, 5, BUFFER_BYTES, 3 * RETAINED_BUFFER_BYTES_MAX, 7, 300];
        let stream = sizes.map(|bytes| framed(&batch(bytes))).concat();

        for piece_bytes in [61, 4_096, stream.len()] {
            let (mut sender, mut socket) = tokio::io::duplex(piece_bytes);
            let mut input = BytesMut::new();
            let mut received = Vec::new();
            let receive = async {
                for _ in sizes {
                    received.push(read_batch(&mut socket, &mut input).await.unwrap());
                }
            };
            tokio::join!(sender.write_all(&stream), receive).0.unwrap();

            assert!(received == sizes.map(batch), "pieces of {piece_bytes} bytes");
            drop(received);
            assert!(!input.try_reclaim(RETAINED_BUFFER_BYTES_MAX), "pieces of {piece_bytes} bytes");
        }
    }

    #[tokio::test]
    async fn truncated_or_oversized_batch_closes_the_link() {
        let whole = framed(&batch(100));
        let too_large = (MESSAGE_BYTES_MAX as u32 + 1).to_be_bytes();
        for (stream, expected) in [
            (&whole[..3], ErrorKind::UnexpectedEof),
            (&whole[..whole.len() - 1], ErrorKind::UnexpectedEof),
            (&too_large[..], ErrorKind::InvalidData),
        ] {
            let error = read_batch(&mut &*stream, &mut BytesMut::new()).await.unwrap_err();
            assert_eq!(error.kind(), expected, "{} bytes", stream.len());
        }
    }

    #[test]
    fn token_is_never_mistaken_for_a_tls_handshake() {
        for _ in 0..10_000 {
            assert!(!flin_tls::is_handshake(&new_token().to_be_bytes()));
        }
    }
}
