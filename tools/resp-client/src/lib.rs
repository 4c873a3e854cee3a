//! A single connection to a RESP server, with optional TLS, for use by the `flin` CLI.
//!
//! It returns replies unchanged, and neither reconnects nor retries. Applications should use
//! `flin-client` instead.

use std::io;
use std::time::Duration;

use bytes::{Bytes, BytesMut};
use flin_resp::{Limits, Protocol, ReplyDecoder, ReplyError, Value};
use flin_tls::{Connector, Stream};
use tokio::io::{AsyncRead, AsyncReadExt as _, AsyncWrite, AsyncWriteExt as _};

const READ_BYTES: usize = 256 << 10;

/// A connection to a server. After an [`Error`] or a cancelled call, replies no longer match
/// requests.
pub struct Connection {
    stream: Stream,
    options: Options,
    is_closed: bool,
    /// The bytes that have been received but not decoded yet. A replica reads the stream after
    /// `PSYNC` from this buffer.
    pub input: BytesMut,
}

/// A connection's timeouts and limits.
#[derive(Clone, Copy, Debug)]
pub struct Options {
    /// The timeout for connecting, including the TLS handshake.
    pub connect_timeout: Duration,
    /// The timeout for sending, which is also how long the server may stay silent while a reply is
    /// expected.
    pub io_timeout: Duration,
    /// The size limits for a single reply.
    pub limits: Limits,
}

/// The reason that a request got no reply.
#[derive(Debug, thiserror::Error)]
pub enum Error {
    /// A network or TLS error occurred, or a timeout expired.
    #[error(transparent)]
    Io(#[from] io::Error),
    /// The server closed the connection.
    #[error("unexpected end of file")]
    Closed,
    /// The server sent an invalid reply, or a reply that exceeds the limits.
    #[error(transparent)]
    Protocol(#[from] ReplyError),
}

impl Connection {
    /// Connects to `address`, given as host and port.
    ///
    /// # Errors
    /// Returns any error from [`Connector::connect`], or [`io::ErrorKind::TimedOut`] if the timeout
    /// expires.
    pub async fn open(connector: &Connector, address: &str, options: Options) -> io::Result<Self> {
        let stream = tokio::time::timeout(options.connect_timeout, connector.connect(address));
        Ok(Connection { stream: stream.await??, options, is_closed: false, input: BytesMut::new() })
    }

    /// Returns whether a reply was `TRYAGAIN` or `UNKNOWNOUTCOME`. A node closes the connection
    /// after these errors, so further requests need a new one.
    pub fn is_closed(&self) -> bool {
        self.is_closed
    }

    /// Logs in as `user`, or as the default user if it is `None`. Returns the reply, which is an
    /// error if the server rejects the credentials.
    pub async fn log_in(&mut self, user: Option<Bytes>, password: Bytes) -> Result<Value, Error> {
        let request: Vec<_> = ["AUTH".into()].into_iter().chain(user).chain([password]).collect();
        self.call(&request).await
    }

    /// Sends a request and returns its reply.
    pub async fn call(&mut self, request: &[Bytes]) -> Result<Value, Error> {
        Ok(self.pipeline([request]).await?.remove(0))
    }

    /// Sends the requests, and returns one reply for each. Reads and writes concurrently, because a
    /// server may stop reading until its replies have been consumed.
    ///
    /// If the server [closes](Self::is_closed) the connection after an error, that error is also
    /// the reply to the remaining requests.
    pub async fn pipeline(
        &mut self,
        requests: impl IntoIterator<Item = impl AsRef<[Bytes]>>,
    ) -> Result<Vec<Value>, Error> {
        let mut output = BytesMut::new();
        let mut count = 0;
        for request in requests {
            encode(request.as_ref(), &mut output);
            count += 1;
        }

        let Options { io_timeout, limits, .. } = self.options;
        let (mut reader, mut writer) = tokio::io::split(&mut self.stream);
        let receiving = async {
            let mut replies: Vec<Value> = Vec::with_capacity(count);
            while replies.len() < count {
                match ReplyDecoder::new(limits).decode(&mut self.input)? {
                    Some(reply) => replies.push(reply),
                    None => match receive(&mut reader, &mut self.input, io_timeout).await {
                        Err(Error::Closed) if replies.last().is_some_and(Value::is_failure) => {
                            replies.resize(count, replies[replies.len() - 1].clone());
                        }
                        received => received?,
                    },
                }
            }
            Ok(replies)
        };

        let ((), replies) = tokio::try_join!(send(&mut writer, &output, io_timeout), receiving)?;
        self.is_closed |= replies.iter().any(Value::is_failure);
        Ok(replies)
    }

    /// Sends a request without waiting for a reply.
    pub async fn send(&mut self, request: &[Bytes]) -> Result<(), Error> {
        let mut output = BytesMut::new();
        encode(request, &mut output);
        send(&mut self.stream, &output, self.options.io_timeout).await
    }

    /// Waits for more [`input`](Self::input). The connection remains usable if `timeout` expires.
    pub async fn receive(&mut self, timeout: Duration) -> Result<(), Error> {
        receive(&mut self.stream, &mut self.input, timeout).await
    }
}

fn encode(request: &[Bytes], output: &mut BytesMut) {
    Value::Array(request.iter().cloned().map(Value::Bulk).collect())
        .encode(Protocol::Resp2, output);
}

async fn send(
    stream: &mut (impl AsyncWrite + Unpin),
    output: &[u8],
    timeout: Duration,
) -> Result<(), Error> {
    let sending = async {
        stream.write_all(output).await?;
        stream.flush().await
    };
    Ok(tokio::time::timeout(timeout, sending).await.map_err(io::Error::from)??)
}

async fn receive(
    stream: &mut (impl AsyncRead + Unpin),
    input: &mut BytesMut,
    timeout: Duration,
) -> Result<(), Error> {
    input.reserve(READ_BYTES);
    match tokio::time::timeout(timeout, stream.read_buf(input)).await.map_err(io::Error::from)?? {
        0 => Err(Error::Closed),
        _ => Ok(()),
    }
}
