//! An entry of one partition, as the archive of the log has it.

use bytes::Bytes;
use flin_storage::ids::{FeatureLevel, PartitionId};
use xxhash_rust::xxh3::xxh3_64;

use crate::apply::Digest;
use crate::codec::Malformed;
use crate::command::Command;
use crate::envelope::Envelope;
use crate::operation::Write;
use crate::transaction::TransactionWrite;

/// An entry that a restore or a standby applies.
pub struct ArchivedEntry {
    /// The level at which its leader has executed it.
    pub level: FeatureLevel,
    /// `None` for an empty entry.
    pub command: Option<Command>,
    /// See [`crate::envelope::Section::link`].
    pub link: u64,
    /// The digest that the command has to give, if that is checked.
    pub digest: Option<Digest>,
}

/// Why an archived entry cannot be applied.
#[derive(Debug, thiserror::Error)]
pub enum UnreadableEntry {
    /// This version does not know its form.
    #[error(transparent)]
    Malformed(#[from] Malformed),
    /// It is in the wrong log.
    #[error("it has the section of another one")]
    OtherPartition,
}

impl ArchivedEntry {
    /// A hash of an encoded entry: its time, its writes and the digest of their result.
    ///
    /// Archives store it, so it must never change. It is 0 for an entry below feature level 3.
    pub fn fingerprint(encoded: &Bytes) -> u32 {
        if Envelope::is_envelope(encoded) { (xxh3_64(encoded) as u32).max(1) } else { 0 }
    }

    /// Decodes an entry of the log of `partition`. Entries below level 3 have no link and no
    /// digest.
    ///
    /// # Errors
    /// [`UnreadableEntry`].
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
                // Only a section with a `Prepare` has to give its digest. A difference in another
                // one does not stop a restore, as it does not stop a follower.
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
