//! Commands on the bits of strings.

use bytes::Bytes;
use flin_data::operation::{
    BitField, BitFieldAction, BitRange, BitmapRead, Overflow, Read, Reply, StringWrite, Write,
};
use flin_resp::Value;
use flin_resp::commands::Command;

use super::arguments::{Options, integer};
use super::strings::write_string;
use super::{Plan, atomic};
use crate::errors::{self, SYNTAX};
use crate::operation::Operation;
use crate::reply::{Format, first, plain};

const INVALID_BIT: Value = errors::constant("ERR bit is not an integer or out of range");
const INVALID_OFFSET: Value = errors::constant("ERR bit offset is not an integer or out of range");
const INVALID_TYPE: Value = errors::constant(
    "ERR Invalid bitfield type. Use something like i16 u8. Note that u64 is not supported but i64 is.",
);

pub(super) fn plan(command: &Command, arguments: &[Bytes]) -> Result<Plan, Value> {
    let (key, rest) = (&arguments[0], &arguments[1..]);
    Ok(match command.name {
        "bitcount" if rest.len() != 1 => read_bitmap(key, BitmapRead::Count(range(rest)?), plain),
        "bitfield" | "bitfield_ro" => fields(command, key, actions(rest)?)?,
        "bitop" => combine(&arguments[0], arguments[1].clone(), arguments[2..].to_vec())?,
        "bitpos" => {
            let bit @ 0..=1 = integer(&rest[0])? else {
                return Err(errors::constant("ERR The bit argument must be 1 or 0."));
            };
            read_bitmap(key, BitmapRead::Find(bit == 1, range(&rest[1..])?), plain)
        }
        "getbit" => {
            read_bitmap(key, BitmapRead::Fields(vec![BitField::bit(offset(&rest[0], 1)?)]), first)
        }
        "setbit" => {
            let field = BitField::bit(offset(&rest[0], 1)?);
            let Ok(bit @ 0..=1) = integer(&rest[1]) else { return Err(INVALID_BIT) };
            let action = BitFieldAction::Set(bit, Overflow::Wrap);
            write_string(key, StringWrite::BitFields(vec![(field, action)]), first)
        }
        _ => return Err(SYNTAX),
    })
}

fn read_bitmap(key: &Bytes, read: BitmapRead, format: Format) -> Plan {
    Plan::One(Operation::Read(Read::Bitmap { key: key.clone(), read }), format)
}

/// An offset that is given in units of so many `bits`.
fn offset(argument: &Bytes, bits: u8) -> Result<u32, Value> {
    let units = integer(argument).ok().and_then(|units| u32::try_from(units).ok());
    units.and_then(|units| units.checked_mul(bits.into())).ok_or(INVALID_OFFSET)
}

/// `[start [end [BYTE|BIT]]]`
fn range(arguments: &[Bytes]) -> Result<BitRange, Value> {
    let position = |index: usize| arguments.get(index).map(integer).transpose();
    let (start, end) = (position(0)?.unwrap_or(0), position(1)?);
    let in_bits = match arguments.get(2..).unwrap_or_default() {
        [] => false,
        [unit] if unit.eq_ignore_ascii_case(b"byte") => false,
        [unit] if unit.eq_ignore_ascii_case(b"bit") => true,
        _ => return Err(SYNTAX),
    };
    Ok(BitRange { start, end, in_bits })
}

fn fields(
    command: &Command,
    key: &Bytes,
    actions: Vec<(BitField, BitFieldAction)>,
) -> Result<Plan, Value> {
    if actions.iter().all(|(_, action)| *action == BitFieldAction::Get) {
        let fields = actions.into_iter().map(|(field, _)| field).collect();
        Ok(read_bitmap(key, BitmapRead::Fields(fields), plain))
    } else if command.name == "bitfield_ro" {
        Err(errors::constant("ERR BITFIELD_RO only supports the GET subcommand"))
    } else {
        Ok(write_string(key, StringWrite::BitFields(actions), plain))
    }
}

/// `[GET type offset | SET type offset value | INCRBY type offset increment | OVERFLOW WRAP|SAT|FAIL ...]`
fn actions(arguments: &[Bytes]) -> Result<Vec<(BitField, BitFieldAction)>, Value> {
    let (mut actions, mut overflow) = (Vec::new(), Overflow::Wrap);
    let mut options = Options::new(arguments);
    while let Some(name) = options.name() {
        match name.as_str() {
            "GET" => {
                actions.push((field(options.value()?, options.value()?)?, BitFieldAction::Get))
            }
            "SET" | "INCRBY" => {
                let (kind, at, number) = (options.value()?, options.value()?, options.value()?);
                let action =
                    if name == "SET" { BitFieldAction::Set } else { BitFieldAction::Increment };
                actions.push((field(kind, at)?, action(integer(number)?, overflow)));
            }
            "OVERFLOW" => {
                overflow = match options.name().ok_or(SYNTAX)?.as_str() {
                    "WRAP" => Overflow::Wrap,
                    "SAT" => Overflow::Saturate,
                    "FAIL" => Overflow::Fail,
                    _ => return Err(errors::constant("ERR Invalid OVERFLOW type specified")),
                };
            }
            _ => return Err(SYNTAX),
        }
    }
    Ok(actions)
}

/// A type such as `i8`, and an offset in bits, or after `#` in fields of that type.
fn field(kind: &Bytes, at: &Bytes) -> Result<BitField, Value> {
    let Some(sign @ (b'i' | b'u')) = kind.first() else { return Err(INVALID_TYPE) };
    let bits = integer(&kind.slice(1..)).ok().and_then(|bits| u8::try_from(bits).ok());
    let field = bits.and_then(|bits| BitField::new(bits, *sign == b'i')).ok_or(INVALID_TYPE)?;
    let at =
        if at.starts_with(b"#") { offset(&at.slice(1..), field.bits()) } else { offset(at, 1) };
    Ok(field.at(at?))
}

/// `AND|OR|XOR|NOT destination key [key ...]`
fn combine(name: &[u8], destination: Bytes, keys: Vec<Bytes>) -> Result<Plan, Value> {
    let (initial, operator): (u8, fn(u8, u8) -> u8) = match &name.to_ascii_uppercase()[..] {
        b"AND" => (u8::MAX, |a, b| a & b),
        b"OR" => (0, |a, b| a | b),
        b"XOR" => (0, |a, b| a ^ b),
        name @ (b"DIFF" | b"DIFF1" | b"ANDOR" | b"ONE") => {
            return super::bitmap_algebra::plan(name, destination, keys);
        }
        b"NOT" if keys.len() == 1 => (0, |_, b| !b),
        b"NOT" => {
            return Err(errors::constant("ERR BITOP NOT must be called with a single source key."));
        }
        _ => return Err(SYNTAX),
    };
    Ok(atomic(move |atomic| {
        let mut result = Vec::new();
        for (index, key) in keys.iter().enumerate() {
            let source = match atomic.read(Read::Get { key: key.clone() })? {
                Reply::Bytes(source) => source,
                _ => Bytes::new(),
            };
            result.resize(result.len().max(source.len()), if index == 0 { initial } else { 0 });
            let padded = source.iter().copied().chain(std::iter::repeat(0));
            result.iter_mut().zip(padded).for_each(|(byte, other)| *byte = operator(*byte, other));
        }
        let length = result.len();
        atomic.write(match length {
            0 => Write::Delete { keys: vec![destination.clone()] },
            _ => Write::set(destination.clone(), result),
        })?;
        Ok(Value::Integer(length as i64))
    }))
}
