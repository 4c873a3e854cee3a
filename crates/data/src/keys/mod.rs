//! The layout of the data in the engine. It is persisted, so later builds have to read it.
//!
//! ```text
//! partition + 1 (2 bytes, big endian) | space (1 byte) | rest
//!   D  data:          user key                            -> record (tag, expiry, version, namespace, value)
//!   E  elements:      length (3 bytes, big endian) namespace element -> value; of collections and chunked strings
//!   H  hash index:    hash (6 bytes, big endian) user key -> record without value; in the order of SCAN
//!   I  as `H` for other databases than 0, with the number of the database (1 byte) before the hash
//!   M  the partition's own record                         -> PartitionState
//!   P  intents:       transaction, number of the row      -> a part of its changes, while it is prepared
//!   R  removals:      bucket of keys (2 bytes, big endian) -> stamp of its last removal, for WATCH
//!   S  standby:       nothing -> the cursor; offset (8 bytes, big endian) -> a piece of the staged log
//!   T  expiry index:  expiry (8 bytes, big endian) user key -> nothing; for a collection as `H`
//!   X  field expiry index: first expiry of a field (as in `T`) user key -> nothing
//! 00 00 C                                                 -> the cluster's state, JSON
//! 00 00 M                                                 -> GroupState of the meta group
//! 00 00 O                                                 -> keys that an embedded database has counted twice (as `V`)
//! 00 00 V                                                 -> live bytes of an embedded database (8 bytes, big endian)
//! FF FF G | group (2 bytes, big endian)                   -> GroupState
//! ```
//!
//! The namespace of a collection is its user key, unless its record names another one. From feature
//! level 3 on a collection gets a new id as its namespace with its first element, and keeps its
//! namespace when it is renamed. The invariant: **no two records with elements have the same
//! namespace, and a record without elements has none.** So the rows under the name of an absent or
//! empty key may belong to another key.
//!
//! The elements of hashes and sets are ordered by hash too: hash (6 bytes, big endian) and member.
//! Those of lists are ids of nodes, or before format 3 positions (8 bytes, big endian).
//!
//! Every `D` has exactly one `H` or `I`, and one `T` if and only if it has an expiry. The engine
//! keeps these [indexes], in an embedded database of format 4 only `T`. A partition is one
//! contiguous range, whichever group owns it.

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
    partition_range, prefix_end, space_range, successor, user_key_of_data,
};
pub(crate) use layout::{element_of, element_range, prefix_of, timer_range};
pub use partition_state::{DataSize, Owner, PartitionState, PartitionVersion};
pub use pointer::ValuePointer;
pub use record::{Extent, Kind, Layout, Record, RecordHeader};
pub(crate) use record::{FieldExpiries, unreadable_record};
