//! The commands that modify numbers, strings and booleans.

use flin_resp::Value;

use super::budget::metered;
use super::document::update_matches;
use super::node::{Node, Type};
use super::number::Number;
use super::path::Path;
use super::text::{Json, write_float};
use crate::errors::static_error;
use crate::{Args, Result, Tx};

const INTEGER_OVERFLOW: Value = static_error(
    "ERR the result would overflow a 64-bit integer: pass a float such as 1.0 to round it",
);
const FLOAT_OVERFLOW: Value = static_error("ERR the result would overflow a 64-bit float");

/// An arithmetic operation, for two integers and for two floats.
type Operation = (fn(i128, i128) -> Option<i128>, fn(f64, f64) -> f64);

pub(super) fn numincrby(tx: &mut Tx, args: &mut Args) -> Result {
    calculate(tx, args, (i128::checked_add, |left, right| left + right))
}

pub(super) fn nummultby(tx: &mut Tx, args: &mut Args) -> Result {
    calculate(tx, args, (i128::checked_mul, |left, right| left * right))
}

pub(super) fn numpowby(tx: &mut Tx, args: &mut Args) -> Result {
    let power = |base: i128, exponent: i128| base.checked_pow(exponent.try_into().ok()?);
    calculate(tx, args, (power, f64::powf))
}

fn calculate(tx: &mut Tx, args: &mut Args, (on_integers, on_floats): Operation) -> Result {
    let key = args.value()?;
    let path = Path::parse(tx, args.value()?)?;
    let operand = Json::parse(tx, args.value()?)?;
    let operand = read_operand(tx, &operand, Type::Float, |_| Number::parse(&operand.text))?;

    let numbers = &[Type::Float, Type::Integer];
    let reply = update_matches(tx, key, &path, args.name, numbers, |node, edits| {
        let result = match (node.number(), operand) {
            (None, _) => return Ok(Value::Null),
            (Some(Number::Integer(left)), Number::Integer(right)) => {
                let result = on_integers(left, right).and_then(|result| result.try_into().ok());
                Value::Integer(result.ok_or(INTEGER_OVERFLOW)?)
            }
            (Some(left @ Number::Float(_)), right) | (Some(left), right @ Number::Float(_)) => {
                let result = Some(on_floats(left.to_f64(), right.to_f64()));
                Value::Double(result.filter(|result| result.is_finite()).ok_or(FLOAT_OVERFLOW)?)
            }
            (Some(_), _) => return Err(INTEGER_OVERFLOW.into()),
        };
        edits.splice(node.range(), to_json(&result));
        Ok(result)
    })?;

    // RESP2 has the results as JSON text, and RESP3 has an array even for a legacy path.
    let text = Value::bulk(to_json(&reply));
    Ok(Value::by_protocol(text, if path.is_legacy { Value::Array(vec![reply]) } else { reply }))
}

/// Serializes the results of a calculation.
fn to_json(results: &Value) -> Vec<u8> {
    match results {
        Value::Integer(integer) => integer.to_string().into_bytes(),
        Value::Double(float) => {
            let mut text = Vec::new();
            write_float(*float, &mut text);
            text
        }
        Value::Array(results) => {
            let results: Vec<_> = results.iter().map(to_json).collect();
            [b"[", &results.join(&b',')[..], b"]"].concat()
        }
        _ => b"null".to_vec(),
    }
}

pub(super) fn strappend(tx: &mut Tx, args: &mut Args) -> Result {
    let key = args.value()?;
    let suffix = args.last()?;
    let path = Path::next_or_root(tx, args)?;
    args.end()?;

    let suffix = Json::parse(tx, suffix)?;
    let added_bytes = read_operand(tx, &suffix, Type::String, |node| Some(node.string()?.len()))?;
    let unquoted = suffix.text.slice(1..suffix.text.len() - 1);

    update_matches(tx, key, &path, args.name, &[Type::String], |node, edits| {
        edits.append(node, unquoted.clone());
        Ok(Value::Integer((node.string().unwrap_or_default().len() + added_bytes) as i64))
    })
}

/// Applies `read` to an argument. It returns `None` if the argument is not of type `expected`.
fn read_operand<T>(
    tx: &mut Tx,
    operand: &Json,
    expected: Type,
    read: impl FnOnce(Node<'_>) -> Option<T>,
) -> Result<T> {
    metered(tx, |_, budget| {
        let node = Node::root(&operand.text, budget);
        read(node).ok_or_else(|| {
            let [expected, found] = [expected, node.value_type()].map(<&str>::from);
            Value::error(format!("ERR expected a JSON {expected} as the value, but found {found}"))
                .into()
        })
    })
}

pub(super) fn toggle(tx: &mut Tx, args: &mut Args) -> Result {
    let key = args.value()?;
    let path = Path::parse(tx, args.value()?)?;

    update_matches(tx, key, &path, args.name, &[Type::Boolean], |node, edits| {
        let is_set = node.text() == b"false";
        let text = if is_set { "true" } else { "false" };
        edits.splice(node.range(), text);
        Ok(if path.is_legacy { Value::text(text) } else { Value::Integer(is_set.into()) })
    })
}
