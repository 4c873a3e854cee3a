//! Reads files and payloads. Their lengths and counts are not trusted: memory grows only with the
//! data that is really there.

mod input;
mod module;
mod packed;
mod stream;
mod value;

use std::io::Read;

use crate::element::{Element, Event, Key};
use crate::error::Error;
use crate::format::{CHECKSUM, SIGNATURE, VERSION_MAX, opcode, parse, tag};
use input::Input;

/// Older files end without a checksum.
const FIRST_VERSION_WITH_CHECKSUM: u16 = 5;

/// Passes the content of a file to `emit`. It reads nothing beyond the file's end, and reads small
/// pieces, so `reader` should have a buffer.
///
/// # Errors
/// The first error of `emit`, or an [`Error`]. The checksum is verified last.
pub fn read_file<E: From<Error>>(
    reader: &mut dyn Read,
    mut emit: impl FnMut(Event) -> Result<(), E>,
) -> Result<(), E> {
    let input = &mut Input::new(reader, u64::MAX);
    let version = version(input)?;
    let (mut database, mut expiry_ms) = (0, None);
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
            tag => {
                let name = input.string()?;
                emit(Event::Key(Key { database, name, expiry_ms: expiry_ms.take() }))?;
                match tag {
                    tag::MODULE => emit(module::skip(input)?)?,
                    _ => value::read(tag, input, &mut |element| emit(Event::Element(element)))?,
                }
                emit(Event::EndOfKey)?;
            }
        }
    }
}

fn version(input: &mut Input<'_>) -> Result<u16, Error> {
    let header: [u8; 9] = input.array()?;
    match header.strip_prefix(SIGNATURE.as_bytes()).and_then(parse) {
        None | Some(0) => Err(Error::NotRdb),
        Some(version @ ..=VERSION_MAX) => Ok(version),
        Some(version) => Err(Error::Version(version)),
    }
}

/// The elements of a payload of `DUMP`; at least one.
///
/// # Errors
/// [`Error::TooLarge`] if the elements have more than `bytes_max`, and those of damaged data.
pub fn read_payload(payload: &[u8], bytes_max: usize) -> Result<Vec<Element>, Error> {
    let mut content = verify_payload(payload)?;
    let input = &mut Input::new(&mut content, bytes_max as u64);
    let (mut elements, mut bytes_left) = (Vec::new(), bytes_max);
    value::read(input.byte()?, input, &mut |element| {
        bytes_left = bytes_left.checked_sub(element.bytes()).ok_or(Error::TooLarge)?;
        elements.push(element);
        Ok::<_, Error>(())
    })?;
    if !content.is_empty() || matches!(elements[..], [] | [Element::ExpiringHash]) {
        return Err(Error::Malformed("the value"));
    }
    Ok(elements)
}

/// Checks version and checksum, and returns what is before them.
fn verify_payload(payload: &[u8]) -> Result<&[u8], Error> {
    let (checked, checksum) = payload.split_last_chunk().ok_or(Error::Checksum)?;
    let (content, version) = checked.split_last_chunk().ok_or(Error::Checksum)?;
    if u64::from_le_bytes(*checksum) != crc_fast::checksum(CHECKSUM, checked) {
        return Err(Error::Checksum);
    }
    match u16::from_le_bytes(*version) {
        ..=VERSION_MAX => Ok(content),
        version => Err(Error::Version(version)),
    }
}
