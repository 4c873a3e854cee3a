//! A connection to a NATS server, with one request in flight.

use std::io::Write as _;
use std::time::Duration;

use bytes::BytesMut;
use serde::Deserialize;
use serde_json::json;
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};
use tokio::net::TcpStream;
use tokio::time::timeout;

use super::frame::{Frame, Message};
use crate::load::REQUEST_TIMEOUT;

/// Room for a reply with its headers, made before each read.
const READ_BYTES: usize = 4_096;

/// A server, connected to at the first request.
pub(super) struct Server {
    address: String,
    link: Option<Link>,
}

/// A connection that listens to a subject of its own, where answers come to.
struct Link {
    socket: TcpStream,
    inbox: String,
    received: BytesMut,
    request: Vec<u8>,
}

/// What JetStream answers to a write, as far as it matters here.
#[derive(Debug, Deserialize)]
struct PublishAck {
    error: Option<Refusal>,
}

#[derive(Debug, Deserialize)]
struct Refusal {
    description: String,
}

impl Server {
    /// The server at `host:port`.
    pub(super) fn new(address: &str) -> Server {
        Server { address: address.to_owned(), link: None }
    }

    /// Sends something to a subject, and returns what comes back.
    ///
    /// # Errors
    /// Why there was no answer; what was sent may have been done.
    pub(super) async fn request(
        &mut self,
        subject: &str,
        payload: &[u8],
    ) -> Result<Message, String> {
        self.exchange(async |link| {
            link.send(subject, payload).await?;
            link.message().await
        })
        .await
    }

    /// Sends something to a subject each, all at once, and returns what comes back to any of them.
    ///
    /// # Errors
    /// Why there was no answer to one; what was sent may have been done.
    pub(super) async fn request_all(
        &mut self,
        requests: impl ExactSizeIterator<Item = (String, &[u8])>,
    ) -> Result<Vec<Message>, String> {
        self.exchange(async |link| {
            let count = requests.len();
            for (subject, payload) in requests {
                link.send(&subject, payload).await?;
            }
            let mut answers = Vec::with_capacity(count);
            while answers.len() < count {
                answers.push(link.message().await?);
            }
            Ok(answers)
        })
        .await
    }

    /// Asks for messages, and returns those that come until there are so many or the server says
    /// that there are no more.
    ///
    /// # Errors
    /// Why there was no answer.
    pub(super) async fn requests(
        &mut self,
        subject: &str,
        payload: &[u8],
        count: usize,
    ) -> Result<Vec<Message>, String> {
        self.exchange(async |link| {
            link.send(subject, payload).await?;
            let mut messages = Vec::new();
            while messages.len() < count {
                let message = link.message().await?;
                match message.status() {
                    None => messages.push(message),
                    Some(status) if status.starts_with("404") || status.starts_with("408") => break,
                    Some(status) => return Err(status),
                }
            }
            Ok(messages)
        })
        .await
    }

    /// Creates a stream with a copy on each of three servers, which keeps everything that
    /// `retention` lets it. It may be there.
    ///
    /// # Errors
    /// Why it is not there, or not known to be.
    pub(super) async fn create_stream(
        &mut self,
        name: &str,
        subject: &str,
        retention: &str,
    ) -> Result<(), String> {
        let stream = json!({
            "name": name,
            "subjects": [subject],
            "num_replicas": 3,
            "storage": "file",
            "retention": retention,
            "discard": "old",
            "max_msgs": -1,
            "max_bytes": -1,
            "max_consumers": -1,
        });
        let subject = format!("$JS.API.STREAM.CREATE.{name}");
        accepted(&self.request(&subject, stream.to_string().as_bytes()).await?)
    }

    async fn exchange<T>(
        &mut self,
        talk: impl AsyncFnOnce(&mut Link) -> Result<T, String>,
    ) -> Result<T, String> {
        let exchange = async {
            // Only a connection that had its answer is used again: a late one would be taken for
            // that to the next request.
            let mut link = match self.link.take() {
                Some(link) => link,
                None => Link::open(&self.address).await?,
            };
            let said = talk(&mut link).await?;
            self.link = Some(link);
            Ok(said)
        };
        let done = timeout(REQUEST_TIMEOUT, exchange).await;
        let done =
            done.unwrap_or_else(|_| Err(format!("no answer in {} s", REQUEST_TIMEOUT.as_secs())));
        done.map_err(|why: String| format!("{}: {why}", self.address))
    }
}

