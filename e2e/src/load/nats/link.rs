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

/// The buffer space reserved before each read, which is enough for a reply and its headers.
const READ_BYTES: usize = 4_096;

/// A NATS server. The connection is established on the first request.
pub(super) struct Server {
    address: String,
    link: Option<Link>,
}

/// A connection that subscribes to its own inbox subject in order to receive replies.
struct Link {
    socket: TcpStream,
    inbox: String,
    received: BytesMut,
    request: Vec<u8>,
}

/// The relevant fields of JetStream's reply to a write.
#[derive(Debug, Deserialize)]
struct PublishAck {
    error: Option<ApiError>,
}

#[derive(Debug, Deserialize)]
struct ApiError {
    description: String,
}

impl Server {
    /// Returns a handle to the server at `host:port`.
    pub(super) fn new(address: &str) -> Server {
        Server { address: address.to_owned(), link: None }
    }

    /// Sends a request to a subject and returns the reply.
    ///
    /// # Errors
    /// Fails if no reply is received. The request may still have taken effect.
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

    /// Sends each request to its subject without waiting in between, and returns all replies in the
    /// order of arrival.
    ///
    /// # Errors
    /// Fails if any reply is missing. The requests may still have taken effect.
    pub(super) async fn request_all(
        &mut self,
        requests: impl ExactSizeIterator<Item = (String, &[u8])>,
    ) -> Result<Vec<Message>, String> {
        self.exchange(async |link| {
            let count = requests.len();
            for (subject, payload) in requests {
                link.send(&subject, payload).await?;
            }
            let mut replies = Vec::with_capacity(count);
            while replies.len() < count {
                replies.push(link.message().await?);
            }
            Ok(replies)
        })
        .await
    }

    /// Sends a request for messages, and collects them until `count` have arrived or the server
    /// reports that there are no more.
    ///
    /// # Errors
    /// Returns the reason why the request failed.
    pub(super) async fn fetch_messages(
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

    /// Creates a stream with three replicas that keeps everything its `retention` policy allows.
    /// The stream may already exist.
    ///
    /// # Errors
    /// Fails if the stream was not created or the outcome is unknown.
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
            // Only reuse a connection that received its reply. Otherwise, a late reply would be
            // mistaken for the reply to the next request.
            let mut link = match self.link.take() {
                Some(link) => link,
                None => Link::open(&self.address).await?,
            };
            let reply = talk(&mut link).await?;
            self.link = Some(link);
            Ok(reply)
        };

        let result = timeout(REQUEST_TIMEOUT, exchange).await;
        let result =
            result.unwrap_or_else(|_| Err(format!("no answer in {} s", REQUEST_TIMEOUT.as_secs())));
        result.map_err(|why: String| format!("{}: {why}", self.address))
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
        // The reply to the final `PING` confirms that the server has processed the subscription.
        while link.next().await? != Frame::Pong {}
        Ok(link)
    }

    /// Publishes a payload to a subject, with this connection's inbox as the reply subject.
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

    /// Returns the next frame from the server. Pings are answered rather than returned.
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

/// Checks that JetStream accepted a request.
pub(super) fn accepted(message: &Message) -> Result<(), String> {
    if let Some(status) = message.status() {
        return Err(status);
    }
    let answer: PublishAck = serde_json::from_slice(&message.payload).map_err(|e| e.to_string())?;
    answer.error.map_or(Ok(()), |refusal| Err(refusal.description))
}

/// Converts a duration to nanoseconds, the unit that JetStream expects.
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
    fn only_acknowledged_writes_are_counted() {
        assert_eq!(check_reply("", r#"{"stream":"KV_bench","seq":7}"#), Ok(()));
        let refused =
            r#"{"error":{"code":503,"description":"no quorum"},"stream":"KV_bench","seq":0}"#;
        assert_eq!(check_reply("", refused), Err("no quorum".into()));
        assert_eq!(check_reply("NATS/1.0 503\r\n\r\n", ""), Err("503".into()));
        assert!(check_reply("", "").is_err());
    }
}
