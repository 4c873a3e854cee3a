//! Skips module data, which only the module that wrote it can interpret.

use super::input::Input;
use crate::element::Event;
use crate::error::Error;

const NAME_ALPHABET: &[u8; 64] =
    b"ABCDEFGHIJKLMNOPQRSTUVWXYZabcdefghijklmnopqrstuvwxyz0123456789-_";

const END: u64 = 0;
const SIGNED: u64 = 1;
const UNSIGNED: u64 = 2;
const FLOAT: u64 = 3;
const DOUBLE: u64 = 4;
const STRING: u64 = 5;

/// Skips a module's data, and returns an event that describes what was skipped.
pub(super) fn skip(input: &mut Input<'_>) -> Result<Event, Error> {
    // The id consists of nine 6-bit characters and a version.
    let id = input.length()?;
    let character = |at: u32| char::from(NAME_ALPHABET[(id >> (58 - 6 * at)) as usize & 63]);
    let name: String = (0..9).map(character).collect();
    skip_values(input)?;
    Ok(Event::Unsupported(format!("data of the module type {name}")))
}

/// Skips the metadata that modules have attached to the next key. It consists of a class count,
/// followed by a 4-byte id and the values for each class. Returns an event that describes what was
/// skipped.
pub(super) fn skip_key_metadata(input: &mut Input<'_>) -> Result<Event, Error> {
    for _ in 0..input.length()? {
        input.array::<4>()?;
        skip_values(input)?;
    }
    Ok(Event::Unsupported("the metadata that modules have attached to keys".to_owned()))
}

fn skip_values(input: &mut Input<'_>) -> Result<(), Error> {
    loop {
        match input.length()? {
            END => return Ok(()),
            SIGNED | UNSIGNED => input.skip_lengths(1)?,
            FLOAT => _ = input.array::<4>()?,
            DOUBLE => _ = input.array::<8>()?,
            STRING => _ = input.string()?,
            _ => return Err(Error::Malformed("the data of a module")),
        }
    }
}