impl Link {
    async fn open(address: &str) -> Result<Link, String> {
        let socket = TcpStream::connect(address).await.map_err(to_text)?;
        socket.set_nodelay(true).map_err(to_text)?;
        let inbox = format!("_INBOX.{:016x}", rand::random::<u64>());
        let options = json!({
            "verbose": false,
            "pedantic": false,
            "headers": true,
            "no_responders": true,
            "lang": "rust",
            "version": env!("CARGO_PKG_VERSION"),
        });
        let hello = format!("CONNECT {options}\r\nSUB {inbox} 1\r\nPING\r\n");
        let received = BytesMut::with_capacity(READ_BYTES);
        let mut link = Link { socket, inbox, received, request: Vec::new() };
        link.socket.write_all(hello.as_bytes()).await.map_err(to_text)?;
        // The answer to what came last says that the server listens for us.
        while link.next().await? != Frame::Pong {}
        Ok(link)
    }

    /// Sends something to a subject; answers are to come to ours.
    async fn send(&mut self, subject: &str, payload: &[u8]) -> Result<(), String> {
        self.request.clear();
        write!(self.request, "PUB {subject} {} {}\r\n", self.inbox, payload.len())
            .map_err(to_text)?;
        self.request.extend_from_slice(payload);
        self.request.extend_from_slice(b"\r\n");
        self.socket.write_all(&self.request).await.map_err(to_text)
    }

    async fn message(&mut self) -> Result<Message, String> {
        loop {
            if let Frame::Message(message) = self.next().await? {
                return Ok(message);
            }
        }
    }

    /// What the server says next, its questions whether we are there aside.
    async fn next(&mut self) -> Result<Frame, String> {
        loop {
            match Frame::take(&mut self.received)? {
                Some(Frame::Ping) => self.socket.write_all(b"PONG\r\n").await.map_err(to_text)?,
                Some(Frame::Error(why)) => return Err(why),
                Some(frame) => return Ok(frame),
                None => {
                    self.received.reserve(READ_BYTES);
                    let count = self.socket.read_buf(&mut self.received).await.map_err(to_text)?;
                    if count == 0 {
                        return Err("the server closed the connection".to_owned());
                    }
                }
            }
        }
    }
}

/// Whether JetStream did what it was asked to.
pub(super) fn accepted(message: &Message) -> Result<(), String> {
    if let Some(status) = message.status() {
        return Err(status);
    }
    let answer: PublishAck = serde_json::from_slice(&message.payload).map_err(|e| e.to_string())?;
    answer.error.map_or(Ok(()), |refusal| Err(refusal.description))
}

/// A time as JetStream wants it.
pub(super) fn nanoseconds(time: Duration) -> u64 {
    u64::try_from(time.as_nanos()).unwrap_or(u64::MAX)
}

fn to_text(error: std::io::Error) -> String {
    error.to_string()
}

#[cfg(test)]
mod tests {
    use super::*;

    fn check_reply(headers: &'static str, payload: &'static str) -> Result<(), String> {
        accepted(&Message {
            reply: String::new(),
            headers: headers.into(),
            payload: payload.into(),
        })
    }

    #[test]
    fn only_an_acknowledged_write_counts_as_one() {
        assert_eq!(check_reply("", r#"{"stream":"KV_bench","seq":7}"#), Ok(()));
        let refused =
            r#"{"error":{"code":503,"description":"no quorum"},"stream":"KV_bench","seq":0}"#;
        assert_eq!(check_reply("", refused), Err("no quorum".into()));
        assert_eq!(check_reply("NATS/1.0 503\r\n\r\n", ""), Err("503".into()));
        assert!(check_reply("", "").is_err());
    }
}
