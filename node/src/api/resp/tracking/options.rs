//! The options that a client sets with CLIENT TRACKING.

use std::collections::BTreeSet;

use bytes::Bytes;

use crate::api::auth::Login;

/// The keys for which a client receives invalidations.
#[derive(Clone, Copy, Default, PartialEq, Eq)]
pub(crate) enum TrackingMode {
    /// Keys that the client has read. Each read results in one invalidation.
    #[default]
    Reads,
    /// Keys that the client has read after CLIENT CACHING YES.
    OptIn,
    /// Keys that the client has read, except after CLIENT CACHING NO.
    OptOut,
    /// All keys that start with one of the client's prefixes.
    Broadcast,
}

/// The options of CLIENT TRACKING ON.
#[derive(Default)]
pub(crate) struct TrackingOptions {
    pub(crate) mode: TrackingMode,
    /// The tracked prefixes, which never overlap. The set is non-empty if and only if the mode is
    /// `Broadcast`.
    pub(crate) prefixes: BTreeSet<Bytes>,
    /// The id of the connection that invalidations are redirected to.
    pub(crate) redirect: Option<u64>,
    /// Whether NOLOOP is set.
    pub(crate) ignores_own_writes: bool,
}

impl TrackingOptions {
    /// Returns whether the user may read all keys under the prefixes.
    pub(crate) fn are_allowed(&self, login: &Login) -> bool {
        self.prefixes.iter().all(|prefix| login.user().reads_all_under(prefix))
    }
}
