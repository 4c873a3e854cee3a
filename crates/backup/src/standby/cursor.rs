//! Records a standby's progress. The standby's first partition stores the cursor as Protocol
//! Buffers, so never reuse a tag.

use std::collections::BTreeSet;

use bytes::Bytes;
use flin_data::transaction::TransactionId;
use flin_storage::ids::Timestamp;
use prost::Message;

use super::Moment;
use crate::error::{Error, Result};
use crate::format::manifest::Manifest;
use crate::format::payload::{Position, Users};

/// A decided round, with all the information that is needed to complete it or to promote the
/// standby.
#[derive(Clone, Message)]
pub(super) struct Cursor {
    /// The round number, which is 0 for the snapshots.
    #[prost(uint64, tag = "1")]
    pub round: u64,
    /// The id of the source cluster.
    #[prost(string, tag = "2")]
    pub cluster_id: String,
    /// The id and time of the backup whose log the round read.
    #[prost(string, tag = "3")]
    pub backup_id: String,
    #[prost(uint64, tag = "4")]
    pub backup_time_ms: u64,
    /// The time and sequence number of the round's checkpoint. Nodes read the time to report the
    /// standby's lag.
    #[prost(uint64, tag = "5")]
    pub time_ms: u64,
    #[prost(uint64, tag = "6")]
    pub sequence: u64,
    /// The end positions of that checkpoint.
    #[prost(message, repeated, tag = "7")]
    pub ends: Vec<Position>,
    /// The point at which to resume reading. The chunks of `resume_writer` before `resume_sequence`
    /// contain no entries beyond the cut.
    #[prost(uint64, tag = "8")]
    pub resume_sequence: u64,
    #[prost(uint64, tag = "9")]
    pub resume_writer: u64,
    /// The index of each partition's last entry, and the offset that follows that entry in the
    /// staged log.
    #[prost(uint64, repeated, tag = "10")]
    pub cut: Vec<u64>,
    #[prost(uint64, repeated, tag = "11")]
    pub offsets: Vec<u64>,
    /// See [`crate::restore::cut::forgotten`]. Each id is stored as two consecutive numbers.
    #[prost(uint64, repeated, tag = "12")]
    pub forgotten: Vec<u64>,
    /// See [`crate::restore::Log::index_max`].
    #[prost(uint64, tag = "13")]
    pub index_max: u64,
    /// The checkpoint's users, and the path of the object that contains them.
    #[prost(message, optional, tag = "14")]
    pub users: Option<Users>,
    #[prost(string, optional, tag = "15")]
    pub users_path: Option<String>,
    /// The feature level of the data at the cut, or 0 if it is unknown.
    #[prost(uint32, tag = "16")]
    pub feature_level: u32,
}

impl Cursor {
    /// Returns a cursor for the snapshots of `backup`, which do not form a consistent cut yet.
    pub fn at_snapshots(backup: &Manifest) -> Cursor {
        Cursor {
            cluster_id: backup.cluster_id.clone(),
            backup_id: backup.id.clone(),
            cut: backup.snapshot_indexes(),
            offsets: vec![0; backup.partitions()],
            ..Cursor::default()
        }
    }

    pub fn parse(encoded: Bytes) -> Result<Cursor> {
        Cursor::decode(encoded).map_err(|error| Error::damaged("the standby's cursor", error))
    }

    pub fn moment(&self) -> Moment {
        Moment { cluster_id: self.cluster_id.clone(), time_ms: self.time_ms }
    }

    pub fn forgotten_ids(&self) -> BTreeSet<TransactionId> {
        let id =
            |&[started, nonce]: &[u64; 2]| TransactionId { started: Timestamp(started), nonce };
        self.forgotten.as_chunks().0.iter().map(id).collect()
    }
}
