//! The layout of the data in the engine. It is persisted, so later builds must be able to read it.
//!
//! ```text
//! partition + 1 (2 bytes, big endian) | space (1 byte) | rest
//!   D  data:          user key -> record (tag, expiry, version, namespace, value)
//!   E  elements:      length (3 bytes, big endian) namespace element -> value; of collections and
//!                     chunked strings
//!   H  hash index:    hash (6 bytes, big endian) user key -> record without value; in the order of
//!                     SCAN
//!   I  as `H` for other databases than 0, with the number of the database (1 byte) before the hash
//!   M  the partition's own record -> PartitionState
//!   P  intents:       transaction, number of the row -> a part of its changes, while it is
//!                     prepared
//!   R  removals:      row number (2 bytes, big endian) -> a stamp or a part of the removal log
//!   S  standby:       nothing -> the cursor; offset (8 bytes, big endian) -> a piece of the
//!                     staged log
//!   T  expiry index:  expiry (8 bytes, big endian) user key -> nothing; for a collection as `H`
//!   X  timer index:   earliest timer of a hash, queue or stream (as in `T`) user key -> nothing
//! 00 00 C -> the cluster's state, JSON
//! 00 00 M -> GroupState of the meta group
//! 00 00 O -> keys that an embedded database has counted twice (8 bytes, big endian)
//! 00 00 V -> an embedded database's census: seven numbers (each as `O`), live bytes first
//! FF FF G | group (2 bytes, big endian) -> GroupState
//! ```
//!
//! A collection's namespace is its user key, unless its record specifies another one. From feature
//! level 3, a collection gets a new id as its namespace when its first element is added, and keeps
//! that namespace when it is renamed. The invariant is that **no two records with elements share a
//! namespace, and a record without elements has none.** The rows under the name of an absent or
//! empty key may therefore belong to another key.
//!
//! The elements of hashes and sets are also ordered by hash: each consists of the hash (6 bytes,
//! big endian) and the member. The elements of lists are tree node ids or, before format 3,
//! positions (8 bytes, big endian).
//!
//! Every `D` row has exactly one `H` or `I` row, and has one `T` row if and only if it has an
//! expiry. The engine maintains these [indexes], although from format 4 an embedded database has
//! only `T`. A partition is one contiguous range, no matter which Raft group owns it.

mod group_state;
pub mod indexes;
mod layout;
mod partition_state;
mod pointer;
mod record;
pub(crate) mod removals;

pub use group_state::GroupState;
pub use layout::{
    CLUSTER_KEY, EngineKey, HASH_BITS, Space, expiry_range, group_key, group_range, hash_of,
    hash_range, holds_only_elements, is_user_record, may_hold_user_records, partition_of_row,
    partition_range, prefix_end, space_range, successor, user_key_from_data_key,
};
pub(crate) use layout::{element_of, element_range, prefix_of, timer_range};
pub use partition_state::{DataSize, Owner, PartitionState, PartitionVersion};
pub use pointer::ValuePointer;
pub use record::{Extent, Kind, Layout, Record, RecordHeader};
pub(crate) use record::{FieldExpiries, unreadable_record};
