//! Reading input from files and standard input.

use std::ffi::OsString;
use std::fs::File;
use std::io::{self, BufRead as _, BufReader, Read};
use std::os::fd::AsFd as _;
use std::path::PathBuf;

use bytes::Bytes;

use crate::failure::{Failure, Result};
use crate::units;

/// The size of the read buffer.
const BUFFER_BYTES: usize = 256 << 10;
/// The maximum size of a value or field that nodes accept.
pub(crate) const VALUE_BYTES_MAX: usize = 16 << 20;
/// The maximum length of a line, including its line ending. This is the base64-encoded size of the
/// largest request that a node accepts, which is 48 MiB.
const LINE_BYTES_MAX: usize = 64 << 20;

/// A file path, or `-` for standard input.
#[derive(Clone, Debug, PartialEq, Eq, derive_more::From)]
#[from(OsString)]
pub(crate) struct Source(PathBuf);

impl Source {
    /// Returns whether the source is standard input.
    pub(crate) fn is_stdin(&self) -> bool {
        self.0.as_os_str() == "-"
    }

    /// Opens the source for unbuffered reading.
    ///
    /// # Errors
    /// Returns [`Failure::Input`] if the source cannot be opened.
    pub(crate) fn open(&self) -> Result<File> {
        let file = match self.is_stdin() {
            true => io::stdin().as_fd().try_clone_to_owned().map(File::from),
            false => File::open(&self.0),
        };
        file.map_err(|error| self.failure(error))
    }

    /// Reads the entire source as a single value.
    ///
    /// # Errors
    /// Returns [`Failure::Input`] if the source cannot be read or is larger than
    /// [`VALUE_BYTES_MAX`].
    pub(crate) fn read_value(&self) -> Result<Bytes> {
        let bytes = read_at_most(self.open()?, VALUE_BYTES_MAX);
        bytes.map(Bytes::from).map_err(|error| self.failure(error))
    }

    /// Converts an error from reading this source to a failure.
    pub(crate) fn failure(&self, source: io::Error) -> Failure {
        let name =
            if self.is_stdin() { "the standard input".into() } else { self.0.to_string_lossy() };
        Failure::Input { name: name.into_owned(), source }
    }
}

/// Reads `input` to the end, but stops as soon as it exceeds `bytes_max`.
///
/// # Errors
/// Returns any read error. If the input is too large, returns an error that names the limit.
fn read_at_most(input: impl Read, bytes_max: usize) -> io::Result<Vec<u8>> {
    let mut bytes = Vec::new();
    if input.take(bytes_max as u64 + 1).read_to_end(&mut bytes)? > bytes_max {
        let limit = units::bytes(bytes_max as u64);
        return Err(io::Error::other(format!("it is too large for a value: the limit is {limit}")));
    }
    Ok(bytes)
}

/// An iterator over the non-blank lines of a text, without their line endings. A line longer than
/// [`LINE_BYTES_MAX`] is an error.
pub(crate) struct Lines<'a> {
    input: BufReader<Box<dyn Read + 'a>>,
    number: u64,
}

impl<'a> Lines<'a> {
    pub(crate) fn new(input: impl Read + 'a) -> Self {
        Self {
            input: BufReader::with_capacity(BUFFER_BYTES, Box::new(flin_text::decode(input))),
            number: 0,
        }
    }

    /// Returns whether the next line is already buffered.
    pub(crate) fn has_buffered_line(&self) -> bool {
        let mut lines = self.input.buffer().split_inclusive(|byte| *byte == b'\n');
        lines.find(|line| !trim_line(line).is_empty()).is_some_and(|line| line.ends_with(b"\n"))
    }
}

impl Iterator for Lines<'_> {
    /// A line number and the line's content. The numbering includes blank lines.
    type Item = io::Result<(u64, Vec<u8>)>;

    fn next(&mut self) -> Option<Self::Item> {
        loop {
            let mut line = Vec::new();
            self.number += 1;
            let mut limited = Read::take(&mut self.input, LINE_BYTES_MAX as u64 + 1);
            match limited.read_until(b'\n', &mut line) {
                Ok(0) => return None,
                Ok(length) if length > LINE_BYTES_MAX => return Some(Err(too_long(self.number))),
                Ok(_) if trim_line(&line).is_empty() => {}
                Ok(_) => return Some(Ok((self.number, trim_line(&line).to_vec()))),
                Err(error) => return Some(Err(error)),
            }
        }
    }
}

fn too_long(number: u64) -> io::Error {
    let limit = units::bytes(LINE_BYTES_MAX as u64);
    io::Error::other(format!("line {number} is too long: the limit is {limit}"))
}

/// Strips the byte order mark and trailing whitespace from a line. In concatenated files, a byte
/// order mark can appear at the start of any line.
fn trim_line(line: &[u8]) -> &[u8] {
    line.strip_prefix("\u{feff}".as_bytes()).unwrap_or(line).trim_ascii_end()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn lines_are_the_same_however_the_file_was_saved() {
        let text = "\u{feff}größe\r\n\r\n \t\n\u{feff}b";
        let utf16 = |bytes: fn(u16) -> [u8; 2]| text.encode_utf16().flat_map(bytes).collect();
        let files: [Vec<u8>; 4] =
            [text.into(), text[3..].into(), utf16(u16::to_le_bytes), utf16(u16::to_be_bytes)];
        for file in files {
            let lines: Vec<_> = Lines::new(&file[..]).map(Result::unwrap).collect();
            assert_eq!(lines, [(1, "größe".into()), (4, "b".into())], "{file:?}");
        }
    }

    #[test]
    fn blank_or_unfinished_line_is_not_waited_for() {
        for (input, expected) in
            [("first\n\nb\n", true), ("first\n\n \n", false), ("first\n\nb", false)]
        {
            let mut lines = Lines::new(input.as_bytes());
            lines.next();
            assert_eq!(lines.has_buffered_line(), expected, "{input:?}");
        }
    }

    #[test]
    fn endless_input_is_rejected_with_the_limit() {
        assert_eq!(read_at_most(&b"abcd"[..], 4).unwrap(), b"abcd");
        let error = read_at_most(io::repeat(0), 4).unwrap_err();
        assert_eq!(error.to_string(), "it is too large for a value: the limit is 4 B");
    }

    #[test]
    fn endless_line_is_rejected_with_the_limit() {
        let error = Lines::new(io::repeat(b'a')).next().unwrap().unwrap_err();
        assert_eq!(error.to_string(), "line 1 is too long: the limit is 64.0 MiB");
    }
}
