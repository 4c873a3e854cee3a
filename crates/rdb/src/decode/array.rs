//! Skips Redis 8.8 sparse arrays, a data type that Flin does not support.

use super::input::Input;
use crate::element::Event;
use crate::error::Error;

const STRING: u64 = 0;
const INTEGER: u64 = 1;
const DOUBLE: u64 = 2;
const SHORT_STRING: u64 = 3;

/// Skips an array, and returns an event that describes what was skipped.
pub(super) fn skip(input: &mut Input<'_>) -> Result<Event, Error> {
    let count = input.length()?;
    let has_insert_position = input.length()? == 1;
    input.skip_lengths(has_insert_position.into())?;
    for _ in 0..count {
        let _index = input.length()?;
        match input.length()? {
            STRING | SHORT_STRING => _ = input.string()?,
            INTEGER | DOUBLE => _ = input.array::<8>()?,
            _ => return Err(Error::Malformed("an array")),
        }
    }
    Ok(Event::Unsupported("the type array has no counterpart".to_owned()))
}
