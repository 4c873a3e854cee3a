//! Reads one value in any of its encodings.

use bytes::Bytes;

use super::input::{Emit, Input};
use super::packed::Packed;
use super::{module, stream};
use crate::element::{Element, Event};
use crate::error::Error;
use crate::format::parse_number;
use crate::format::tag::*;

/// The kinds of list nodes. A node holds either one large item or a listpack.
const PLAIN_NODE: u64 = 1;
const PACKED_NODE: u64 = 2;

pub(super) fn read<E: From<Error>>(tag: u8, input: &mut Input<'_>, emit: Emit<E>) -> Result<(), E> {
    match tag {
        STRING => emit(Element::String(input.string()?)),
        LIST | SET | HASH | SORTED_SET | SORTED_SET_TEXT => {
            (0..input.length()?).try_for_each(|_| emit(plain_element(tag, input)?))
        }
        SET_INTSET => unpack(tag, Packed::intset(input.string()?)?, emit),
        LIST_ZIPLIST | HASH_ZIPLIST | SORTED_SET_ZIPLIST => {
            unpack(tag, Packed::ziplist(input.string()?)?, emit)
        }
        SET_LISTPACK | HASH_LISTPACK | SORTED_SET_LISTPACK => {
            unpack(tag, Packed::listpack(input.string()?)?, emit)
        }
        LIST_OF_ZIPLISTS => (0..input.length()?).try_for_each(|_| read(LIST_ZIPLIST, input, emit)),
        LIST_OF_LISTPACKS => (0..input.length()?).try_for_each(|_| match input.length()? {
            PLAIN_NODE => emit(Element::Item(input.string()?)),
            PACKED_NODE => unpack(tag, Packed::listpack(input.string()?)?, emit),
            _ => Err(Error::Malformed("a list").into()),
        }),
        EXPIRING_HASH | EXPIRING_HASH_LISTPACK => {
            let earliest_ms = input.time_ms()?;
            emit(Element::ExpiringHash)?;
            if tag == EXPIRING_HASH_LISTPACK {
                return unpack(tag, Packed::listpack(input.string()?)?, emit);
            }
            (0..input.length()?).try_for_each(|_| emit(expiring_field(earliest_ms, input)?))
        }
        VALKEY_EXPIRING_HASH => {
            emit(Element::ExpiringHash)?;
            (0..input.length()?).try_for_each(|_| emit(valkey_field(input)?))
        }
        STREAM_1 | STREAM_2 | STREAM_3 | STREAM_4 | STREAM_5 => stream::read(tag, input, emit),
        MODULE => match module::read_value(input)? {
            Event::Element(document) => emit(document),
            _ => Err(Error::UnknownType(tag).into()),
        },
        _ => Err(Error::UnknownType(tag).into()),
    }
}

fn plain_element(tag: u8, input: &mut Input<'_>) -> Result<Element, Error> {
    let name = input.string()?;
    match tag {
        SET => Ok(Element::Member(name)),
        HASH => Ok(Element::Field { name, value: input.string()?, expiry_ms: None }),
        SORTED_SET => scored_element(name, f64::from_le_bytes(input.array()?)),
        SORTED_SET_TEXT => scored_element(name, text_score(input)?),
        _ => Ok(Element::Item(name)),
    }
}

/// Reads a hash field with an expiry. A stored value of 0 means no expiry. Any other value is 1
/// plus the expiry's offset from the earliest expiry.
fn expiring_field(earliest_ms: u64, input: &mut Input<'_>) -> Result<Element, Error> {
    let expiry_ms = input.length()?.checked_sub(1).map(|ms| earliest_ms.saturating_add(ms));
    Ok(Element::Field { name: input.string()?, value: input.string()?, expiry_ms })
}

/// Reads a Valkey hash field. The expiry follows the value, and is -1 if there is none.
fn valkey_field(input: &mut Input<'_>) -> Result<Element, Error> {
    let name = input.string()?;
    let value = input.string()?;
    let ms = input.time_ms()?;
    Ok(Element::Field { name, value, expiry_ms: (ms != u64::MAX).then_some(ms) })
}

fn unpack<E: From<Error>>(tag: u8, mut packed: Packed, emit: Emit<E>) -> Result<(), E> {
    while !packed.is_empty() {
        let name = packed.string()?;
        emit(match tag {
            SET_INTSET | SET_LISTPACK => Element::Member(name),
            SORTED_SET_ZIPLIST | SORTED_SET_LISTPACK => scored_element(name, packed.number()?)?,
            HASH_ZIPLIST | HASH_LISTPACK => {
                Element::Field { name, value: packed.string()?, expiry_ms: None }
            }
            EXPIRING_HASH_LISTPACK => {
                let value = packed.string()?;
                let ms = packed.number::<u64>()?;
                Element::Field { name, value, expiry_ms: (ms > 0).then_some(ms) }
            }
            _ => Element::Item(name),
        })?;
    }
    Ok(())
}

fn text_score(input: &mut Input<'_>) -> Result<f64, Error> {
    Ok(match input.byte()? {
        253 => f64::NAN,
        254 => f64::INFINITY,
        255 => f64::NEG_INFINITY,
        length => parse_number(&input.bytes(length.into())?).unwrap_or(f64::NAN),
    })
}

fn scored_element(member: Bytes, score: f64) -> Result<Element, Error> {
    if score.is_nan() {
        Err(Error::Malformed("a score"))
    } else {
        Ok(Element::Scored(member, score))
    }
}
