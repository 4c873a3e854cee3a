//! A socket that does not block, with its buffers and with or without TLS.

use std::io::{self, ErrorKind, IoSlice, Write};

use mio::net::TcpStream;
use mio::{Interest, Registry, Token};
use rustls::ClientConnection;

use crate::buffer::{Incoming, Outgoing};

/// A socket whose buffers hold plain text.
pub(crate) struct Socket {
    pub(crate) stream: TcpStream,
    pub(crate) incoming: Incoming,
    pub(crate) outgoing: Outgoing,
    /// `None` without TLS.
    session: Option<Box<Session>>,
}

struct Session {
    tls: ClientConnection,
    /// A short read into this buffer shows that the socket is empty, which saves a system call for
    /// each response.
    encrypted: Incoming,
}

impl Socket {
    /// A socket without TLS, whose events have this `token`.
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
        // The depth of the pipeline limits what is unsent.
        tls.set_buffer_limit(None);
        self.session = Some(Box::new(Session { tls, encrypted: Incoming::new() }));
    }

    /// As [`Incoming::read_from`].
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

    /// As [`Outgoing::write_to`].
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

/// Sends a single record with `send`, as requests without TLS are sent. rustls always calls
/// `writev`, which takes longer.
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
