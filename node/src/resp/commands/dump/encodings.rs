//! The compact encodings of Redis 7. Each function returns `None` for malformed input.

use bytes::{Buf, Bytes};
use flin_state::operation::REPLY_BYTES_MAX;

/// The most memory that a decoded value may take.
pub(super) const DECODED_BYTES_MAX: usize = REPLY_BYTES_MAX;

/// Decoded strings, within [`DECODED_BYTES_MAX`].
#[derive(Default)]
pub(super) struct Strings {
    pub(super) all: Vec<Bytes>,
    bytes: usize,
}

impl Strings {
    /// Counts memory that decoding needs.
    pub(super) fn reserve(&mut self, bytes: usize) -> Option<()> {
        self.bytes = self.bytes.checked_add(bytes).filter(|sum| *sum <= DECODED_BYTES_MAX)?;
        Some(())
    }

    pub(super) fn push(&mut self, string: Bytes) -> Option<()> {
        self.reserve(size_of::<Bytes>() + string.len())?;
        self.all.push(string);
        Some(())
    }
}

pub(super) fn byte(input: &mut Bytes) -> Option<usize> {
    input.try_get_u8().ok().map(usize::from)
}

pub(super) fn take(length: usize, input: &mut Bytes) -> Option<Bytes> {
    (length <= input.len()).then(|| input.split_to(length))
}

/// A signed little-endian integer of 1 to 8 `bytes`, in decimal.
pub(super) fn integer(bytes: usize, input: &mut Bytes) -> Option<Bytes> {
    Some(decimal(input.try_get_uint_le(bytes).ok()?, 8 * bytes))
}

fn decimal(twos_complement: u64, bits: usize) -> Bytes {
    ((twos_complement << (64 - bits)).cast_signed() >> (64 - bits)).to_string().into()
}

/// The width of the integers, their number, the integers.
pub(super) fn intset(mut input: Bytes, out: &mut Strings) -> Option<()> {
    let width = input.try_get_u32_le().ok().filter(|width| [2, 4, 8].contains(width))?;
    for _ in 0..input.try_get_u32_le().ok()? {
        out.push(integer(width as usize, &mut input)?)?;
    }
    input.is_empty().then_some(())
}

/// A header, entries that are each followed by their size in groups of 7 bits, and an end mark.
pub(super) fn listpack(mut input: Bytes, out: &mut Strings) -> Option<()> {
    const HEADER_BYTES: usize = 6;
    const SIZES_MAX: [usize; 4] = [127, 16_382, 2_097_150, 268_435_454];
    take(HEADER_BYTES, &mut input)?;
    while input[..] != [0xFF] {
        let before = input.len();
        out.push(listpack_entry(&mut input)?)?;
        let size = before - input.len();
        take(1 + SIZES_MAX.partition_point(|most| *most < size), &mut input)?;
    }
    Some(())
}

fn listpack_entry(input: &mut Bytes) -> Option<Bytes> {
    match byte(input)? {
        tag @ 0..0x80 => Some(tag.to_string().into()),
        tag @ 0x80..0xC0 => take(tag & 0x3F, input),
        tag @ 0xC0..0xE0 => Some(decimal((tag << 8 | byte(input)?) as u64, 13)),
        tag @ 0xE0..0xF0 => take((tag & 0x0F) << 8 | byte(input)?, input),
        0xF0 => take(input.try_get_u32_le().ok()? as usize, input),
        tag @ 0xF1..=0xF4 => integer([2, 3, 4, 8][tag - 0xF1], input),
        _ => None,
    }
}

/// Decompresses LZF to `length` bytes: runs of literals, and references to earlier output.
pub(super) fn lzf(mut input: Bytes, length: usize) -> Option<Bytes> {
    let mut out = Vec::new();
    while out.len() < length {
        let control = byte(&mut input)?;
        let repeated = match control >> 5 {
            0 => {
                out.extend_from_slice(&take(control + 1, &mut input)?);
                continue;
            }
            7 => 9 + byte(&mut input)?,
            short => 2 + short,
        };
        let distance = ((control & 0x1F) << 8 | byte(&mut input)?) + 1;
        let start = out.len().checked_sub(distance)?;
        (start..start + repeated).for_each(|at| out.push(out[at]));
    }
    (out.len() == length && input.is_empty()).then(|| out.into())
}
