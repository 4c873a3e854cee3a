//! PUBLISH in transactions. The connection executes the rest of the family.

use bytes::Bytes;
use flin_data::operation::{KEY_BYTES_MAX, PATTERN_BYTES_MAX};
use flin_proto::peer::{Publication, SubscriptionKind};
use flin_resp::Value;
use flin_resp::commands::Command;

use super::{Plan, atomic};
use crate::errors;

pub(super) fn plan(command: &'static Command, rest: &[Bytes]) -> Result<Plan, Value> {
    match command.name {
        "publish" | "spublish" => publication(command, rest).map(publish_after_commit),
        "pubsub" => Err(errors::not_in_transaction(command)),
        _ => Ok(atomic(|_| Ok(errors::constant("ERR Command not allowed inside a transaction")))),
    }
}

/// The message of PUBLISH or SPUBLISH.
pub fn publication(command: &Command, rest: &[Bytes]) -> Result<Publication, Value> {
    check_name(SubscriptionKind::Channel, &rest[0])?;
    Ok(Publication {
        channel: rest[0].clone(),
        payload: rest[1].clone(),
        is_sharded: command.name == "spublish",
    })
}

/// Limits names, because matching may take the product of the lengths of pattern and channel.
pub fn check_name(kind: SubscriptionKind, name: &[u8]) -> Result<(), Value> {
    let (what, bytes_max) = match kind {
        SubscriptionKind::Pattern => ("pattern", PATTERN_BYTES_MAX),
        _ => ("channel name", KEY_BYTES_MAX),
    };
    if name.len() > bytes_max {
        return Err(Value::error(format!("ERR {what} is longer than {bytes_max} bytes")));
    }
    Ok(())
}

/// The messages of a group thus leave in the order of its log.
fn publish_after_commit(publication: Publication) -> Plan {
    atomic(move |atomic| {
        atomic.has_published = true;
        let (messages, publication) = (atomic.services.messages.clone(), publication.clone());
        let count = messages.subscribers(&publication);
        atomic.after_commit(move || messages.publish(publication));
        Ok(Value::Integer(count.cast_signed()))
    })
}
