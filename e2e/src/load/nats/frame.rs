//! Parses the frames that a NATS server sends. A frame is a line that may be followed by a message.

use bytes::{Buf as _, Bytes, BytesMut};

const LINE_END: &[u8] = b"\r\n";

/// A frame sent by the server.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) enum Frame {
    /// A check that the client is still alive.
    Ping,
    /// The reply to the client's `PING`.
    Pong,
    Message(Message),
    /// An error reported by the server.
    Error(String),
    /// A frame that needs no action: `INFO` or `+OK`.
    Notice,
}

/// A message delivered to a subject that the client subscribes to.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) struct Message {
    /// The subject to reply to, or an empty string if no reply is expected.
    pub(super) reply: String,
    /// The headers, including the status line. Empty if the message has no headers.
    pub(super) headers: Bytes,
    pub(super) payload: Bytes,
}

impl Frame {
    /// Removes the first frame from `received` and returns it, or returns `None` if the frame is
    /// still incomplete.
    ///
    /// # Errors
    /// Fails if the data is not valid NATS protocol.
    pub(super) fn take(received: &mut BytesMut) -> Result<Option<Frame>, String> {
        let ends = |pair: &[u8]| pair == LINE_END;
        let Some(length) = received.windows(LINE_END.len()).position(ends) else {
            return Ok(None);
        };

        let line = String::from_utf8_lossy(&received[..length]);
        let (word, rest) = line.split_once(' ').unwrap_or((&line, ""));
        let frame = match word {
            "PING" => Frame::Ping,
            "PONG" => Frame::Pong,
            "INFO" | "+OK" => Frame::Notice,
            "-ERR" => Frame::Error(rest.trim_matches('\'').to_owned()),
            "MSG" | "HMSG" => {
                let sizes = sizes(rest, word == "HMSG");
                let (headers, all) = sizes.ok_or_else(|| format!("no sizes in {line:?}"))?;
                let begin = length + LINE_END.len();
                let reply = reply(rest, word == "HMSG");
                return Ok(Message::take(received, begin, headers, all, reply).map(Frame::Message));
            }
            _ => return Err(format!("no word of NATS: {line:?}")),
        };

        received.advance(length + LINE_END.len());
        Ok(Some(frame))
    }
}

impl Message {
    /// Removes and returns the message of `all` bytes that starts at offset `begin`, provided that
    /// the message and its line terminator have been fully received.
    fn take(
        received: &mut BytesMut,
        begin: usize,
        headers: usize,
        all: usize,
        reply: String,
    ) -> Option<Message> {
        if received.len() < begin + all + LINE_END.len() {
            return None;
        }
        received.advance(begin);
        let headers = received.split_to(headers).freeze();
        let payload = received.split_to(all - headers.len()).freeze();
        received.advance(LINE_END.len());
        Some(Message { reply, headers, payload })
    }

    /// Returns the status that the server sent instead of the requested data, such as
    /// `404 Message Not Found`.
    pub(super) fn status(&self) -> Option<String> {
        let line = self.headers.split(|byte| *byte == b'\r').next()?;
        let status = String::from_utf8_lossy(line.strip_prefix(b"NATS/1.0")?).trim().to_owned();
        (!status.is_empty()).then_some(status)
    }
}

/// Returns the header size and the total size in bytes. They are parsed from the end of the line,
/// because the subjects before them may also be numeric.
fn sizes(line: &str, has_headers: bool) -> Option<(usize, usize)> {
    let mut words = line.rsplit(' ').map(str::parse::<usize>);
    let all = words.next()?.ok()?;
    let headers = if has_headers { words.next()?.ok()? } else { 0 };
    (headers <= all).then_some((headers, all))
}

/// Returns the reply subject, if any. It follows the subject and the subscription id, and precedes
/// the sizes.
fn reply(line: &str, has_headers: bool) -> String {
    let words: Vec<&str> = line.split(' ').collect();
    let sizes = if has_headers { 2 } else { 1 };
    if words.len() > 2 + sizes { words[2].to_owned() } else { String::new() }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn message(headers: &'static str, payload: &'static str) -> Message {
        Message { reply: String::new(), headers: headers.into(), payload: payload.into() }
    }

    #[test]
    fn frames_are_parsed_in_sequence() {
        let input = "INFO {\"max_payload\":1048576}\r\nPING\r\nMSG _INBOX.7 1 4\r\na\r\nb\r\n\
                    HMSG _INBOX.7 1 12 14\r\nNATS/1.0\r\n\r\nok\r\n-ERR 'Stale Connection'\r\n";
        let mut received = BytesMut::from(input);
        let mut frames = Vec::new();
        while let Some(frame) = Frame::take(&mut received).expect("the protocol") {
            frames.push(frame);
        }
        assert_eq!(
            frames,
            [
                Frame::Notice,
                Frame::Ping,
                Frame::Message(message("", "a\r\nb")),
                Frame::Message(message("NATS/1.0\r\n\r\n", "ok")),
                Frame::Error("Stale Connection".into()),
            ]
        );
        assert!(received.is_empty());
    }

    #[test]
    fn frame_waits_for_its_last_byte() {
        let whole = "MSG _INBOX.7 1 2\r\nok\r\n";
        for length in 0..whole.len() {
            let mut received = BytesMut::from(&whole[..length]);
            assert_eq!(Frame::take(&mut received), Ok(None), "after {length} bytes");
            assert_eq!(received, whole[..length]);
        }
    }

    #[test]
    fn message_carries_its_reply_address() {
        for (line, reply) in [
            (
                "MSG jobs 1 $JS.ACK.jobs.workers.1.7.7.9.0 0\r\n\r\n",
                "$JS.ACK.jobs.workers.1.7.7.9.0",
            ),
            ("HMSG jobs 1 a.b 12 12\r\nNATS/1.0\r\n\r\n\r\n", "a.b"),
            ("MSG jobs 1 0\r\n\r\n", ""),
        ] {
            let frame = Frame::take(&mut BytesMut::from(line)).expect("the protocol");
            let Some(Frame::Message(message)) = frame else { panic!("no message in {line:?}") };
            assert_eq!(message.reply, reply);
        }
    }

    #[test]
    fn protocol_violations_are_rejected() {
        for line in ["HTTP/1.1 400 Bad Request\r\n", "MSG a 1 x\r\n", "HMSG a 1 9 4\r\n"] {
            assert!(Frame::take(&mut BytesMut::from(line)).is_err(), "{line}");
        }
    }

    #[test]
    fn status_is_distinguished_from_value_headers() {
        let absent = message("NATS/1.0 404 Message Not Found\r\n\r\n", "");
        assert_eq!(absent.status().as_deref(), Some("404 Message Not Found"));
        assert_eq!(message("NATS/1.0\r\nNats-Sequence: 7\r\n\r\n", "a").status(), None);
        assert_eq!(message("", "a").status(), None);
    }
}
