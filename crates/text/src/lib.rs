//! Reads text as editors and shells save it: UTF-8, or UTF-16 with a byte order mark. Nodes and the
//! command line tool both use this crate, so they accept the same files.

use std::fs::File;
use std::io::{self, ErrorKind, Read};
use std::path::Path;

use encoding_rs_io::DecodeReaderBytesBuilder;

/// The maximum size of a text that is read whole. It is the size limit of a Kubernetes Secret.
const BYTES_MAX: usize = 1 << 20;

/// Converts `input` to UTF-8 without a byte order mark. Invalid UTF-8 is passed through.
pub fn decode(input: impl Read) -> impl Read {
    DecodeReaderBytesBuilder::new().utf8_passthru(true).strip_bom(true).build(input)
}

/// Reads all of `input`, but stops at 1 MiB.
///
/// # Errors
/// Returns [`ErrorKind::FileTooLarge`], [`ErrorKind::InvalidData`] if the input is not text, or the
/// error of the read. No error quotes the input, which may be a secret.
pub fn read(input: impl Read) -> io::Result<String> {
    let mut bytes = Vec::new();
    if decode(input).take(BYTES_MAX as u64 + 1).read_to_end(&mut bytes)? > BYTES_MAX {
        let message = "it is larger than 1 MiB; is it the right file?";
        return Err(io::Error::new(ErrorKind::FileTooLarge, message));
    }

    // UTF-16 without a byte order mark can be valid UTF-8, but it contains null bytes.
    match String::from_utf8(bytes) {
        Ok(text) if !text.contains('\0') => Ok(text),
        _ => Err(io::Error::new(ErrorKind::InvalidData, "it is not text; save it as UTF-8")),
    }
}

/// Reads a file of settings, certificates or secrets.
///
/// # Errors
/// Fails if the file cannot be opened, or as [`read`] does.
pub fn read_file(path: &Path) -> io::Result<String> {
    read(File::open(path)?)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn text_is_the_same_however_it_was_saved() {
        let marked = "\u{feff}größe\r\n";
        let utf16 = |bytes: fn(u16) -> [u8; 2]| marked.encode_utf16().flat_map(bytes).collect();
        let files: [Vec<u8>; 4] =
            [marked.into(), marked[3..].into(), utf16(u16::to_le_bytes), utf16(u16::to_be_bytes)];
        for file in files {
            assert_eq!(read(&file[..]).unwrap(), "größe\r\n");
        }
    }

    #[test]
    fn endless_and_binary_input_is_rejected() {
        assert_eq!(read(io::repeat(b' ')).unwrap_err().kind(), ErrorKind::FileTooLarge);
        for bytes in [&b"gr\xf6\xdfe"[..], b"a\0b\0"] {
            assert_eq!(read(bytes).unwrap_err().kind(), ErrorKind::InvalidData);
        }
    }
}
