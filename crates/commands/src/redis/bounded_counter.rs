//! INCREX: a counter with bounds and an expiry, as rate limiters need it.

use bytes::Bytes;
use flin_data::operation::{Expiry, LongDouble, Read, Refusal, Reply, TtlUnit};
use flin_resp::Value;

use super::arguments::{Choice, Options, integer};
use super::steps::{get_string, rename_events, set_string};
use super::{Plan, atomic};
use crate::errors::{SYNTAX, constant};
use crate::transaction::atomic::Stop;

const CROSSED_BOUNDS: Value = constant("ERR LBOUND can't be greater than UBOUND");

/// Takes the old value. Returns the new one unless it stays, and the reply.
type Addition = Box<dyn Fn(&Bytes) -> Result<(Option<Bytes>, [Value; 2]), Stop> + Send>;

/// `key [BYINT n|BYFLOAT n] [LBOUND n] [UBOUND n] [SATURATE] [EX s|PX ms|EXAT s|PXAT ms|PERSIST] [ENX]`
pub(super) fn plan(arguments: &[Bytes]) -> Result<Plan, Value> {
    let (mut by, mut expiry) = (Choice::default(), Choice::default());
    let (mut least, mut most, mut saturates, mut keeps_expiry) = (None, None, false, false);
    let mut options = Options::new(&arguments[1..]);
    while let Some(name) = options.name() {
        match name.as_str() {
            "BYINT" | "BYFLOAT" if by.name.is_empty() => by.choose(name, Some(options.value()?))?,
            "LBOUND" if least.is_none() => least = Some(options.value()?),
            "UBOUND" if most.is_none() => most = Some(options.value()?),
            "SATURATE" if !saturates => saturates = true,
            "ENX" if !keeps_expiry && expiry.name != "PERSIST" => keeps_expiry = true,
            _ if !expiry.name.is_empty() => return Err(SYNTAX),
            "PERSIST" if !keeps_expiry => expiry.choose(name, None)?,
            "EX" | "PX" | "EXAT" | "PXAT" => expiry.choose(name, Some(options.value()?))?,
            _ => return Err(SYNTAX),
        }
    }

    let (add, event) = match by.value {
        Some(step) if by.name == "BYFLOAT" => {
            (floats(step, least, most, saturates)?, "incrbyfloat")
        }
        step => (integers(step, least, most, saturates)?, "incrby"),
    };
    if keeps_expiry && expiry.value.is_none() {
        return Err(constant("ERR ENX flag requires an expiration"));
    }
    let expiry =
        if expiry.name.is_empty() { Expiry::Keep } else { expiry.into_expiry("increx")? };

    let key = arguments[0].clone();
    Ok(atomic(move |atomic| {
        let (new, reply) = add(&get_string(atomic, &key)?.unwrap_or(Bytes::from_static(b"0")))?;
        let Some(new) = new else { return Ok(Value::Array(reply.into())) };
        let ttl = Read::Ttl { key: key.clone(), unit: TtlUnit::Milliseconds, absolute: true };
        let expires = matches!(atomic.read(ttl)?, Reply::Int(0..));
        let expiry = if expires && keeps_expiry { Expiry::Keep } else { expiry };
        let events: &[_] = match expiry {
            Expiry::None if expires => &[(&key, event), (&key, "persist")],
            Expiry::None | Expiry::Keep => &[(&key, event)],
            Expiry::At(ms) if ms.cast_unsigned() <= atomic.transaction.now().0 => &[(&key, "del")],
            Expiry::At(_) | Expiry::In(_) => &[(&key, event), (&key, "expire")],
        };
        rename_events(atomic, events, |atomic| atomic.write(set_string(key.clone(), new, expiry)))?;
        Ok(Value::Array(reply.into()))
    }))
}

fn integers(
    by: Option<&Bytes>,
    least: Option<&Bytes>,
    most: Option<&Bytes>,
    saturates: bool,
) -> Result<Addition, Value> {
    let parse = |name, text: Option<&Bytes>, default| {
        let invalid = |_| Value::error(format!("ERR {name} is not an integer or out of range"));
        text.map_or(Ok(default), integer).map_err(invalid)
    };
    let by = parse("Increment", by, 1)?;
    let (least, most) = (parse("LBOUND", least, i64::MIN)?, parse("UBOUND", most, i64::MAX)?);
    if least > most {
        return Err(CROSSED_BOUNDS);
    }
    Ok(Box::new(move |old| {
        let old = integer(old)?;
        let new = old.saturating_add(by).clamp(least, most);
        if !saturates && old.checked_add(by) != Some(new) {
            return Ok((None, [old, 0].map(Value::Integer)));
        }
        let added = new.checked_sub(old).ok_or(constant("ERR applied increment would overflow"))?;
        Ok((Some(new.to_string().into()), [new, added].map(Value::Integer)))
    }))
}

/// Sums are those of INCRBYFLOAT. Bounds and replies have the precision of a double.
fn floats(
    by: &Bytes,
    least: Option<&Bytes>,
    most: Option<&Bytes>,
    saturates: bool,
) -> Result<Addition, Value> {
    let invalid = |name| Value::error(format!("ERR {name} is not a valid float"));
    let by = LongDouble::parse(by).ok_or_else(|| invalid("Increment"))?;
    if !by.is_finite() {
        return Err(constant("ERR BYFLOAT increment cannot be Infinity"));
    }
    let least = least.map_or(Ok(f64::NEG_INFINITY), double).map_err(|_| invalid("LBOUND"))?;
    let most = most.map_or(Ok(f64::INFINITY), double).map_err(|_| invalid("UBOUND"))?;
    if least > most {
        return Err(CROSSED_BOUNDS);
    }
    Ok(Box::new(move |old| {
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
    }))
}

fn double(text: &Bytes) -> Result<f64, Refusal> {
    let number = str::from_utf8(text).ok().and_then(|text| text.parse::<f64>().ok());
    number.filter(|number| !number.is_nan()).ok_or(Refusal::NotAFloat)
}
