//! A buffered non-blocking socket with optional TLS.

use std::io::{self, ErrorKind, IoSlice, Write};

use mio::net::TcpStream;
use mio::{Interest, Registry, Token};
use rustls::ClientConnection;

use crate::buffer::{Incoming, Outgoing};

/// A socket whose buffers hold plaintext.
pub(crate) struct Socket {
    pub(crate) stream: TcpStream,
    pub(crate) incoming: Incoming,
    pub(crate) outgoing: Outgoing,
    /// The TLS session, or `None` if TLS is not used.
    session: Option<Box<Session>>,
}

struct Session {
    tls: ClientConnection,
    /// The received ciphertext. A short read into this buffer shows that the socket is drained,
    /// which saves one system call per response.
    encrypted: Incoming,
}

impl Socket {
    /// Creates a socket without TLS, and registers it for events under `token`.
    pub(crate) fn new(
        mut stream: TcpStream,
        registry: &Registry,
        token: Token,
    ) -> io::Result<Self> {
        registry.register(&mut stream, token, Interest::READABLE | Interest::WRITABLE)?;
        let incoming = Incoming::new();
        let outgoing = Outgoing::default();
        Ok(Socket { stream, incoming, outgoing, session: None })
    }

    pub(crate) fn begin_tls(&mut self, mut tls: ClientConnection) {
        // No limit is needed, because the pipeline depth already bounds the unsent data.
        tls.set_buffer_limit(None);
        self.session = Some(Box::new(Session { tls, encrypted: Incoming::new() }));
    }

    /// Reads like [`Incoming::read_from`], and decrypts the data if TLS is enabled.
    pub(crate) fn read(&mut self) -> io::Result<bool> {
        let Socket { stream, incoming, session, .. } = self;
        let Some(Session { tls, encrypted }) = session.as_deref_mut() else {
            return incoming.read_from(stream);
        };

        let more = encrypted.read_from(stream)?;
        while !encrypted.unread().is_empty() {
            match tls.read_tls(&mut encrypted.unread())? {
                0 => return Err(ErrorKind::UnexpectedEof.into()),
                count => encrypted.consume(count),
            }
            let state = tls.process_new_packets().map_err(io::Error::other)?;
            let total = incoming.unread().len() + state.plaintext_bytes_to_read();
            while incoming.unread().len() < total {
                incoming.read_from(&mut tls.reader())?;
            }
        }
        Ok(more)
    }

    /// Writes like [`Outgoing::write_to`], and encrypts the data if TLS is enabled.
    pub(crate) fn write(&mut self) -> io::Result<()> {
        let Socket { stream, outgoing, session, .. } = self;
        let Some(session) = session else { return outgoing.write_to(stream) };

        outgoing.write_to(&mut session.tls.writer())?;
        while session.tls.wants_write() {
            match session.tls.write_tls(&mut Records(stream)) {
                Err(error) if error.kind() == ErrorKind::WouldBlock => break,
                Err(error) if error.kind() != ErrorKind::Interrupted => return Err(error),
                _ => {}
            }
        }
        Ok(())
    }
}

/// A writer that sends a single TLS record with `send`, the same call used for plaintext requests.
/// On its own, rustls always calls `writev`, which is slower.
struct Records<'a>(&'a mut TcpStream);

impl Write for Records<'_> {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        self.0.write(bytes)
    }

    fn write_vectored(&mut self, records: &[IoSlice<'_>]) -> io::Result<usize> {
        match records {
            [record] => self.0.write(record),
            _ => self.0.write_vectored(records),
        }
    }

    fn flush(&mut self) -> io::Result<()> {
        self.0.flush()
    }
}
