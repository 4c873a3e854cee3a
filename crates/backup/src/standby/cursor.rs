//! How far a standby is. Its first partition stores this as Protocol Buffers: never use a tag
//! twice.

use std::collections::BTreeSet;

use bytes::Bytes;
use flin_data::transaction::TransactionId;
use flin_storage::ids::Timestamp;
use prost::Message;

use super::Moment;
use crate::error::{Error, Result};
use crate::format::manifest::Manifest;
use crate::format::payload::{Position, Users};

/// A round that is decided, with all that its completion and a promotion need.
#[derive(Clone, Message)]
pub(super) struct Cursor {
    /// Its number; 0 for the snapshots.
    #[prost(uint64, tag = "1")]
    pub round: u64,
    /// The source.
    #[prost(string, tag = "2")]
    pub cluster_id: String,
    /// The id and the time of the backup whose log it has read.
    #[prost(string, tag = "3")]
    pub backup_id: String,
    #[prost(uint64, tag = "4")]
    pub backup_time_ms: u64,
    /// The time and the sequence of its checkpoint.
    #[prost(uint64, tag = "5")]
    pub time_ms: u64,
    #[prost(uint64, tag = "6")]
    pub sequence: u64,
    /// The ends of that checkpoint.
    #[prost(message, repeated, tag = "7")]
    pub ends: Vec<Position>,
    /// The chunks of `resume_writer` before `resume_sequence` have no entry beyond the cut.
    #[prost(uint64, tag = "8")]
    pub resume_sequence: u64,
    #[prost(uint64, tag = "9")]
    pub resume_writer: u64,
    /// The last entry of each partition, and the offset behind it in the staged log.
    #[prost(uint64, repeated, tag = "10")]
    pub cut: Vec<u64>,
    #[prost(uint64, repeated, tag = "11")]
    pub offsets: Vec<u64>,
    /// See [`crate::restore::cut::forgotten`]. Two numbers are one id.
    #[prost(uint64, repeated, tag = "12")]
    pub forgotten: Vec<u64>,
    /// See [`crate::restore::Log::index_max`].
    #[prost(uint64, tag = "13")]
    pub index_max: u64,
    /// The users of the checkpoint, and their object.
    #[prost(message, optional, tag = "14")]
    pub users: Option<Users>,
    #[prost(string, optional, tag = "15")]
    pub users_path: Option<String>,
}

impl Cursor {
    /// The snapshots of `backup`, which are no cut yet.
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
        Cursor::decode(encoded).map_err(|error| Error::damaged("the cursor of the standby", error))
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
