//! A single partition's log entry, as stored in the log archive.

use bytes::Bytes;
use flin_storage::ids::{FeatureLevel, PartitionId};
use xxhash_rust::xxh3::xxh3_64;

use crate::codec::Malformed;
use crate::command::Command;
use crate::digest::Digest;
use crate::envelope::Envelope;
use crate::operation::Write;
use crate::transaction::TransactionWrite;

/// An archived log entry that a restore or a standby applies.
pub struct ArchivedEntry {
    /// The feature level at which the leader executed the entry.
    pub level: FeatureLevel,
    /// The entry's command, or `None` for an empty entry.
    pub command: Option<Command>,
    /// See [`crate::envelope::Section::link`].
    pub link: u64,
    /// The digest that the command must produce, or `None` if the digest is not checked.
    pub digest: Option<Digest>,
}

/// The reason an archived entry cannot be applied.
#[derive(Debug, thiserror::Error)]
pub enum UnreadableEntry {
    /// This version of Flin does not recognize the entry's format.
    #[error(transparent)]
    Malformed(#[from] Malformed),
    /// The entry belongs to another partition's log.
    #[error("the entry contains another partition's section")]
    OtherPartition,
}

impl ArchivedEntry {
    /// Returns a hash of an encoded entry, which covers its time, its writes and the digest of
    /// their result. Returns 0 for an entry below feature level 3.
    ///
    /// Archives store this hash, so it must never change.
    pub fn fingerprint(encoded: &Bytes) -> u32 {
        if Envelope::is_envelope(encoded) { (xxh3_64(encoded) as u32).max(1) } else { 0 }
    }

    /// Decodes an entry from the log of `partition`. Entries below feature level 3 have neither a
    /// link nor a digest.
    ///
    /// # Errors
    /// Returns [`UnreadableEntry`] if the entry is malformed or belongs to another partition.
    pub fn decode(partition: PartitionId, encoded: Bytes) -> Result<Self, UnreadableEntry> {
        let level = Envelope::level_of(&encoded);
        if !Envelope::is_envelope(&encoded) {
            let command = (!encoded.is_empty()).then(|| Command::decode(encoded)).transpose()?;
            return Ok(ArchivedEntry { level, command, link: 0, digest: None });
        }

        let Envelope { stamp, sections, .. } = Envelope::decode(encoded)?;
        match &sections[..] {
            [own] if own.partition == partition => {
                let writes = own.writes()?;
                // Only a section that contains a `Prepare` must reproduce its digest. A mismatch in
                // any other section does not stop a follower, so it does not stop a restore either.
                let digest = writes.iter().any(is_prepare).then_some(own.digest);
                let command = Some(Command { stamp, writes });
                Ok(ArchivedEntry { level, command, link: own.link, digest })
            }
            _ => Err(UnreadableEntry::OtherPartition),
        }
    }
}

fn is_prepare(write: &Write) -> bool {
    matches!(write, Write::Transaction { write: TransactionWrite::Prepare(_), .. })
}
