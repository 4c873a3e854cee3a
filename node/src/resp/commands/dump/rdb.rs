//! One value in the RDB format of Redis: its type, its content, the version of the format, a checksum.

use bytes::{Buf, BufMut, Bytes};
use flin_state::operation::Kind;

use super::encodings::{Strings, byte, integer, intset, listpack, lzf, take};

/// The version that is written (Redis 5), and the newest that is read (Redis 7.4).
const VERSION: u16 = 9;
const VERSION_MAX: u16 = 12;

const STRING: u8 = 0;
const LIST: u8 = 1;
const SET: u8 = 2;
const HASH: u8 = 4;
const SORTED_SET: u8 = 5;
const SET_INTSET: u8 = 11;
const HASH_LISTPACK: u8 = 16;
const SORTED_SET_LISTPACK: u8 = 17;
const LIST_QUICKLIST: u8 = 18;
const SET_LISTPACK: u8 = 20;

/// The payload of a value. Fields of a hash are followed by their values, members of a sorted set by their scores as text.
pub(super) fn encode(kind: Kind, strings: &[Bytes]) -> Option<Bytes> {
    let (tag, count) = match kind {
        Kind::String => (STRING, None),
        Kind::List => (LIST, Some(strings.len())),
        Kind::Set => (SET, Some(strings.len())),
        Kind::Hash => (HASH, Some(strings.len() / 2)),
        Kind::SortedSet => (SORTED_SET, Some(strings.len() / 2)),
        _ => return None,
    };
    let mut out = vec![tag];
    count.into_iter().for_each(|count| put_length(count, &mut out));
    for (position, string) in strings.iter().enumerate() {
        if tag == SORTED_SET && position % 2 == 1 {
            out.put_f64_le(score(string)?);
        } else {
            put_length(string.len(), &mut out);
            out.put_slice(string);
        }
    }
    out.put_u16_le(VERSION);
    out.put_u64_le(crc64(&out));
    Some(out.into())
}

fn put_length(length: usize, out: &mut Vec<u8>) {
    match length {
        0..0x40 => out.put_u8(length as u8),
        0x40..0x4000 => out.put_u16(0x4000 | length as u16),
        _ => {
            out.put_u8(0x80);
            out.put_u32(length as u32);
        }
    }
}

/// Type and content of a payload whose version and checksum are right.
pub(super) fn verify(payload: &Bytes) -> Option<Bytes> {
    let (checked, checksum) = payload.split_last_chunk()?;
    let (content, version) = checked.split_last_chunk()?;
    let is_valid = u16::from_le_bytes(*version) <= VERSION_MAX
        && u64::from_le_bytes(*checksum) == crc64(checked);
    is_valid.then(|| payload.slice(..content.len()))
}

/// The inverse of [`encode`], after [`verify`].
pub(super) fn decode(mut input: Bytes) -> Option<(Kind, Vec<Bytes>)> {
    let (tag, mut out) = (input.try_get_u8().ok()?, Strings::default());
    let kind = match tag {
        STRING => Kind::String,
        LIST | LIST_QUICKLIST => Kind::List,
        SET | SET_INTSET | SET_LISTPACK => Kind::Set,
        HASH | HASH_LISTPACK => Kind::Hash,
        SORTED_SET | SORTED_SET_LISTPACK => Kind::SortedSet,
        _ => return None,
    };
    let parts = match tag {
        LIST | LIST_QUICKLIST | SET | SORTED_SET => length(&mut input)?,
        HASH => length(&mut input)?.checked_mul(2)?,
        _ => 1,
    };
    (0..parts).try_for_each(|_| part(tag, &mut input, &mut out))?;
    let (pairs, odd) = out.all.as_chunks::<2>();
    let is_valid = match kind {
        Kind::Hash => odd.is_empty(),
        Kind::SortedSet => odd.is_empty() && pairs.iter().all(|[_, text]| score(text).is_some()),
        _ => true,
    };
    (is_valid && input.is_empty() && !out.all.is_empty()).then_some((kind, out.all))
}

fn part(tag: u8, input: &mut Bytes, out: &mut Strings) -> Option<()> {
    const PACKED_NODE: usize = 2;
    let is_listpack = match tag {
        LIST_QUICKLIST => length(input)? == PACKED_NODE,
        tag => matches!(tag, HASH_LISTPACK | SET_LISTPACK | SORTED_SET_LISTPACK),
    };
    let string = string(input, out)?;
    match tag {
        _ if is_listpack => listpack(string, out),
        SET_INTSET => intset(string, out),
        SORTED_SET => {
            out.push(string)?;
            out.push(format!("{:e}", input.try_get_f64_le().ok()?).into())
        }
        _ => out.push(string),
    }
}

fn length(input: &mut Bytes) -> Option<usize> {
    match byte(input)? {
        first @ 0..0x40 => Some(first),
        first @ 0x40..0x80 => Some((first & 0x3F) << 8 | byte(input)?),
        0x80 => input.try_get_u32().ok()?.try_into().ok(),
        _ => None,
    }
}

fn string(input: &mut Bytes, out: &mut Strings) -> Option<Bytes> {
    if *input.first()? < 0xC0 {
        return take(length(input)?, input);
    }
    match byte(input)? - 0xC0 {
        encoding @ 0..=2 => integer(1 << encoding, input),
        3 => {
            let (compressed, length) = (length(input)?, length(input)?);
            out.reserve(length)?;
            lzf(take(compressed, input)?, length)
        }
        _ => None,
    }
}

fn score(text: &[u8]) -> Option<f64> {
    str::from_utf8(text).ok()?.parse().ok().filter(|score: &f64| !score.is_nan())
}

/// CRC-64/REDIS: the Jones polynomial, reflected.
fn crc64(bytes: &[u8]) -> u64 {
    let shift = |crc: u64, _| (crc >> 1) ^ ((crc & 1) * 0x95AC_9329_AC4B_C9B5);
    bytes.iter().fold(0, |crc, byte| (0..8).fold(crc ^ u64::from(*byte), shift))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn malformed_content_is_refused() {
        for (mistake, content) in [
            ("missing elements", &b"\x01\x80\xff\xff\xff\xff"[..]),
            ("no elements", b"\x02\x00"),
            ("4 GiB when decompressed", b"\x00\xc3\x02\x80\xff\xff\xff\xff\x00a"),
            ("a reference to nothing", b"\x00\xc3\x02\x03\x20\x05"),
            ("integers of no bytes", b"\x0b\x08\x00\x00\x00\x00\xff\xff\xff\xff"),
            ("a field without a value", b"\x10\x09\x09\x00\x00\x00\x01\x00\x05\x01\xff"),
            ("a score that is no number", b"\x05\x01\x01a\xff\xff\xff\xff\xff\xff\xff\xff"),
        ] {
            assert_eq!(decode(content.into()), None, "{mistake}");
        }
    }
}
