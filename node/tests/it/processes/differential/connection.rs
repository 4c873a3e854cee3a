//! A [`Wire`] to Redis or Flin that sends requests given as lists of words.

use std::io;
use std::path::Path;

use bytes::Bytes;
use flin_resp::{Protocol, Value};
use tokio::net::{TcpStream, UnixStream};
use tokio_util::either::Either;

use super::{Request, format_request};
use crate::resp::wire::{Wire, encode};

pub struct Connection {
    pub wire: Wire<Either<UnixStream, TcpStream>>,
}

impl Connection {
    pub async fn unix(path: &Path) -> io::Result<Self> {
        Ok(Connection { wire: Wire::new(Either::Left(UnixStream::connect(path).await?)) })
    }

    pub async fn tcp(address: &str) -> Self {
        let stream = TcpStream::connect(address).await.expect("the node listens");
        stream.set_nodelay(true).expect("a socket option");
        Connection { wire: Wire::new(Either::Right(stream)) }
    }

    /// Selects the protocol version.
    pub async fn set_protocol(&mut self, protocol: Protocol) {
        let version = if protocol == Protocol::Resp3 { "3" } else { "2" };
        let greeting = self.query(&[Bytes::from("HELLO"), Bytes::from(version)]).await;
        assert!(!greeting.is_error(), "{greeting:?}");
    }

    pub async fn send(&mut self, requests: &[Request]) {
        let encoded: Vec<_> = requests.iter().map(|request| encode(request)).collect();
        self.wire.send(encoded.concat()).await;
    }

    /// Sends a `PING` and returns everything that the server sends before replying to it.
    pub async fn drain(&mut self) -> Vec<Value> {
        let ping = super::words("PING drained");
        let end = Value::text("drained");
        self.send(std::slice::from_ref(&ping)).await;
        let mut values = Vec::new();
        loop {
            match self.reply(&ping).await {
                value if value == end => return values,
                Value::Array(parts) if parts.last() == Some(&end) => return values,
                value => values.push(value),
            }
        }
    }

    /// Sends requests as a pipeline and returns their replies.
    pub async fn query_all(&mut self, requests: &[Request]) -> Vec<Value> {
        self.send(requests).await;
        let mut replies = Vec::with_capacity(requests.len());
        for request in requests {
            replies.push(self.reply(request).await);
        }
        replies
    }

    pub async fn query(&mut self, request: &[Bytes]) -> Value {
        self.query_all(&[request.to_vec()]).await.remove(0)
    }

    /// Reads the next reply or message. `request` is only used in the panic message if that fails.
    pub async fn reply(&mut self, request: &[Bytes]) -> Value {
        let reply = self.wire.try_reply().await;
        reply.unwrap_or_else(|error| panic!("no reply to {}: {error}", format_request(request)))
    }
}
