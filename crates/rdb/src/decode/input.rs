//! Reads lengths and strings, and computes a checksum of everything that was read.

use std::io::Read;

use bytes::{Buf, Bytes};
use crc_fast::Digest;

use crate::element::Element;
use crate::error::Error;
use crate::format::{CHECKSUM, COMPRESSED_STRING, LENGTH_32, LENGTH_64};

/// The maximum length of a Redis string.
const STRING_BYTES_MAX: u64 = 512 << 20;
/// The maximum amount of memory that is allocated based on a declared length, before the data has
/// arrived.
const ALLOCATION_BYTES_MAX: usize = 1 << 20;

/// The maximum distance of an LZF back-reference.
const LZF_WINDOW_BYTES: usize = 8 << 10;

pub(super) type Emit<'a, E> = &'a mut dyn FnMut(Element) -> Result<(), E>;
pub(super) type EmitPart<'a> = &'a mut dyn FnMut(&[u8]) -> Result<(), Error>;

pub(super) struct Input<'a> {
    reader: &'a mut dyn Read,
    checksum: Digest,
    /// The remaining byte budget for all further strings.
    bytes_left: u64,
}

impl<'a> Input<'a> {
    pub(super) fn new(reader: &'a mut dyn Read, bytes_max: u64) -> Self {
        Self { reader, checksum: Digest::new(CHECKSUM), bytes_left: bytes_max }
    }

    pub(super) fn array<const N: usize>(&mut self) -> Result<[u8; N], Error> {
        let mut bytes = [0; N];
        self.reader.read_exact(&mut bytes)?;
        self.checksum.update(&bytes);
        Ok(bytes)
    }

    pub(super) fn byte(&mut self) -> Result<u8, Error> {
        self.array().map(|[byte]| byte)
    }

    pub(super) fn time_ms(&mut self) -> Result<u64, Error> {
        self.array().map(u64::from_le_bytes)
    }

    pub(super) fn length(&mut self) -> Result<u64, Error> {
        let first = self.byte()?;
        self.length_with_first_byte(first)
    }

    pub(super) fn skip_lengths(&mut self, count: usize) -> Result<(), Error> {
        (0..count).try_for_each(|_| self.length().map(drop))
    }

    fn length_with_first_byte(&mut self, first: u8) -> Result<u64, Error> {
        Ok(match first {
            0..0x40 => first.into(),
            0x40..0x80 => u16::from_be_bytes([first & 0x3F, self.byte()?]).into(),
            LENGTH_32 => u32::from_be_bytes(self.array()?).into(),
            LENGTH_64 => u64::from_be_bytes(self.array()?),
            _ => return Err(Error::Malformed("a length")),
        })
    }

    /// Reads a string, which is encoded as an 8, 16 or 32-bit integer, as compressed data, or as
    /// plain bytes.
    pub(super) fn string(&mut self) -> Result<Bytes, Error> {
        match self.byte()? {
            0xC0 => Ok(i8::from_le_bytes(self.array()?).to_string().into()),
            0xC1 => Ok(i16::from_le_bytes(self.array()?).to_string().into()),
            0xC2 => Ok(i32::from_le_bytes(self.array()?).to_string().into()),
            COMPRESSED_STRING => {
                let mut whole = Vec::new();
                self.decompress(&mut |part| {
                    whole.extend_from_slice(part);
                    Ok(())
                })?;
                Ok(whole.into())
            }
            first => self.length_with_first_byte(first).and_then(|length| self.bytes(length)),
        }
    }

    /// Decompresses the string that follows a [`COMPRESSED_STRING`] marker, and passes it to `emit`
    /// in parts.
    pub(super) fn decompress(&mut self, emit: EmitPart<'_>) -> Result<(), Error> {
        let compressed = self.length()?;
        let length = self.length()?;
        let length = self.reserve(length)?;
        lzf(&self.bytes(compressed)?, length, emit)
    }

    pub(super) fn bytes(&mut self, length: u64) -> Result<Bytes, Error> {
        let length = self.reserve(length)?;
        let mut bytes = Vec::new();
        while bytes.len() < length {
            let start = bytes.len();
            bytes.resize(length.min(start + ALLOCATION_BYTES_MAX), 0);
            self.reader.read_exact(&mut bytes[start..])?;
        }
        self.checksum.update(&bytes);
        Ok(bytes.into())
    }

    fn reserve(&mut self, length: u64) -> Result<usize, Error> {
        if length > self.bytes_left.min(STRING_BYTES_MAX) {
            return Err(Error::TooLarge);
        }
        self.bytes_left -= length;
        Ok(length as usize)
    }

    /// Reads and verifies the checksum. A checksum of 0 is accepted, because servers with
    /// `rdbchecksum no` write that value.
    pub(super) fn verify_checksum(&mut self) -> Result<(), Error> {
        let computed = self.checksum.finalize();
        let stored = u64::from_le_bytes(self.array()?);
        if stored == computed || stored == 0 { Ok(()) } else { Err(Error::Checksum) }
    }
}

/// Decompresses LZF data to `length` bytes, keeping only about one megabyte in memory at a time.
fn lzf(mut input: &[u8], length: usize, emit: EmitPart<'_>) -> Result<(), Error> {
    const MALFORMED: Error = Error::Malformed("a compressed string");
    let mut out = Vec::with_capacity(length.min(ALLOCATION_BYTES_MAX));
    let mut emitted = 0;
    while emitted + out.len() < length {
        if out.len() >= ALLOCATION_BYTES_MAX + LZF_WINDOW_BYTES {
            emit(out.drain(..ALLOCATION_BYTES_MAX).as_slice())?;
            emitted += ALLOCATION_BYTES_MAX;
        }
        lzf_step(&mut input, &mut out).ok_or(MALFORMED)?;
    }
    if emitted + out.len() == length && input.is_empty() { emit(&out) } else { Err(MALFORMED) }
}

/// Decodes one LZF instruction, which is either a run of literals or a back-reference to earlier
/// output.
fn lzf_step(input: &mut &[u8], out: &mut Vec<u8>) -> Option<()> {
    let byte = |input: &mut &[u8]| input.try_get_u8().ok().map(usize::from);
    let control = byte(input)?;
    let repeated = match control >> 5 {
        0 => return input.split_off(..=control).map(|literals| out.extend_from_slice(literals)),
        7 => 9 + byte(input)?,
        short => 2 + short,
    };

    let distance = ((control & 0x1F) << 8 | byte(input)?) + 1;
    let start = out.len().checked_sub(distance)?;
    let end = out.len() + repeated;
    // A back-reference may overlap its own output.
    while out.len() < end {
        out.extend_from_within(start..out.len().min(start + end - out.len()));
    }
    Some(())
}
