//! Bitmap commands, which operate on the individual bits of strings.

use std::ops::Range;

use bytes::Bytes;
use flin_data::operation::{
    BitField, BitFieldAction, BitRange, BitmapRead, Overflow, Read, StringWrite, Write,
};
use flin_resp::Value;

use super::steps::rename_events;
use crate::arguments::integer;
use crate::errors::{SYNTAX, static_error};
use crate::reply::{first, to_resp};
use crate::{Args, Command, HandlerStop, Result, Tx};

pub(super) const COMMANDS: &[Command] = {
    use crate::command::row::*;
    &[
        command("bitcount", -2, &[ReadOnly], Bitmap)
            .handler(bitcount)
            .key_spec(ONE_KEY, Scope::Key)
            .docs("key [start end [BYTE|BIT]]", "Counts the bits that are set to 1."),
        command("bitfield", -2, &[Write, DenyOom], Bitmap)
            .handler(|tx, args| bitfield(tx, args, true))
            .key_spec(ONE_KEY, Scope::Key)
            .docs(
                "key [GET type offset | SET type offset value | INCRBY type offset increment | \
                 OVERFLOW WRAP|SAT|FAIL ...]",
                "Reads and writes integers of types such as `u4` and `i64` at any bit offset.",
            ),
        command("bitfield_ro", -2, &[ReadOnly, Fast], Bitmap)
            .handler(|tx, args| bitfield(tx, args, false))
            .key_spec(ONE_KEY, Scope::Key)
            .docs("key [GET type offset ...]", "The read-only variant of `BITFIELD`."),
        command("bitop", -4, &[Write, DenyOom], Bitmap)
            .handler(bitop)
            .key_spec(Keys::Range { first: 2, last: -1, step: 1 }, Scope::Partition)
            .docs(
                "AND|OR|XOR|NOT|DIFF|DIFF1|ANDOR|ONE destination key [key ...]",
                "Performs a bitwise operation on strings, stores the result and returns its size.",
            ),
        command("bitpos", -3, &[ReadOnly], Bitmap)
            .handler(bitpos)
            .key_spec(ONE_KEY, Scope::Key)
            .docs(
                "key bit [start [end [BYTE|BIT]]]",
                "Returns the position of the first bit that is 0 or 1.",
            ),
        command("getbit", 3, &[ReadOnly, Fast], Bitmap)
            .handler(getbit)
            .key_spec(ONE_KEY, Scope::Key)
            .docs("key offset", "Returns the bit at an offset."),
        command("setbit", 4, &[Write, DenyOom], Bitmap)
            .handler(setbit)
            .key_spec(ONE_KEY, Scope::Key)
            .docs(
                "key offset value",
                "Sets the bit at an offset below 2^32 and returns its previous value.",
            ),
    ]
};

const INVALID_BIT: Value = static_error("ERR bit is not an integer or out of range");
const INVALID_OFFSET: Value = static_error("ERR bit offset is not an integer or out of range");
const INVALID_TYPE: Value = static_error(
    "ERR Invalid bitfield type. Use something like i16 u8. Note that u64 is not supported but i64 \
     is.",
);

fn getbit(tx: &mut Tx, args: &mut Args) -> Result {
    let key = args.parse()?;
    let field = BitField::bit(offset(args.value()?, 1)?);
    tx.read(Read::Bitmap { key, read: BitmapRead::Fields(vec![field]) }).map(first)
}

fn setbit(tx: &mut Tx, args: &mut Args) -> Result {
    let key = args.parse()?;
    let field = BitField::bit(offset(args.value()?, 1)?);
    let Ok(bit @ 0..=1) = args.parse::<i64>() else { return Ok(INVALID_BIT) };
    let action = BitFieldAction::Set(bit, Overflow::Wrap);
    tx.write_string(key, StringWrite::BitFields(vec![(field, action)])).map(first)
}

fn bitcount(tx: &mut Tx, args: &mut Args) -> Result {
    let key = args.parse()?;
    if args.rest().len() == 1 {
        return Ok(SYNTAX);
    }
    tx.read(Read::Bitmap { key, read: BitmapRead::Count(range(args.rest())?) }).map(to_resp)
}

