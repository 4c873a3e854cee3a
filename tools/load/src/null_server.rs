//! A no-op server for measuring the generator itself. It looks only at the first letter of each
//! request, and stores no data.

use std::io::{self, ErrorKind};
use std::net::{Ipv4Addr, SocketAddr};
use std::thread::JoinHandle;

use mio::net::TcpListener;
use mio::{Events, Interest, Poll, Token, Waker};

use crate::socket::Socket;

const LISTENER: Token = Token(usize::MAX - 1);
const SHUTDOWN: Token = Token(usize::MAX - 2);

/// A no-op server that runs on its own thread until it is dropped.
pub(crate) struct NullServer {
    pub(crate) address: SocketAddr,
    waker: Waker,
    thread: Option<JoinHandle<io::Result<()>>>,
}

impl NullServer {
    /// Starts a server on loopback that replies to every `GET` with a value of `value_bytes` bytes.
    ///
    /// # Errors
    /// Fails if a system call fails.
    pub(crate) fn start(value_bytes: usize) -> io::Result<NullServer> {
        let mut listener = TcpListener::bind((Ipv4Addr::LOCALHOST, 0).into())?;
        let address = listener.local_addr()?;
        let poll = Poll::new()?;
        poll.registry().register(&mut listener, LISTENER, Interest::READABLE)?;
        let waker = Waker::new(poll.registry(), SHUTDOWN)?;

        let mut value = format!("${value_bytes}\r\n").into_bytes();
        value.resize(value.len() + value_bytes, b'x');
        value.extend_from_slice(b"\r\n");

        let thread = std::thread::spawn(move || serve_all(poll, &listener, &value));
        Ok(NullServer { address, waker, thread: Some(thread) })
    }
}

impl Drop for NullServer {
    fn drop(&mut self) {
        // Waking can only fail if the thread has already exited.
        let _ = self.waker.wake();
        let _ = self.thread.take().map(JoinHandle::join);
    }
}

fn serve_all(mut poll: Poll, listener: &TcpListener, value: &[u8]) -> io::Result<()> {
    let mut events = Events::with_capacity(256);
    let mut clients: Vec<Option<Socket>> = Vec::new();
    loop {
        match poll.poll(&mut events, None) {
            Err(error) if error.kind() == ErrorKind::Interrupted => continue,
            polled => polled?,
        }

        for event in &events {
            if event.token() == SHUTDOWN {
                return Ok(());
            } else if event.token() == LISTENER {
                while let Ok((stream, _)) = listener.accept() {
                    stream.set_nodelay(true)?;
                    clients.push(Some(Socket::new(stream, poll.registry(), Token(clients.len()))?));
                }
            } else if let Some(slot) = clients.get_mut(event.token().0)
                && let Some(client) = slot
                && serve(client, value).is_err()
            {
                *slot = None;
            }
        }
    }
}

fn serve(client: &mut Socket, value: &[u8]) -> io::Result<()> {
    loop {
        let more = client.read()?;
        while let Some((letter, bytes)) = peek_request(client.incoming.unread()) {
            client.outgoing.bytes.extend_from_slice(match letter {
                b'G' => value,
                b'P' => b"+PONG\r\n",
                _ => b"+OK\r\n",
            });
            client.incoming.consume(bytes);
        }
        if !more {
            return client.write();
        }
    }
}

/// Returns the first letter and the length of the first request in `input`, or `None` if the
/// request is incomplete.
fn peek_request(input: &[u8]) -> Option<(u8, usize)> {
    let (arguments, mut at) = header(input, 0)?;
    let mut letter = None;
    for _ in 0..arguments {
        let (bytes, begin) = header(input, at)?;
        letter = letter.or_else(|| input.get(begin).copied());
        at = begin + bytes + 2;
    }
    (at <= input.len()).then_some((letter?, at))
}

/// Parses the header line at offset `at`, and returns its number and the offset of the next line.
fn header(input: &[u8], at: usize) -> Option<(usize, usize)> {
    let line = input.get(at + 1..)?;
    let end = line.iter().position(|byte| *byte == b'\r')?;
    let number = line[..end].iter().fold(0, |number, digit| number * 10 + usize::from(digit & 15));
    Some((number, at + 1 + end + 2))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn request_is_recognized_by_its_first_letter_once_it_is_complete() {
        let request = b"*3\r\n$3\r\nSET\r\n$1\r\nk\r\n$12\r\na\r\nb\r\nc\r\n123\r\n";
        for len in 0..request.len() {
            assert_eq!(peek_request(&request[..len]), None, "{len}");
        }
        assert_eq!(peek_request(&[&request[..], b"*1\r\n"].concat()), Some((b'S', request.len())));
    }
}
