//! The servers for which a file can be written, and what they cannot read.

use crate::format::BackLength;

/// The server that is to load a file. Streams and fields that expire have no encoding that all
/// read.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum Flavor {
    /// An unknown one. Fields that expire need Redis 7.4 or later, and other servers refuse the
    /// file.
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

/// What a file of some [`Flavor`] cannot hold.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Loss {
    /// The whole stream: a name or value of this length would crash some servers, in either form.
    AmbiguousString {
        /// The length.
        bytes: usize,
    },
    /// The whole stream: it has an entry without fields, which a topic can have and Redis cannot.
    EmptyEntry,
    /// The expiry times of the fields of a hash.
    FieldExpiry,
}

impl Loss {
    /// Whether nothing of the key is written.
    pub fn is_total(self) -> bool {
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
