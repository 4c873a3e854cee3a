//! Applies writes to JSON documents.

use bytes::Bytes;

use crate::apply::context::{ApplyContext, WriteResult};
use crate::json::operation::JsonWrite;
use crate::keys::{Kind, Record};
use crate::refusal::Refusal;
use crate::reply::Reply;

pub(crate) fn apply(context: &mut ApplyContext<'_>, key: &Bytes, write: &JsonWrite) -> WriteResult {
    let mut entry = context.entry(key)?;
    let old = entry.record();
    if old.is_some_and(|record| record.kind != Kind::Json) {
        return Err(Refusal::WrongType.into());
    }

    let expires = old.and_then(|record| record.expires);
    let text = write.applied_to(old.map(|record| &record.value[..]))?;
    let length = text.len();
    entry.set(Record { kind: Kind::Json, ..Record::string(expires, text) });

    context.count_replaced_value(key, length);
    Ok(Reply::Ok)
}
