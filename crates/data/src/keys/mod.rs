//! The layout of a group's data in the engine. It is persisted, so later builds have to read it.
//!
//! ```text
//! group (2 bytes, big endian) | space (1 byte) | rest
//!   C  the cluster's state, JSON; only in the meta group
//!   D  data:          user key                            -> record (tag, expiry, value)
//!   E  elements:      length (3 bytes, big endian) user key element -> value; only of collections
//!   H  hash index:    hash (6 bytes, big endian) user key -> record without value; in the order of SCAN
//!   I  as `H` for other databases than 0, with the number of the database (1 byte) before the hash
//!   M  the group's own record                             -> GroupState
//!   P  intents:       transaction, number of the row      -> a part of its changes, while it is prepared
//!   T  expiry index:  expiry (8 bytes, big endian) user key -> nothing; for a collection as `H`
//!   X  field expiry index: first expiry of a field (as in `T`) user key -> nothing
//! ```
//!
//! The elements of hashes and sets are ordered by hash too: hash (6 bytes, big endian) and member. Those of lists are
//! positions (8 bytes, big endian).
//!
//! Every `D` has exactly one `H` or `I`, and one `T` if and only if it has an expiry. A group is one contiguous range,
//! so that a snapshot is a range too.

mod extent;
mod field_expiries;
mod group_state;
mod layout;
mod record;

pub use extent::{Extent, element_bytes};
pub(crate) use field_expiries::FieldExpiries;
pub use group_state::{GroupState, group_deletion};
pub use layout::{
    EngineKey, HASH_BITS, Space, expiry_range, group_range, hash_of, is_user_record,
    may_hold_user_records, prefix_end, space_range,
};
pub(crate) use layout::{
    element_of, element_range, field_expiry_range, hash_range, user_key_of_data,
};
pub(crate) use record::unreadable_record;
pub use record::{Kind, Record, RecordHeader};
