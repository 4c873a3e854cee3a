//! ZADD and ZINCRBY.

use bytes::Bytes;
use flin_data::operation::{AddCondition, SortedSetWrite};
use flin_resp::Value;

use super::access::write;
use super::formats;
use super::scores::score;
use crate::errors::{self, SYNTAX};
use crate::redis::Plan;
use crate::reply::{Format, first};

/// `[NX|XX] [GT|LT] [CH] [INCR] score member [score member ...]`
pub(super) fn plan(
    key: &Bytes,
    mut arguments: &[Bytes],
    mut increments: bool,
) -> Result<Plan, Value> {
    let (mut condition, mut format): (_, Format) = (AddCondition::default(), first);
    while let [option, rest @ ..] = arguments {
        match &option.to_ascii_uppercase()[..] {
            b"NX" => condition.if_absent = true,
            b"XX" => condition.if_present = true,
            b"GT" => condition.if_greater = true,
            b"LT" => condition.if_less = true,
            b"CH" => format = formats::changed,
            b"INCR" => increments = true,
            _ => break,
        }
        arguments = rest;
    }
    let (pairs @ [_, ..], []) = arguments.as_chunks::<2>() else { return Err(SYNTAX) };
    check(condition)?;
    if increments {
        let [[by, member]] = pairs else {
            return Err(errors::constant(
                "ERR INCR option supports a single increment-element pair",
            ));
        };
        let increment =
            SortedSetWrite::Increment { member: member.clone(), by: score(by)?, condition };
        return Ok(write(key, increment, formats::score));
    }
    let members = pairs.iter().map(|[text, member]| Ok((member.clone(), score(text)?)));
    let members = members.collect::<Result<_, Value>>()?;
    Ok(write(key, SortedSetWrite::Add { members, condition }, format))
}

fn check(condition: AddCondition) -> Result<(), Value> {
    let AddCondition { if_absent, if_present, if_greater, if_less } = condition;
    let options = if if_absent && if_present {
        "XX and NX"
    } else if u8::from(if_absent) + u8::from(if_greater) + u8::from(if_less) > 1 {
        "GT, LT, and/or NX"
    } else {
        return Ok(());
    };
    Err(Value::error(format!("ERR {options} options at the same time are not compatible")))
}
