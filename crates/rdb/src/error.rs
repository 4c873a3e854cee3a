//! Errors that occur when reading RDB data.

use std::io;

/// The reason why RDB data cannot be read.
#[derive(Debug, thiserror::Error)]
pub enum Error {
    /// The underlying reader failed.
    #[error(transparent)]
    Io(io::Error),
    /// The RDB signature is missing.
    #[error("it is not an RDB file of Redis; if it is compressed, unpack it first")]
    NotRdb,
    /// The format version is newer than this crate supports.
    #[error(
        "it has RDB version {0}, which is newer than Redis 8.8 and Valkey 9.1: import from a \
         server that has loaded it"
    )]
    Version(u16),
    /// The data ends prematurely.
    #[error("it is incomplete")]
    Truncated,
    /// The checksum does not match the content.
    #[error("it is damaged: the checksum is wrong")]
    Checksum,
    /// The named part of the data does not follow the format.
    #[error("it is damaged: {0} is malformed")]
    Malformed(&'static str),
    /// The data contains a type or opcode that this crate does not know.
    #[error("it is damaged, or has the unknown type {0}")]
    UnknownType(u8),
    /// Valkey saved the file in the middle of a slot migration.
    #[error(
        "Valkey saved it while it was importing slots from another shard: finish or cancel that \
         migration, and use a new snapshot"
    )]
    SlotImport,
    /// Decoding the data would use too much memory.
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
