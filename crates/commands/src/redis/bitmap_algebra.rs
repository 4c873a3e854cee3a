//! The operators of BITOP that compare the first source with the others.

use bytes::Bytes;
use flin_data::operation::Write;
use flin_resp::Value;

use super::steps::get_string;
use super::{Plan, atomic};

/// `DIFF`, `DIFF1`, `ANDOR` or `ONE`
pub(super) fn plan(name: &[u8], destination: Bytes, keys: Vec<Bytes>) -> Result<Plan, Value> {
    // It gets a byte of the first source, and the bits that any and that several of the others have.
    let operator: fn(u8, [u8; 2]) -> u8 = match name {
        b"ONE" => |first, [any, several]| (first ^ any) & !several,
        _ if keys.len() < 2 => {
            let name = name.escape_ascii();
            return Err(Value::error(format!(
                "ERR BITOP {name} must be called with at least two source keys."
            )));
        }
        b"DIFF" => |first, [any, _]| first & !any,
        b"DIFF1" => |first, [any, _]| !first & any,
        _ => |first, [any, _]| first & any,
    };
    Ok(atomic(move |atomic| {
        let mut result = get_string(atomic, &keys[0])?.unwrap_or_default().to_vec();
        let mut others = vec![[0; 2]; result.len()];
        for key in &keys[1..] {
            let source = get_string(atomic, key)?.unwrap_or_default();
            others.resize(others.len().max(source.len()), [0; 2]);
            for ([any, several], byte) in others.iter_mut().zip(&source) {
                (*any, *several) = (*any | byte, *several | (*any & byte));
            }
        }

        let length = others.len();
        result.resize(length, 0);
        result.iter_mut().zip(others).for_each(|(byte, others)| *byte = operator(*byte, others));
        atomic.write(match length {
            0 => Write::Delete { keys: vec![destination.clone()] },
            _ => Write::set(destination.clone(), result),
        })?;
        Ok(Value::Integer(length as i64))
    }))
}
