//! One blocking connection, with or without TLS, with a deadline on every step.

use std::io::{self, ErrorKind, Read};
use std::time::Duration;

use bytes::{Buf, BytesMut};
use flin_rdb::commands::Request;
use flin_rdb::request;
use flin_resp::{Limits, Protocol, ReplyDecoder, Value};
use flin_tls::Stream;
use tokio::io::{AsyncRead, AsyncReadExt, AsyncWrite, AsyncWriteExt};
use tokio::runtime::{Builder, Runtime};

use crate::endpoint::Endpoint;
use crate::error::Error;

const CONNECT_TIMEOUT: Duration = Duration::from_secs(10);
/// How long a server may be silent, as `repl-timeout` of Redis.
pub(crate) const TIMEOUT: Duration = Duration::from_secs(60);
const READ_BYTES: usize = 256 << 10;

/// The limits of Redis, which are wider than those of Flin.
pub(crate) const REDIS_LIMITS: Limits = Limits {
    request_bytes_max: 1 << 30,
    bulk_bytes_max: 1 << 30,
    arguments_max: 16 << 20,
    inline_bytes_max: 64 << 10,
};

pub(crate) struct Connection {
    stream: Stream,
    runtime: Runtime,
    /// What was received and not used yet.
    pub(crate) input: BytesMut,
}

impl Connection {
    /// Connects and logs in.
    pub(crate) fn open(endpoint: &Endpoint) -> Result<Self, Error> {
        let unavailable = |error: io::Error| endpoint.unavailable(error);
        let runtime = Builder::new_current_thread().enable_all().build().map_err(unavailable)?;
        let connecting = within(CONNECT_TIMEOUT, endpoint.connector.connect(&endpoint.address));
        let stream = runtime.block_on(connecting).map_err(unavailable)?;
        let mut connection = Self { stream, runtime, input: BytesMut::new() };
        let login = match (&endpoint.user, &endpoint.password) {
            (Some(user), password) => request!["AUTH", user, password.clone().unwrap_or_default()],
            (None, Some(password)) => request!["AUTH", password],
            (None, None) => return Ok(connection),
        };
        match connection.call(&login).map_err(unavailable)? {
            Value::Error(reason) => Err(endpoint.refused(reason)),
            _ => Ok(connection),
        }
    }

    pub(crate) fn call(&mut self, request: &Request) -> io::Result<Value> {
        Ok(self.pipeline([request])?.remove(0))
    }

    /// Returns one reply for each request. It reads while it writes, because a server may stop
    /// reading until its replies are taken.
    pub(crate) fn pipeline<'a>(
        &mut self,
        requests: impl IntoIterator<Item = &'a Request>,
    ) -> io::Result<Vec<Value>> {
        let (mut output, mut count) = (BytesMut::new(), 0);
        for request in requests {
            encode(request, &mut output);
            count += 1;
        }
        let (mut reader, mut writer) = tokio::io::split(&mut self.stream);
        let receiving = async {
            let mut replies = Vec::with_capacity(count);
            while replies.len() < count {
                match ReplyDecoder::new(REDIS_LIMITS).decode(&mut self.input) {
                    Ok(Some(reply)) => replies.push(reply),
                    Ok(None) => within(TIMEOUT, receive(&mut reader, &mut self.input)).await?,
                    Err(_) => return Err(io::Error::other("it does not speak the Redis protocol")),
                }
            }
            Ok(replies)
        };
        let sending = within(TIMEOUT, send(&mut writer, &output));
        self.runtime.block_on(async { Ok(tokio::try_join!(sending, receiving)?.1) })
    }

    /// Sends a request without waiting for a reply.
    pub(crate) fn send(&mut self, request: &Request) -> io::Result<()> {
        let mut output = BytesMut::new();
        encode(request, &mut output);
        self.runtime.block_on(within(TIMEOUT, send(&mut self.stream, &output)))
    }

    /// Waits for more input.
    pub(crate) fn receive(&mut self, timeout: Duration) -> io::Result<()> {
        self.runtime.block_on(within(timeout, receive(&mut self.stream, &mut self.input)))
    }
}

impl Read for Connection {
    fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        if self.input.is_empty() {
            self.receive(TIMEOUT)?;
        }
        (&mut self.input).reader().read(buffer)
    }
}

fn encode(request: &Request, output: &mut BytesMut) {
    Value::Array(request.iter().cloned().map(Value::Bulk).collect())
        .encode(Protocol::Resp2, output);
}

async fn send(stream: &mut (impl AsyncWrite + Unpin), output: &[u8]) -> io::Result<()> {
    stream.write_all(output).await?;
    stream.flush().await
}

async fn receive(stream: &mut (impl AsyncRead + Unpin), input: &mut BytesMut) -> io::Result<()> {
    input.reserve(READ_BYTES);
    match stream.read_buf(input).await? {
        0 => Err(io::Error::new(ErrorKind::ConnectionAborted, "it closed the connection")),
        _ => Ok(()),
    }
}

async fn within<T>(time: Duration, step: impl Future<Output = io::Result<T>>) -> io::Result<T> {
    tokio::time::timeout(time, step).await?
}
