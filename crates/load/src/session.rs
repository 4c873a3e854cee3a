//! TLS on a socket that does not block.

use std::io::{self, ErrorKind, Read, Write};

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
            while self
                .tls
                .process_new_packets()
                .map_err(io::Error::other)?
                .plaintext_bytes_to_read()
                > 0
            {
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
            match self.tls.write_tls(socket) {
                Err(error) if error.kind() == ErrorKind::WouldBlock => break,
                Err(error) if error.kind() != ErrorKind::Interrupted => return Err(error),
                _ => {}
            }
        }
        Ok(())
    }
}
