//! The only raw RESP client in these tests. All other tests use the `redis` crate.
//!
//! This client covers what that crate cannot do: sending inline, partial or malformed requests,
//! leaving replies unread, and inspecting replies exactly as they were sent. The crate merges the
//! different kinds of null, parses errors, and diverts push messages.

use std::io::{self, ErrorKind};
use std::net::SocketAddr;
use std::time::Duration;

use bytes::BytesMut;
use flin_resp::{ReplyDecoder, Value};
use tokio::io::{AsyncRead, AsyncReadExt, AsyncWrite, AsyncWriteExt};
use tokio::net::TcpStream;
use tokio::time::timeout;

const TIMEOUT: Duration = Duration::from_secs(60);

pub struct Wire<S = TcpStream> {
    pub stream: S,
    input: BytesMut,
}

impl Wire {
    pub async fn connect(address: SocketAddr) -> Wire {
        Wire::new(TcpStream::connect(address).await.unwrap())
    }

    /// Sends a request that fails with `TRYAGAIN` or `UNKNOWNOUTCOME`, and returns its reply.
    /// Checks that the node then closes the connection, and connects again.
    pub async fn query_failing(&mut self, request: &str) -> String {
        let address = self.stream.peer_addr().unwrap();
        let reply = self.query(request).await;
        let is_failure = reply.starts_with("-TRYAGAIN ") || reply.starts_with("-UNKNOWNOUTCOME ");
        assert!(is_failure, "{request}: {reply}");

        assert_eq!(self.reply().await, None, "{request}");
        *self = Wire::connect(address).await;
        reply
    }
}

impl<S: AsyncRead + Unpin> Wire<S> {
    pub fn new(stream: S) -> Self {
        Wire { stream, input: BytesMut::new() }
    }

    /// Reads the next reply. Returns `None` if the server has closed the connection.
    pub async fn reply(&mut self) -> Option<Value> {
        match self.try_reply().await {
            Err(error) if error.kind() == ErrorKind::TimedOut => {
                panic!("timed out waiting for a reply")
            }
            reply => reply.ok(),
        }
    }

    /// Reads the next reply, or returns the error that prevented it.
    pub async fn try_reply(&mut self) -> io::Result<Value> {
        loop {
            let decoder = ReplyDecoder::default();
            if let Some(reply) = decoder.decode(&mut self.input).expect("replies are RESP") {
                return Ok(reply);
            }
            if timeout(TIMEOUT, self.stream.read_buf(&mut self.input)).await?? == 0 {
                return Err(ErrorKind::UnexpectedEof.into());
            }
        }
    }
}

impl<S: AsyncRead + AsyncWrite + Unpin> Wire<S> {
    pub async fn send(&mut self, bytes: impl AsRef<[u8]>) {
        self.stream.write_all(bytes.as_ref()).await.unwrap();
    }

    /// Sends an inline request and returns its reply, formatted on one line.
    pub async fn query(&mut self, request: &str) -> String {
        self.send(format!("{request}\r\n")).await;
        shown(&self.reply().await.expect("a reply"))
    }

    /// Sends the requests in `script` as one pipeline and checks their replies. The lines have the
    /// same format as in [`converse`], except that an expected reply that ends in `*` matches as a
    /// prefix.
    pub async fn check_pipeline(&mut self, script: &str) {
        let lines = script.lines().map(str::trim).filter(|line| !line.is_empty());
        let lines = lines.map(|line| line.split_once(" => ").expect("a line has an arrow"));
        let (requests, replies): (Vec<_>, Vec<_>) = lines.unzip();
        self.send(requests.join("\r\n") + "\r\n").await;

        for (request, expected) in requests.into_iter().zip(replies) {
            let reply = shown(&self.reply().await.expect("a reply"));
            match expected.strip_suffix('*') {
                Some(beginning) => assert!(reply.starts_with(beginning), "{request}: {reply}"),
                None => assert_eq!(reply, expected, "{request}"),
            }
        }
    }

    /// Sends `bytes`, closes the write side of the connection, and returns everything that the
    /// server sends back.
    pub async fn send_and_read_to_end(mut self, bytes: &[u8]) -> Vec<u8> {
        self.send(bytes).await;
        // A server that found the request malformed may already have closed the connection.
        let _ = self.stream.shutdown().await;
        let mut answer = Vec::new();
        let read = timeout(TIMEOUT, self.stream.read_to_end(&mut answer)).await;
        let _ = read.expect("the connection closes in time");
        answer
    }
}

/// Encodes a request as an array of bulk strings.
pub fn encode(words: &[impl AsRef<[u8]>]) -> Vec<u8> {
    let mut command = redis::Cmd::new();
    for word in words {
        command.arg(word.as_ref());
    }
    command.get_packed_command()
}

/// Formats a reply on one line.
pub fn shown(value: &Value) -> String {
    let list = |items: &[Value]| items.iter().map(shown).collect::<Vec<_>>().join(" ");
    match value {
        Value::Simple(text) => text.to_string(),
        Value::Error(text) => format!("-{text}"),
        Value::Integer(number) => format!(":{number}"),
        Value::Bulk(bytes) => format!("\"{}\"", bytes.escape_ascii()),
        Value::Verbatim(text) => format!("={}", text.escape_ascii()),
        Value::Null => "nil".into(),
        Value::NullArray => "[nil]".into(),
        Value::Array(items) => format!("[{}]", list(items)),
        Value::Set(items) => format!("~[{}]", list(items)),
        Value::Push(items) => format!(">[{}]", list(items)),
        Value::ByProtocol(_) => unreachable!("a decoded reply has one form"),
        Value::Boolean(truth) => format!("#{truth}"),
        Value::Double(number) => format!(",{number}"),
        Value::Map(pairs) | Value::Pairs(pairs) | Value::Named(pairs) => {
            let pairs: Vec<_> = pairs
                .iter()
                .map(|(name, value)| format!("{}: {}", shown(name), shown(value)))
                .collect();
            format!("{{{}}}", pairs.join(", "))
        }
    }
}

/// Runs a script on a new connection. Each line consists of a request, ` => ` and the expected
/// reply.
pub async fn converse(address: SocketAddr, script: &str) {
    let mut wire = Wire::connect(address).await;
    for line in script.lines().map(str::trim).filter(|line| !line.is_empty()) {
        let (request, expected) = line.split_once(" => ").expect("a line has an arrow");
        assert_eq!(wire.query(request).await, expected, "{request}");
    }
}
