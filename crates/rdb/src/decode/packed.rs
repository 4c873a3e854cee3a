//! Decodes listpacks, ziplists and intsets, the compact encodings that pack several strings into
//! one.
//!
//! Every redundant size and count is verified, so that a misread entry causes an error instead of
//! producing a wrong value.

use std::str::FromStr;

use bytes::{Buf, Bytes};

use crate::error::Error;
use crate::format::{BackLength, LISTPACK_HEADER_BYTES, PACK_END, UNKNOWN_COUNT, parse_number};

const ZIPLIST_HEADER_BYTES: usize = 10;
const MALFORMED: Error = Error::Malformed("a listpack, ziplist or intset");

/// A cursor over the remaining strings. Integers are returned as decimal strings.
pub(super) struct Packed {
    entries: Bytes,
    /// The number of remaining entries, if the header specifies a count.
    count: Option<u16>,
    encoding: Encoding,
}

#[derive(Clone, Copy)]
enum Encoding {
    Listpack,
    Ziplist { previous_bytes: usize },
    Intset { width: usize },
}

impl Packed {
    pub(super) fn listpack(bytes: Bytes) -> Result<Self, Error> {
        Self::parse_header(bytes, LISTPACK_HEADER_BYTES, Encoding::Listpack)
    }

    pub(super) fn ziplist(bytes: Bytes) -> Result<Self, Error> {
        Self::parse_header(bytes, ZIPLIST_HEADER_BYTES, Encoding::Ziplist { previous_bytes: 0 })
    }

    /// Parses a listpack or ziplist header. Both begin with the total size and end with the entry
    /// count.
    fn parse_header(bytes: Bytes, header_bytes: usize, encoding: Encoding) -> Result<Self, Error> {
        let Some((&[a, b, c, d, .., low, high], [entries @ .., PACK_END])) =
            bytes.split_at_checked(header_bytes)
        else {
            return Err(MALFORMED);
        };

        let count = Some(u16::from_le_bytes([low, high])).filter(|count| *count != UNKNOWN_COUNT);
        let packed = Self { entries: bytes.slice_ref(entries), count, encoding };
        let has_its_size = u32::from_le_bytes([a, b, c, d]) as usize == bytes.len();
        if has_its_size && packed.agrees_with_count() { Ok(packed) } else { Err(MALFORMED) }
    }

    pub(super) fn intset(mut entries: Bytes) -> Result<Self, Error> {
        let (Ok(width @ (2 | 4 | 8)), Ok(count)) =
            (entries.try_get_u32_le(), entries.try_get_u32_le())
        else {
            return Err(MALFORMED);
        };
        if u64::from(width) * u64::from(count) != entries.len() as u64 {
            return Err(MALFORMED);
        }

        let width = width as usize;
        let members = entries.chunks(width).map(|mut member| member.get_int_le(width));
        if !members.is_sorted_by(|earlier, later| earlier < later) {
            return Err(MALFORMED);
        }
        Ok(Self { entries, count: None, encoding: Encoding::Intset { width } })
    }

    pub(super) fn is_empty(&self) -> bool {
        self.entries.is_empty()
    }

    pub(super) fn string(&mut self) -> Result<Bytes, Error> {
        let entry = match self.encoding {
            Encoding::Listpack => self.listpack_entry(),
            Encoding::Ziplist { previous_bytes } => self.ziplist_entry(previous_bytes),
            Encoding::Intset { width } => self.integer(width),
        };
        self.count = self.count.map(|count| count.saturating_sub(1));
        entry.filter(|_| self.agrees_with_count()).ok_or(MALFORMED)
    }

    pub(super) fn number<T: FromStr>(&mut self) -> Result<T, Error> {
        parse_number(&self.string()?).ok_or(Error::Malformed("a number"))
    }

    fn agrees_with_count(&self) -> bool {
        self.count.is_none_or(|count| (count == 0) == self.is_empty())
    }

    fn listpack_entry(&mut self) -> Option<Bytes> {
        let before = self.entries.len();
        let entry = match self.byte()? {
            tag @ 0..0x80 => tag.to_string().into(),
            tag @ 0x80..0xC0 => self.take(tag & 0x3F)?,
            tag @ 0xC0..0xE0 => decimal((tag << 8 | self.byte()?) as u64, 13),
            tag @ 0xE0..0xF0 => self.byte().and_then(|low| self.take((tag & 0x0F) << 8 | low))?,
            0xF0 => self.entries.try_get_u32_le().ok().and_then(|size| self.take(size as usize))?,
            tag @ 0xF1..=0xF4 => self.integer([2, 3, 4, 8][tag - 0xF1])?,
            _ => return None,
        };

        // The back-length must match the entry's size, in either of its encodings.
        let size = before - self.entries.len();
        let is_next = |form: &BackLength| {
            let bytes = form.encode(size);
            self.entries.iter().copied().take(bytes.len()).eq(bytes)
        };
        let form = [BackLength::Minimal, BackLength::Padded].into_iter().find(is_next)?;
        self.take(form.encode(size).len())?;
        Some(entry)
    }

    fn ziplist_entry(&mut self, previous_bytes: usize) -> Option<Bytes> {
        let before = self.entries.len();
        // An entry begins with the size of the previous entry, in one or five bytes.
        let stated_bytes = match self.byte()? {
            0xFE => self.entries.try_get_u32_le().ok()? as usize,
            short => short,
        };

        let entry = match self.byte()? {
            tag @ 0..0x40 => self.take(tag),
            tag @ 0x40..0x80 => self.byte().and_then(|low| self.take((tag & 0x3F) << 8 | low)),
            0x80 => self.entries.try_get_u32().ok().and_then(|size| self.take(size as usize)),
            0xFE => self.integer(1),
            0xC0 => self.integer(2),
            0xF0 => self.integer(3),
            0xD0 => self.integer(4),
            0xE0 => self.integer(8),
            tag @ 0xF1..=0xFD => Some((tag - 0xF1).to_string().into()),
            _ => None,
        };

        self.encoding = Encoding::Ziplist { previous_bytes: before - self.entries.len() };
        entry.filter(|_| stated_bytes == previous_bytes)
    }

    fn byte(&mut self) -> Option<usize> {
        self.entries.try_get_u8().ok().map(usize::from)
    }

    fn take(&mut self, length: usize) -> Option<Bytes> {
        (length <= self.entries.len()).then(|| self.entries.split_to(length))
    }

    /// Reads a signed little-endian integer of 1 to 8 `bytes`.
    fn integer(&mut self, bytes: usize) -> Option<Bytes> {
        Some(decimal(self.entries.try_get_uint_le(bytes).ok()?, 8 * bytes))
    }
}

fn decimal(twos_complement: u64, bits: usize) -> Bytes {
    ((twos_complement << (64 - bits)).cast_signed() >> (64 - bits)).to_string().into()
}
