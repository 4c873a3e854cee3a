//! Why data cannot be read.

use std::io;

/// Why data cannot be read.
#[derive(Debug, thiserror::Error)]
pub enum Error {
    /// The reader failed.
    #[error(transparent)]
    Io(io::Error),
    /// The signature is missing.
    #[error("it is not an RDB file of Redis; if it is compressed, unpack it first")]
    NotRdb,
    /// The format is newer than this crate.
    #[error(
        "it has RDB version {0}, which is newer than Redis 8.8 and Valkey 9.1: import from a \
         server that has loaded it"
    )]
    Version(u16),
    /// The end is missing.
    #[error("it is incomplete")]
    Truncated,
    /// The content differs from what was written.
    #[error("it is damaged: the checksum is wrong")]
    Checksum,
    /// This part does not follow the format.
    #[error("it is damaged: {0} is malformed")]
    Malformed(&'static str),
    /// A type or opcode that this crate does not know.
    #[error("it is damaged, or has the unknown type {0}")]
    UnknownType(u8),
    /// Valkey saved it in the middle of a migration of slots.
    #[error(
        "Valkey saved it while it was importing slots from another shard: finish or cancel that \
         migration, and use a new snapshot"
    )]
    SlotImport,
    /// Decoding would take too much memory.
    #[error("it is damaged, or has an element that is too large")]
    TooLarge,
}

impl From<io::Error> for Error {
    fn from(error: io::Error) -> Self {
        match error.kind() {
            io::ErrorKind::UnexpectedEof => Error::Truncated,
            _ => Error::Io(error),
        }
    }
}