fn bitpos(tx: &mut Tx, args: &mut Args) -> Result {
    let (key, bit @ 0..=1) = args.parse::<(Bytes, i64)>()? else {
        return Ok(static_error("ERR The bit argument must be 1 or 0."));
    };
    tx.read(Read::Bitmap { key, read: BitmapRead::Find(bit == 1, range(args.rest())?) })
        .map(to_resp)
}

fn bitfield(tx: &mut Tx, args: &mut Args, may_write: bool) -> Result {
    let key = args.parse()?;
    let actions = actions(args)?;
    if actions.iter().all(|(_, action)| *action == BitFieldAction::Get) {
        let fields = actions.into_iter().map(|(field, _)| field).collect();
        tx.read(Read::Bitmap { key, read: BitmapRead::Fields(fields) }).map(to_resp)
    } else if may_write {
        tx.write_string(key, StringWrite::BitFields(actions)).map(to_resp)
    } else {
        Ok(static_error("ERR BITFIELD_RO only supports the GET subcommand"))
    }
}

fn bitop(tx: &mut Tx, args: &mut Args) -> Result {
    let name = args.option().unwrap_or_default();
    let destination = args.parse::<Bytes>()?;
    let keys = args.rest();

    let operator = match name.as_str() {
        "NOT" if keys.len() != 1 => {
            return Ok(static_error("ERR BITOP NOT must be called with a single source key."));
        }
        "DIFF" | "DIFF1" | "ANDOR" if keys.len() < 2 => {
            let error = format!("ERR BITOP {name} must be called with at least two source keys.");
            return Ok(Value::error(error));
        }
        "AND" => Operator::And,
        "OR" => Operator::Or,
        "XOR" => Operator::Xor,
        "NOT" => Operator::Not,
        "DIFF" => Operator::OnlyFirst,
        "DIFF1" => Operator::OnlyOthers,
        "ANDOR" => Operator::FirstAndOthers,
        "ONE" => Operator::ExactlyOne,
        _ => return Ok(SYNTAX),
    };

    tx.begin()?;
    let length = keys
        .iter()
        .try_fold(0, |longest, key| tx.string_length(key).map(|size| size.max(longest)))?;
    let result = tx.build_string(length, |tx, range| combine(tx, keys, &range, operator))?;

    if length == 0 {
        tx.write(Write::Delete { keys: vec![destination] })?;
    } else {
        rename_events(tx, &[(&destination, "set")], |tx| tx.store_string(&destination, result))?;
    }
    Ok(Value::Integer(length as i64))
}

/// The condition under which `BITOP` sets a bit of its result.
#[derive(Clone, Copy)]
enum Operator {
    And,
    Or,
    Xor,
    Not,
    OnlyFirst,
    OnlyOthers,
    FirstAndOthers,
    ExactlyOne,
}

/// Applies `operator` to a `range` of the values at `keys`. Values that are too short are padded
/// with zeros.
fn combine(
    tx: &mut Tx,
    keys: &[Bytes],
    range: &Range<usize>,
    operator: Operator,
) -> Result<Vec<u8>> {
    let mut padded = |key| {
        let mut part = Vec::from(tx.transiently(|tx| tx.string_part(key, range))?);
        part.resize(range.len(), 0);
        Ok::<_, HandlerStop>(part)
    };

    // Some operators need a second mask: the bits that are set in any of the other values, or the
    // bits that are set in several values.
    let mut result = padded(&keys[0])?;
    let mut mask = vec![0; range.len()];
    for key in &keys[1..] {
        let mut other = padded(key)?;
        match operator {
            Operator::And => merge(&mut result, &other, |result, other| result & other),
            Operator::Or => merge(&mut result, &other, |result, other| result | other),
            Operator::Xor => merge(&mut result, &other, |result, other| result ^ other),
            Operator::ExactlyOne => {
                merge(&mut result, &other, |result, other| result ^ other);
                merge(&mut other, &result, |other, odd| other & !odd);
                merge(&mut mask, &other, |several, again| several | again);
            }
            _ => merge(&mut mask, &other, |any, other| any | other),
        }
    }

    match operator {
        Operator::And | Operator::Or | Operator::Xor => {}
        Operator::Not => merge(&mut result, &mask, |first, _| !first),
        Operator::OnlyFirst => merge(&mut result, &mask, |first, any| first & !any),
        Operator::OnlyOthers => merge(&mut result, &mask, |first, any| !first & any),
        Operator::FirstAndOthers => merge(&mut result, &mask, |first, any| first & any),
        Operator::ExactlyOne => merge(&mut result, &mask, |odd, several| odd & !several),
    }
    Ok(result)
}

