//! Sends pipelines and skims their replies. The `redis` crate would build a value for each element
//! of a reply, which takes far longer than the servers need to send a large key.

use std::io::{BufRead, BufReader, Write as _};
use std::net::TcpStream;
use std::thread::scope;

use anyhow::{Context, Result, bail, ensure};

/// The number of parts that are kept of each reply, for the placeholders `$1` to `$9`.
const PARTS_KEPT: usize = 9;

/// The summary of a reply.
#[derive(Debug, Default, PartialEq)]
pub(super) struct Reply {
    /// The first strings and integers, at any depth.
    pub(super) parts: Vec<Vec<u8>>,
    /// Whether the reply contains a string or a positive integer.
    pub(super) has_content: bool,
    /// The first error, at any depth.
    pub(super) error: Option<String>,
}

/// Sends `count` encoded requests and returns their replies.
///
/// # Errors
/// Fails if the connection fails, or if a reply contains an error.
pub(super) fn exchange(stream: &TcpStream, requests: &[u8], count: usize) -> Result<Vec<Reply>> {
    // A server may stop reading until its replies are read, so another thread writes.
    let replies = scope(|scope| {
        let writer = scope.spawn(|| { stream }.write_all(requests));
        let mut reader = BufReader::with_capacity(1 << 16, stream);
        let replies: Result<Vec<Reply>> = (0..count).map(|_| read(&mut reader)).collect();
        writer.join().expect("no panic").context("send the requests")?;
        replies
    })?;

    if let Some(error) = replies.iter().find_map(|reply| reply.error.as_ref()) {
        bail!("{error}");
    }
    Ok(replies)
}

/// Reads one RESP2 reply.
fn read(reader: &mut impl BufRead) -> Result<Reply> {
    let mut reply = Reply::default();
    let mut line = String::new();
    let mut bytes = Vec::new();
    let mut missing = 1;

    while missing > 0 {
        missing -= 1;
        line.clear();
        reader.read_line(&mut line).context("read a reply")?;
        ensure!(line.ends_with("\r\n"), "the connection was closed");

        let part = match line[..line.len() - 2].split_at_checked(1) {
            Some(("*" | "$", "-1")) => continue,
            Some(("*", length)) => {
                missing += length.parse::<usize>()?;
                continue;
            }
            Some(("-", error)) => {
                reply.error.get_or_insert_with(|| error.to_owned());
                continue;
            }
            Some((":", number)) => {
                reply.has_content |= number.parse::<i64>()? > 0;
                number.as_bytes()
            }
            Some(("+", text)) => {
                reply.has_content = true;
                text.as_bytes()
            }
            Some(("$", length)) => {
                let length: usize = length.parse()?;
                bytes.resize(length + 2, 0);
                reader.read_exact(&mut bytes).context("read a reply")?;
                reply.has_content = true;
                &bytes[..length]
            }
            _ => bail!("unexpected reply {line:?}"),
        };
        if reply.parts.len() < PARTS_KEPT {
            reply.parts.push(part.to_vec());
        }
    }
    Ok(reply)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn nested_error_is_found_but_a_string_that_looks_like_one_is_not() {
        let mut bytes = &b"*2\r\n$6\r\n\r\n-ERR\r\n*2\r\n:7\r\n-FULL queue\r\n+next\r\n"[..];
        let reply = read(&mut bytes).unwrap();
        assert_eq!(reply.parts, [&b"\r\n-ERR"[..], b"7"]);
        assert_eq!(reply.error.as_deref(), Some("FULL queue"));
        assert_eq!(bytes, b"+next\r\n");
    }

    #[test]
    fn nil_zero_and_empty_arrays_are_not_content() {
        let mut bytes = &b"*5\r\n$-1\r\n*-1\r\n*0\r\n:0\r\n:-2\r\n"[..];
        assert!(!read(&mut bytes).unwrap().has_content);
    }
}
