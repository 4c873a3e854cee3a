//! INCREX: a counter with bounds and an expiry, as rate limiters need it.

use bytes::Bytes;
use flin_data::operation::{Expiry, LongDouble, Read, Refusal, Reply, TtlUnit};
use flin_resp::Value;

use crate::arguments::{Choice, from_text, integer};
use crate::errors::{SYNTAX, constant};
use crate::redis::steps::{get_string, rename_events, set_string};
use crate::{Args, Result, Tx};

const CROSSED_BOUNDS: Value = constant("ERR LBOUND can't be greater than UBOUND");

/// What is added, with the least and the greatest sum.
enum Increment {
    Integer(i64, [i64; 2]),
    Float(LongDouble, [f64; 2]),
}

/// The values of LBOUND and UBOUND.
type Bounds<'a> = [Option<&'a Bytes>; 2];

/// The new value unless the old one stays, and the reply.
type Sum = (Option<Bytes>, [Value; 2]);

pub(super) fn increx(tx: &mut Tx, args: &mut Args) -> Result {
    let key = args.value()?;
    let mut by = Choice::default();
    let mut expiry = Choice::default();
    let mut least = None;
    let mut most = None;
    let mut saturates = false;
    let mut keeps_expiry = false;
    while let Some(name) = args.option() {
        match name.as_str() {
            "BYINT" | "BYFLOAT" if by.name.is_empty() => by.choose(name, Some(args.value()?))?,
            "LBOUND" if least.is_none() => least = Some(args.value()?),
            "UBOUND" if most.is_none() => most = Some(args.value()?),
            "SATURATE" if !saturates => saturates = true,
            "ENX" if !keeps_expiry && expiry.name != "PERSIST" => keeps_expiry = true,
            _ if !expiry.name.is_empty() => return Ok(SYNTAX),
            "PERSIST" if !keeps_expiry => expiry.choose(name, None)?,
            "EX" | "PX" | "EXAT" | "PXAT" => expiry.choose(name, Some(args.value()?))?,
            _ => return Ok(SYNTAX),
        }
    }

    let increment = match by.value {
        Some(step) if by.name == "BYFLOAT" => parse_floats(step, [least, most])?,
        step => parse_integers(step, [least, most])?,
    };
    if keeps_expiry && expiry.value.is_none() {
        return Ok(constant("ERR ENX flag requires an expiration"));
    }
    let expiry =
        if expiry.name.is_empty() { Expiry::Keep } else { expiry.into_expiry(args.name)? };

    tx.begin()?;
    let old = get_string(tx, key)?.unwrap_or(Bytes::from_static(b"0"));
    let (event, (new, reply)) = match increment {
        Increment::Integer(by, bounds) => ("incrby", add_integer(&old, by, bounds, saturates)?),
        Increment::Float(by, bounds) => ("incrbyfloat", add_float(&old, by, bounds, saturates)?),
    };
    let Some(new) = new else { return Ok(Value::Array(reply.into())) };

    let ttl = Read::Ttl { key: key.clone(), unit: TtlUnit::Milliseconds, absolute: true };
    let expires = matches!(tx.read(ttl)?, Reply::Int(0..));
    let expiry = if expires && keeps_expiry { Expiry::Keep } else { expiry };
    let events: &[_] = match expiry {
        Expiry::None if expires => &[(key, event), (key, "persist")],
        Expiry::None | Expiry::Keep => &[(key, event)],
        Expiry::At(ms) if ms.cast_unsigned() <= tx.transaction()?.now().0 => &[(key, "del")],
        Expiry::At(_) | Expiry::In(_) => &[(key, event), (key, "expire")],
    };
    rename_events(tx, events, |tx| tx.write(set_string(key.clone(), new, expiry)))?;
    Ok(Value::Array(reply.into()))
}

fn parse_integers(by: Option<&Bytes>, [least, most]: Bounds) -> Result<Increment, Value> {
    let parse = |name, text: Option<&Bytes>, default| {
        let invalid = |_| Value::error(format!("ERR {name} is not an integer or out of range"));
        text.map_or(Ok(default), integer).map_err(invalid)
    };
    let by = parse("Increment", by, 1)?;
    let least = parse("LBOUND", least, i64::MIN)?;
    let most = parse("UBOUND", most, i64::MAX)?;
    if least > most { Err(CROSSED_BOUNDS) } else { Ok(Increment::Integer(by, [least, most])) }
}

fn parse_floats(by: &Bytes, [least, most]: Bounds) -> Result<Increment, Value> {
    let invalid = |name| Value::error(format!("ERR {name} is not a valid float"));
    let by = LongDouble::parse(by).ok_or_else(|| invalid("Increment"))?;
    if !by.is_finite() {
        return Err(constant("ERR BYFLOAT increment cannot be Infinity"));
    }
    let least = least.map_or(Ok(f64::NEG_INFINITY), double).map_err(|_| invalid("LBOUND"))?;
    let most = most.map_or(Ok(f64::INFINITY), double).map_err(|_| invalid("UBOUND"))?;
    if least > most { Err(CROSSED_BOUNDS) } else { Ok(Increment::Float(by, [least, most])) }
}

fn add_integer(old: &Bytes, by: i64, [least, most]: [i64; 2], saturates: bool) -> Result<Sum> {
    let old = integer(old)?;
    let new = old.saturating_add(by).clamp(least, most);
    if !saturates && old.checked_add(by) != Some(new) {
        return Ok((None, [old, 0].map(Value::Integer)));
    }

    let added = new.checked_sub(old).ok_or(constant("ERR applied increment would overflow"))?;
    Ok((Some(new.to_string().into()), [new, added].map(Value::Integer)))
}

/// Sums are those of INCRBYFLOAT. Bounds and replies have the precision of a double.
fn add_float(old: &Bytes, by: LongDouble, [least, most]: [f64; 2], saturates: bool) -> Result<Sum> {
    let mut new = by.plus(old)?;
    let sum = double(&new)?;
    if !(least..=most).contains(&sum) {
        if !saturates {
            return Ok((None, [double(old)?, 0.0].map(Value::Double)));
        }
        new = sum.clamp(least, most).to_string().into();
    }

    let negated = match &old[..] {
        [b'-', digits @ ..] => digits.to_vec(),
        [b'+', digits @ ..] | digits => [b"-", digits].concat(),
    };
    let added = LongDouble::parse(&new).ok_or(Refusal::NotAFloat)?.plus(&negated)?;
    let reply = [double(&new)?, double(&added)?].map(Value::Double);
    Ok((Some(new), reply))
}

fn double(text: &Bytes) -> Result<f64, Refusal> {
    from_text::<f64>(text).filter(|number| !number.is_nan()).ok_or(Refusal::NotAFloat)
}
