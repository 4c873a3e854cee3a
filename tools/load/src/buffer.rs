//! Buffers for incoming and outgoing bytes.

use std::io::{self, ErrorKind, Read, Write};

/// The initial input buffer size. It fits the responses to a typical pipeline, and the buffer grows
/// for larger ones.
const INPUT_BYTES: usize = 16 << 10;

/// A buffer of received bytes. It is allocated once and reused.
#[derive(Debug)]
pub(crate) struct Incoming {
    bytes: Vec<u8>,
    start: usize,
    end: usize,
}

impl Incoming {
    pub(crate) fn new() -> Incoming {
        Incoming { bytes: vec![0; INPUT_BYTES], start: 0, end: 0 }
    }

    /// Returns the bytes that have not been consumed yet.
    pub(crate) fn unread(&self) -> &[u8] {
        &self.bytes[self.start..self.end]
    }

    pub(crate) fn consume(&mut self, count: usize) {
        self.start += count;
    }

    /// Reads once, and returns whether more data may be available. If so, the caller must read
    /// again before the next poll.
    ///
    /// # Errors
    /// Returns any socket error. The end of the stream is reported as [`ErrorKind::UnexpectedEof`].
    pub(crate) fn read_from(&mut self, socket: &mut impl Read) -> io::Result<bool> {
        self.bytes.copy_within(self.start..self.end, 0);
        self.end -= self.start;
        self.start = 0;
        if self.end * 2 > self.bytes.len() {
            self.bytes.resize(self.bytes.len() * 2, 0);
        }

        match socket.read(&mut self.bytes[self.end..]) {
            Ok(0) => Err(ErrorKind::UnexpectedEof.into()),
            Ok(count) => {
                self.end += count;
                Ok(self.end == self.bytes.len())
            }
            Err(error) if error.kind() == ErrorKind::WouldBlock => Ok(false),
            Err(error) if error.kind() == ErrorKind::Interrupted => Ok(true),
            Err(error) => Err(error),
        }
    }
}

/// A buffer of bytes to send.
#[derive(Debug, Default)]
pub(crate) struct Outgoing {
    /// The buffer that requests and replies are written to. It is cleared once everything has been
    /// sent.
    pub(crate) bytes: Vec<u8>,
    sent: usize,
}

impl Outgoing {
    /// Sends as much as the socket accepts, which is usually everything.
    ///
    /// # Errors
    /// Returns any socket error, except `WouldBlock` when the socket's buffer is full.
    pub(crate) fn write_to(&mut self, socket: &mut impl Write) -> io::Result<()> {
        while self.sent < self.bytes.len() {
            match socket.write(&self.bytes[self.sent..]) {
                Ok(count) => self.sent += count,
                Err(error) if error.kind() == ErrorKind::WouldBlock => return Ok(()),
                Err(error) if error.kind() == ErrorKind::Interrupted => {}
                Err(error) => return Err(error),
            }
        }
        self.bytes.clear();
        self.sent = 0;
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn incomplete_input_is_kept_and_the_buffer_grows() {
        let sent: Vec<u8> = (0..100_000).map(|at| (at % 251) as u8).collect();
        let mut incoming = Incoming::new();
        let mut seen = Vec::new();

        for piece in sent.chunks(7_001) {
            let mut piece = piece;
            while !piece.is_empty() {
                incoming.read_from(&mut piece).unwrap();
            }
            // Simulate a reader that consumes nothing while it waits for the rest of a long reply.
            if incoming.unread().len() > 40_000 {
                seen.extend_from_slice(&incoming.unread()[..30_000]);
                incoming.consume(30_000);
            }
        }

        seen.extend_from_slice(incoming.unread());
        assert!(seen == sent);
        let end = incoming.read_from(&mut &[][..]).unwrap_err();
        assert_eq!(end.kind(), ErrorKind::UnexpectedEof);
    }
}
