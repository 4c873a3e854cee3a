//! Serves reads of JSON documents.

use crate::keys::Kind;
use crate::read::view::{PartitionView, ReadResult};
use crate::reply::Reply;

pub(crate) fn text(view: &PartitionView<'_>, key: &[u8]) -> ReadResult {
    let record = view.record_of_kind(key, Kind::Json)?;
    Ok(Reply::from_value(record.map(|record| record.value)))
}
