//! Implements `INCREX`, a counter with bounds and an expiry that is designed for rate limiters.

use bytes::Bytes;
use flin_data::operation::{Expiry, LongDouble, Read, Refusal, Reply, TtlUnit};
use flin_resp::Value;

use crate::arguments::{Choice, from_text, integer};
use crate::errors::{SYNTAX, static_error};
use crate::redis::steps::{get_string, rename_events, set_string};
use crate::{Args, Result, Tx};

const CROSSED_BOUNDS: Value = static_error("ERR LBOUND can't be greater than UBOUND");

/// The amount to add, with the lower and upper bound for the result.
enum Increment {
    Integer(i64, [i64; 2]),
    Float(LongDouble, [f64; 2]),
}

/// The unparsed values of `LBOUND` and `UBOUND`.
type Bounds<'a> = [Option<&'a Bytes>; 2];

/// The new value, or `None` if the old value is kept, together with the reply.
type Sum = (Option<Bytes>, [Value; 2]);

pub(super) fn increx(tx: &mut Tx, args: &mut Args) -> Result {
    let key = args.value()?;
    let mut by = Choice::default();
    let mut expiry = Choice::default();
    let mut lower = None;
    let mut upper = None;
    let mut saturates = false;
    let mut keeps_expiry = false;
    while let Some(name) = args.option() {
        match name.as_str() {
            "BYINT" | "BYFLOAT" if by.name.is_empty() => by.choose(name, Some(args.value()?))?,
            "LBOUND" if lower.is_none() => lower = Some(args.value()?),
            "UBOUND" if upper.is_none() => upper = Some(args.value()?),
            "SATURATE" if !saturates => saturates = true,
            "ENX" if !keeps_expiry && expiry.name != "PERSIST" => keeps_expiry = true,
            _ if !expiry.name.is_empty() => return Ok(SYNTAX),
            "PERSIST" if !keeps_expiry => expiry.choose(name, None)?,
            "EX" | "PX" | "EXAT" | "PXAT" => expiry.choose(name, Some(args.value()?))?,
            _ => return Ok(SYNTAX),
        }
    }

    let increment = match by.value {
        Some(step) if by.name == "BYFLOAT" => parse_floats(step, [lower, upper])?,
        step => parse_integers(step, [lower, upper])?,
    };
    if keeps_expiry && expiry.value.is_none() {
        return Ok(static_error("ERR ENX flag requires an expiration"));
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

    // Report the keyspace events of an increment and an expiry change, instead of the events of a
    // `SET`.
    let events: &[_] = match expiry {
        Expiry::None if expires => &[(key, event), (key, "persist")],
        Expiry::None | Expiry::Keep => &[(key, event)],
        Expiry::At(ms) if ms.cast_unsigned() <= tx.transaction()?.now().0 => &[(key, "del")],
        Expiry::At(_) | Expiry::In(_) => &[(key, event), (key, "expire")],
    };
    rename_events(tx, events, |tx| tx.write(set_string(key.clone(), new, expiry)))?;
    Ok(Value::Array(reply.into()))
}

fn parse_integers(by: Option<&Bytes>, [lower, upper]: Bounds) -> Result<Increment, Value> {
    let parse = |name, text: Option<&Bytes>, default| {
        let invalid = |_| Value::error(format!("ERR {name} is not an integer or out of range"));
        text.map_or(Ok(default), integer).map_err(invalid)
    };
    let by = parse("Increment", by, 1)?;
    let lower = parse("LBOUND", lower, i64::MIN)?;
    let upper = parse("UBOUND", upper, i64::MAX)?;
    if lower > upper { Err(CROSSED_BOUNDS) } else { Ok(Increment::Integer(by, [lower, upper])) }
}

fn parse_floats(by: &Bytes, [lower, upper]: Bounds) -> Result<Increment, Value> {
    let invalid = |name| Value::error(format!("ERR {name} is not a valid float"));
    let by = LongDouble::parse(by).ok_or_else(|| invalid("Increment"))?;
    if !by.is_finite() {
        return Err(static_error("ERR BYFLOAT increment cannot be Infinity"));
    }
    let lower = lower.map_or(Ok(f64::NEG_INFINITY), double).map_err(|_| invalid("LBOUND"))?;
    let upper = upper.map_or(Ok(f64::INFINITY), double).map_err(|_| invalid("UBOUND"))?;
    if lower > upper { Err(CROSSED_BOUNDS) } else { Ok(Increment::Float(by, [lower, upper])) }
}

fn add_integer(old: &Bytes, by: i64, [lower, upper]: [i64; 2], saturates: bool) -> Result<Sum> {
    let old = integer(old)?;
    let new = old.saturating_add(by).clamp(lower, upper);
    if !saturates && old.checked_add(by) != Some(new) {
        return Ok((None, [old, 0].map(Value::Integer)));
    }

    let added = new.checked_sub(old).ok_or(static_error("ERR applied increment would overflow"))?;
    Ok((Some(new.to_string().into()), [new, added].map(Value::Integer)))
}

/// Adds `by` to `old` with the same arithmetic as `INCRBYFLOAT`. The bounds and the reply only have
/// double precision.
fn add_float(
    old: &Bytes,
    by: LongDouble,
    [lower, upper]: [f64; 2],
    saturates: bool,
) -> Result<Sum> {
    let mut new = by.plus(old)?;
    let sum = double(&new)?;
    if !(lower..=upper).contains(&sum) {
        if !saturates {
            return Ok((None, [double(old)?, 0.0].map(Value::Double)));
        }
        new = sum.clamp(lower, upper).to_string().into();
    }

    // Compute the amount that was actually added as `new - old`.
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
