//! Tracks which values of a secret are valid while a new value replaces the old one.

use serde::{Deserialize, Serialize};
use sha2::{Digest as _, Sha256};

/// The maximum number of replaced values that can be valid at the same time.
const PREVIOUS_MAX: usize = 4;

/// The SHA-256 digest of a value.
pub(super) type Digest = [u8; 32];

pub(super) fn digest(value: &[u8]) -> Digest {
    Sha256::digest(value).into()
}

/// The digests of a secret's valid values. This is persisted in the data directory.
#[derive(Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Rotation {
    current: Option<Digest>,
    /// The replaced values, newest first.
    previous: Vec<Previous>,
}

#[derive(Clone, PartialEq, Eq, Serialize, Deserialize)]
struct Previous {
    digest: Digest,
    /// When this node first saw the value's successor, in Unix milliseconds.
    replaced_ms: u64,
}

impl Rotation {
    /// Makes `value` the current value, and returns whether it is new.
    pub(super) fn set(&mut self, value: &str, now_ms: u64) -> bool {
        let new = digest(value.as_bytes());
        let old = self.current.replace(new);
        if let Some(digest) = old.filter(|old| *old != new) {
            self.previous.retain(|previous| previous.digest != new);
            self.previous.insert(0, Previous { digest, replaced_ms: now_ms });
            self.previous.truncate(PREVIOUS_MAX);
        }
        old != Some(new)
    }

    /// Removes the values that were replaced at least `grace_ms` ago.
    pub(super) fn expire(&mut self, now_ms: u64, grace_ms: u64) {
        self.previous.retain(|previous| now_ms.abs_diff(previous.replaced_ms) < grace_ms);
    }

    /// Returns the current digest, followed by the previous digests that are still valid.
    pub(super) fn digests(&self) -> impl Iterator<Item = Digest> {
        self.current.into_iter().chain(self.previous.iter().map(|previous| previous.digest))
    }
}
