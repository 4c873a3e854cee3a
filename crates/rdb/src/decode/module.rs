//! Reads JSON documents, and skips the data of other modules, which only they can interpret.

use super::cbor;
use super::input::Input;
use crate::element::{Element, Event};
use crate::error::Error;
use crate::format::module::*;

const NAME_ALPHABET: &[u8; 64] =
    b"ABCDEFGHIJKLMNOPQRSTUVWXYZabcdefghijklmnopqrstuvwxyz0123456789-_";

/// Reads a key's value. Returns the element of a JSON document, or an event that describes what was
/// skipped.
pub(super) fn read_value(input: &mut Input<'_>) -> Result<Event, Error> {
    let id = input.length()?;
    if id != JSON_ID && id != JSON_CBOR_ID {
        return skip_data(id, input);
    }

    if input.length()? != STRING {
        return Err(Error::Malformed("a JSON document"));
    }
    let document = input.string()?;
    skip_values(input)?;
    if id == JSON_ID {
        return Ok(Event::Element(Element::Json(document)));
    }

    match cbor::to_json(&document) {
        Ok(text) => Ok(Event::Element(Element::Json(text))),
        Err(Error::TooLarge) => Ok(Event::Unsupported("the document is too large".to_owned())),
        Err(error) => Err(error),
    }
}

/// Skips a module's data that belongs to no key, and returns an event that describes it.
pub(super) fn skip(input: &mut Input<'_>) -> Result<Event, Error> {
    skip_data(input.length()?, input)
}

fn skip_data(id: u64, input: &mut Input<'_>) -> Result<Event, Error> {
    // The id consists of nine 6-bit characters and a version.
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
