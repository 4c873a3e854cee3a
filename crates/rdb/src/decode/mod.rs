//! Reads files and payloads. Lengths and counts in the input are not trusted, so memory usage only
//! grows with the data that is actually present.

mod array;
mod cbor;
mod input;
mod module;
mod packed;
mod stream;
mod value;

use std::io::Read;

use crate::element::{Element, Event, Key};
use crate::error::Error;
use crate::format::{
    CHECKSUM, COMPRESSED_STRING, SIGNATURE, VALKEY_SIGNATURE, VERSION_REDIS_8_6, VERSION_REDIS_8_8,
    VERSION_VALKEY_9, opcode, parse_number, tag,
};
use crate::sparse::SparseString;
use input::Input;

/// The first RDB version whose files end with a checksum.
const FIRST_VERSION_WITH_CHECKSUM: u16 = 5;

/// Reads a file and passes its contents to `emit`. Nothing is read past the end of the RDB data.
/// The reads are small, so `reader` should be buffered.
///
/// # Errors
/// Returns the first error from `emit`, or an [`Error`]. The checksum is only verified at the end.
pub fn read_file<E: From<Error>>(
    reader: &mut dyn Read,
    mut emit: impl FnMut(Event) -> Result<(), E>,
) -> Result<(), E> {
    let input = &mut Input::new(reader, u64::MAX);
    let version = version(input)?;
    let mut database = 0;
    let mut expiry_ms = None;

    loop {
        match input.byte()? {
            opcode::END if version < FIRST_VERSION_WITH_CHECKSUM => return Ok(()),
            opcode::END => return Ok(input.verify_checksum()?),
            opcode::DATABASE => database = input.length()?,
            opcode::EXPIRY_MS => expiry_ms = Some(input.time_ms()?.cast_signed()),
            opcode::EXPIRY_SECONDS => {
                expiry_ms = Some(i64::from(i32::from_le_bytes(input.array()?)) * 1000);
            }
            opcode::FREQUENCY => _ = input.byte()?,
            opcode::IDLE_TIME => input.skip_lengths(1)?,
            opcode::DATABASE_SIZE => input.skip_lengths(2)?,
            opcode::SLOT_SIZE => input.skip_lengths(3)?,
            opcode::PROPERTY => emit(Event::Property(input.string()?, input.string()?))?,
            opcode::LIBRARY => emit(Event::Library(input.string()?))?,
            opcode::MODULE_DATA => emit(module::skip(input)?)?,
            // The file contains only some of the keys in the migrating slots, and those slots still
            // belong to another shard.
            opcode::VALKEY_SLOT_IMPORT if version == VERSION_VALKEY_9 => {
                return Err(Error::SlotImport.into());
            }
            opcode::KEY_METADATA if version >= VERSION_REDIS_8_6 => {
                emit(module::skip_key_metadata(input)?)?;
            }
            tag => {
                let name = input.string()?;
                emit(Event::Key(Key { database, name, expiry_ms: expiry_ms.take() }))?;
                match tag {
                    tag::MODULE => emit(module::read_value(input)?)?,
                    tag::ARRAY => emit(array::skip(input)?)?,
                    _ => value::read(reject_foreign_tag(tag, version)?, input, &mut |element| {
                        emit(Event::Element(element))
                    })?,
                }
                emit(Event::EndOfKey)?;
            }
        }
    }
}

fn version(input: &mut Input<'_>) -> Result<u16, Error> {
    let header: [u8; 9] = input.array()?;
    let digits = |signature: &str| header.strip_prefix(signature.as_bytes());
    let version = digits(SIGNATURE).or(digits(VALKEY_SIGNATURE)).and_then(parse_number);
    supported_version(version.filter(|version| *version > 0).ok_or(Error::NotRdb)?)
}

fn supported_version(version: u16) -> Result<u16, Error> {
    match version {
        ..=VERSION_REDIS_8_8 | VERSION_VALKEY_9 => Ok(version),
        _ => Err(Error::Version(version)),
    }
}

/// Rejects Valkey's expiring hash tag in Redis data, because the Redis 7.4 release candidates used
/// the same tag for a different encoding.
fn reject_foreign_tag(tag: u8, version: u16) -> Result<u8, Error> {
    let is_foreign = tag == tag::VALKEY_EXPIRING_HASH && version != VERSION_VALKEY_9;
    if is_foreign { Err(Error::UnknownType(tag)) } else { Ok(tag) }
}

/// Decodes a `DUMP` payload into its elements. The result is never empty.
///
/// # Errors
/// Returns [`Error::TooLarge`] if the elements exceed `bytes_max`, and other errors if the data is
/// corrupted.
pub fn read_payload(payload: &[u8], bytes_max: usize) -> Result<Vec<Element>, Error> {
    let (mut content, version) = verify_payload(payload)?;
    let input = &mut Input::new(&mut content, bytes_max as u64);
    let mut elements = Vec::new();
    let mut bytes_left = bytes_max;
    value::read(reject_foreign_tag(input.byte()?, version)?, input, &mut |element| {
        bytes_left = bytes_left.checked_sub(element.bytes()).ok_or(Error::TooLarge)?;
        elements.push(element);
        Ok::<_, Error>(())
    })?;

    if !content.is_empty() || matches!(elements[..], [] | [Element::ExpiringHash]) {
        return Err(Error::Malformed("the value"));
    }
    Ok(elements)
}

/// Decodes the string in a `DUMP` payload, storing at most `stored_bytes_max` bytes apart from runs
/// of zeros. Returns `None` if the payload contains a different data type.
///
/// # Errors
/// Returns the same errors as [`read_payload`].
pub fn read_string_payload(
    payload: &[u8],
    stored_bytes_max: usize,
) -> Result<Option<SparseString>, Error> {
    if payload.first() != Some(&tag::STRING) {
        return Ok(None);
    }
    let mut string = SparseString::default();
    let content = verify_payload(payload)?.0;
    let mut push = |part: &[u8]| {
        string.push(part);
        if string.stored_bytes() > stored_bytes_max { Err(Error::TooLarge) } else { Ok(()) }
    };

    let mut rest = content.get(1..).ok_or(Error::Truncated)?;
    match rest.strip_prefix(&[COMPRESSED_STRING]) {
        Some(compressed) => {
            rest = compressed;
            Input::new(&mut rest, u64::MAX).decompress(&mut push)?;
        }
        None => push(&Input::new(&mut rest, u64::MAX).string()?)?,
    }
    if rest.is_empty() { Ok(Some(string)) } else { Err(Error::Malformed("the value")) }
}

/// Verifies a payload's version and checksum. Returns the content that precedes them, and the
/// version.
fn verify_payload(payload: &[u8]) -> Result<(&[u8], u16), Error> {
    let (covered, checksum) = payload.split_last_chunk().ok_or(Error::Checksum)?;
    let (content, version) = covered.split_last_chunk().ok_or(Error::Checksum)?;
    if u64::from_le_bytes(*checksum) != crc_fast::checksum(CHECKSUM, covered) {
        return Err(Error::Checksum);
    }
    Ok((content, supported_version(u16::from_le_bytes(*version))?))
}
