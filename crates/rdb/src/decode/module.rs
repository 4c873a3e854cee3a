//! Skips the data of a module, which only that module can interpret.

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

/// Returns the event that names what was skipped.
pub(super) fn skip(input: &mut Input<'_>) -> Result<Event, Error> {
    // The id has nine characters of 6 bits, and a version.
    let id = input.length()?;
    let character = |at: u32| char::from(NAME_ALPHABET[(id >> (58 - 6 * at)) as usize & 63]);
    let name: String = (0..9).map(character).collect();
    loop {
        match input.length()? {
            END => return Ok(Event::Unsupported(format!("data of the module type {name}"))),
            SIGNED | UNSIGNED => input.skip_lengths(1)?,
            FLOAT => _ = input.array::<4>()?,
            DOUBLE => _ = input.array::<8>()?,
            STRING => _ = input.string()?,
            _ => return Err(Error::Malformed("the data of a module")),
        }
    }
}
