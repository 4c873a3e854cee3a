//! A blocking wrapper around [`flin_resp_client::Connection`].

use std::io::{self, ErrorKind, Read};
use std::time::Duration;

use bytes::{Buf, BytesMut};
use flin_rdb::commands::Request;
use flin_resp::{Limits, Value};
use flin_resp_client::{self as client, Options};
use tokio::runtime::{Builder, Runtime};

use crate::endpoint::Endpoint;
use crate::error::Result;

/// How long a server may stay silent. This matches the Redis `repl-timeout`.
pub(crate) const TIMEOUT: Duration = Duration::from_secs(60);

/// The Redis protocol limits, which are higher than Flin's.
pub(crate) const REDIS_LIMITS: Limits = Limits {
    request_bytes_max: 1 << 30,
    bulk_bytes_max: 1 << 30,
    payload_bytes_max: 1 << 30,
    arguments_max: 16 << 20,
    inline_bytes_max: 64 << 10,
};

const OPTIONS: Options =
    Options { connect_timeout: Duration::from_secs(10), io_timeout: TIMEOUT, limits: REDIS_LIMITS };

pub(crate) struct Connection {
    inner: client::Connection,
    runtime: Runtime,
}

impl Connection {
    /// Connects and logs in.
    pub(crate) fn open(endpoint: &Endpoint) -> Result<Self> {
        let unavailable = |error| endpoint.broken(error);
        let runtime = Builder::new_current_thread().enable_all().build().map_err(unavailable)?;
        let opening = client::Connection::open(&endpoint.connector, &endpoint.address, OPTIONS);
        let mut inner = runtime.block_on(opening).map_err(unavailable)?;
        if endpoint.user.is_some() || endpoint.password.is_some() {
            let password = endpoint.password.clone().unwrap_or_default();
            let reply = block_on(&runtime, inner.log_in(endpoint.user.clone(), password));
            if let Value::Error(reason) = reply.map_err(unavailable)? {
                return Err(endpoint.refused(reason));
            }
        }
        Ok(Self { inner, runtime })
    }

    pub(crate) fn is_closed(&self) -> bool {
        self.inner.is_closed()
    }

    pub(crate) fn call(&mut self, request: &Request) -> io::Result<Value> {
        block_on(&self.runtime, self.inner.call(request))
    }

    pub(crate) fn pipeline<'a>(
        &mut self,
        requests: impl IntoIterator<Item = &'a Request>,
    ) -> io::Result<Vec<Value>> {
        block_on(&self.runtime, self.inner.pipeline(requests))
    }

    pub(crate) fn send(&mut self, request: &Request) -> io::Result<()> {
        block_on(&self.runtime, self.inner.send(request))
    }

    pub(crate) fn receive(&mut self, timeout: Duration) -> io::Result<()> {
        block_on(&self.runtime, self.inner.receive(timeout))
    }

    pub(crate) fn input(&mut self) -> &mut BytesMut {
        &mut self.inner.input
    }
}

impl Read for Connection {
    fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        if self.input().is_empty() {
            self.receive(TIMEOUT)?;
        }
        self.input().reader().read(buffer)
    }
}

fn block_on<T>(
    runtime: &Runtime,
    step: impl Future<Output = Result<T, client::Error>>,
) -> io::Result<T> {
    runtime.block_on(step).map_err(|error| match error {
        client::Error::Io(error) => error,
        client::Error::Closed => {
            io::Error::new(ErrorKind::ConnectionAborted, "it closed the connection")
        }
        client::Error::Protocol(_) => io::Error::other("it does not speak the Redis protocol"),
    })
}
