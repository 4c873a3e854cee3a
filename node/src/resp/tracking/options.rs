//! What a client has asked for with CLIENT TRACKING.

use std::collections::BTreeSet;

use bytes::Bytes;

use crate::auth::Login;

/// Which keys a client is told of.
#[derive(Clone, Copy, Default, PartialEq, Eq)]
pub(crate) enum TrackingMode {
    /// Those that it has read, once after each read.
    #[default]
    Reads,
    /// Those that it has read after CLIENT CACHING YES.
    OptIn,
    /// Those that it has read, except after CLIENT CACHING NO.
    OptOut,
    /// All that begin with one of its prefixes.
    Broadcast,
}

/// The options of CLIENT TRACKING ON.
#[derive(Default)]
pub(crate) struct TrackingOptions {
    pub(crate) mode: TrackingMode,
    /// None begins with another. There are some if and only if the mode is `Broadcast`.
    pub(crate) prefixes: BTreeSet<Bytes>,
    /// The id of the connection that gets the invalidations instead.
    pub(crate) redirect: Option<u64>,
    /// NOLOOP
    pub(crate) ignores_own_writes: bool,
}

impl TrackingOptions {
    /// Whether the user may read all keys of the prefixes.
    pub(crate) fn are_allowed(&self, login: &Login) -> bool {
        self.prefixes.iter().all(|prefix| login.user().reads_all_under(prefix))
    }
}
