//! The progress of a partition's replica, in a form that can be compared across nodes.

use flin_data::keys::PartitionState;
use flin_data::operation::Reply;

/// A replica's applied index, term and partition time. Two replicas at the same position have the
/// same rows. The index alone does not guarantee that, because indexes are reused after recovery
/// from a lost quorum.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Position([u64; 3]);

impl Position {
    pub(crate) fn of(state: &PartitionState) -> Self {
        Position([state.applied.0, state.applied_term.0, state.last_time.0])
    }

    pub(crate) fn into_reply(self) -> Reply {
        Reply::Array(self.0.map(|part| Reply::Int(part.cast_signed())).into())
    }

    pub(crate) fn from_reply(reply: &Reply) -> Option<Self> {
        let Reply::Array(parts) = reply else { return None };
        let [Reply::Int(index), Reply::Int(term), Reply::Int(time)] = parts[..] else {
            return None;
        };
        Some(Position([index, term, time].map(i64::cast_unsigned)))
    }
}
