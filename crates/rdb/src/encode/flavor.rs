//! The servers that a file can be written for, and the data that they cannot read.

use crate::format::BackLength;

/// The server that will load a file. This matters because streams and expiring fields have no
/// encoding that all servers can read.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum Flavor {
    /// An unknown server. If the file contains expiring fields, it requires Redis 7.4 or later, and
    /// other servers reject it.
    #[default]
    Any,
    /// Redis 7.0 and 7.2.
    Redis7_0,
    /// Redis 7.4.
    Redis7_4,
    /// Redis 8.8.
    Redis8_8,
    /// Valkey 9.1.
    Valkey9_1,
}

/// Data that a file of a given [`Flavor`] cannot represent.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Loss {
    /// An entire stream is lost, because a field name or value of this length would crash some
    /// servers in either encoding.
    AmbiguousString {
        /// The length of the name or value.
        bytes: usize,
    },
    /// An entire stream is lost, because it has an entry without fields. Topics allow such entries,
    /// but Redis does not.
    EmptyEntry,
    /// The expiry times of a hash's fields are lost.
    FieldExpiry,
}

impl Loss {
    /// Returns whether the entire key is omitted.
    pub fn omits_key(self) -> bool {
        self != Self::FieldExpiry
    }
}

impl Flavor {
    pub(super) fn back_length(self) -> BackLength {
        match self {
            Self::Any | Self::Redis7_0 | Self::Redis7_4 => BackLength::Padded,
            Self::Redis8_8 | Self::Valkey9_1 => BackLength::Minimal,
        }
    }
}