/// Combines each byte of `target` with the same byte of `other`. The compiler vectorizes the loop
/// for each `operation`.
fn merge(target: &mut [u8], other: &[u8], operation: impl Fn(u8, u8) -> u8) {
    for (byte, other) in target.iter_mut().zip(other) {
        *byte = operation(*byte, *other);
    }
}

/// Parses an offset that is given in units of `bits` bits, and returns it in bits.
fn offset(argument: &Bytes, bits: u8) -> Result<u32, Value> {
    let units = integer(argument).ok().and_then(|units| u32::try_from(units).ok());
    units.and_then(|units| units.checked_mul(bits.into())).ok_or(INVALID_OFFSET)
}

/// Parses `[start [end [BYTE|BIT]]]`.
fn range(arguments: &[Bytes]) -> Result<BitRange, Value> {
    let position = |index: usize| arguments.get(index).map(integer).transpose();
    let start = position(0)?.unwrap_or(0);
    let end = position(1)?;
    let in_bits = match arguments.get(2..).unwrap_or_default() {
        [] => false,
        [unit] if unit.eq_ignore_ascii_case(b"byte") => false,
        [unit] if unit.eq_ignore_ascii_case(b"bit") => true,
        _ => return Err(SYNTAX),
    };
    Ok(BitRange { start, end, in_bits })
}

/// Parses the actions of `BITFIELD`: `GET type offset`, `SET type offset value`,
/// `INCRBY type offset increment` and `OVERFLOW WRAP|SAT|FAIL`, in any number and order.
fn actions(args: &mut Args) -> Result<Vec<(BitField, BitFieldAction)>, Value> {
    let mut actions = Vec::new();
    let mut overflow = Overflow::Wrap;
    while let Some(name) = args.option() {
        match name.as_str() {
            "GET" => actions.push((field(args.value()?, args.value()?)?, BitFieldAction::Get)),
            "SET" | "INCRBY" => {
                let kind = args.value()?;
                let at = args.value()?;
                let number = args.value()?;
                let action =
                    if name == "SET" { BitFieldAction::Set } else { BitFieldAction::Increment };
                actions.push((field(kind, at)?, action(integer(number)?, overflow)));
            }
            "OVERFLOW" => {
                overflow = match args.option().ok_or(SYNTAX)?.as_str() {
                    "WRAP" => Overflow::Wrap,
                    "SAT" => Overflow::Saturate,
                    "FAIL" => Overflow::Fail,
                    _ => return Err(static_error("ERR Invalid OVERFLOW type specified")),
                };
            }
            _ => return Err(SYNTAX),
        }
    }
    Ok(actions)
}

/// Parses a field type such as `i8`, and its offset. The offset is in bits, or in multiples of the
/// field's width if it starts with `#`.
fn field(kind: &Bytes, at: &Bytes) -> Result<BitField, Value> {
    let Some(sign @ (b'i' | b'u')) = kind.first() else { return Err(INVALID_TYPE) };
    let bits = integer(&kind.slice(1..)).ok().and_then(|bits| u8::try_from(bits).ok());
    let field = bits.and_then(|bits| BitField::new(bits, *sign == b'i')).ok_or(INVALID_TYPE)?;

    let at =
        if at.starts_with(b"#") { offset(&at.slice(1..), field.bits()) } else { offset(at, 1) };
    Ok(field.at(at?))
}
