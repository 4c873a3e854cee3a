//! TLS on a socket that does not block.

use std::io::{self, ErrorKind, IoSlice, Read, Write};

use rustls::ClientConnection;

use crate::buffer::{Incoming, Outgoing};

/// The TLS session of a connection.
pub(crate) struct Session {
    tls: ClientConnection,
    /// A short read into this buffer shows that the socket is empty, which saves a system call for each response.
    encrypted: Incoming,
}

impl Session {
    pub(crate) fn new(mut tls: ClientConnection) -> Session {
        // The depth of the pipeline limits what is unsent.
        tls.set_buffer_limit(None);
        Session { tls, encrypted: Incoming::new() }
    }

    /// As [`Incoming::read_from`].
    pub(crate) fn read(
        &mut self,
        socket: &mut impl Read,
        incoming: &mut Incoming,
    ) -> io::Result<bool> {
        let more = self.encrypted.read_from(socket)?;
        while !self.encrypted.unread().is_empty() {
            match self.tls.read_tls(&mut self.encrypted.unread())? {
                0 => return Err(ErrorKind::UnexpectedEof.into()),
                count => self.encrypted.consume(count),
            }
            let state = self.tls.process_new_packets().map_err(io::Error::other)?;
            let total = incoming.unread().len() + state.plaintext_bytes_to_read();
            while incoming.unread().len() < total {
                incoming.read_from(&mut self.tls.reader())?;
            }
        }
        Ok(more)
    }

    /// As [`Outgoing::write_to`].
    pub(crate) fn write(
        &mut self,
        socket: &mut impl Write,
        outgoing: &mut Outgoing,
    ) -> io::Result<()> {
        outgoing.write_to(&mut self.tls.writer())?;
        while self.tls.wants_write() {
            match self.tls.write_tls(&mut Records(socket)) {
                Err(error) if error.kind() == ErrorKind::WouldBlock => break,
                Err(error) if error.kind() != ErrorKind::Interrupted => return Err(error),
                _ => {}
            }
        }
        Ok(())
    }
}

/// Sends a single record with `send`, as requests without TLS are sent. rustls always calls `writev`, which takes longer.
struct Records<'a, W>(&'a mut W);

impl<W: Write> Write for Records<'_, W> {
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
