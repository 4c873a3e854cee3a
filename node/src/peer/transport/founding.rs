//! Keeps apart two clusters that were founded from the same bootstrap file.
//!
//! If all initial members lose their disks while the later members are down, nothing tells them
//! that the cluster exists, and they found it again. The two clusters have the same id and secrets,
//! and even use the same node ids. Every call therefore names the random nonce that the caller's
//! cluster was [founded with](flin_meta::ClusterState::founding_nonce).

use std::sync::{Arc, Once, OnceLock};

use tonic::Status;
use tonic::metadata::{MetadataMap, MetadataValue};
use tracing::error;

const NONCE: &str = "flin-founding-nonce";
/// The value that a node sends while it has no cluster state.
const UNKNOWN: &str = "unknown";

const CONFLICT: &str = "two clusters were founded separately with this cluster id, and each keeps \
                        its own data: export any keys that you need from the newer cluster, and \
                        then empty the data directories of its nodes";

/// The nonce that this node's cluster was founded with. Clones share the value.
#[derive(Clone, Default)]
pub(crate) struct FoundingNonce(Arc<OnceLock<u64>>);

impl FoundingNonce {
    /// Records the nonce in a cluster state. Only the first call has an effect.
    pub(crate) fn observe(&self, nonce: u64) {
        self.0.get_or_init(|| nonce);
    }

    pub(super) fn add_to(&self, metadata: &mut MetadataMap) {
        let value = match self.0.get() {
            Some(nonce) => MetadataValue::from(*nonce),
            None => MetadataValue::from_static(UNKNOWN),
        };
        metadata.insert(NONCE, value);
    }

    /// Rejects a caller whose cluster is known to have another nonce.
    pub(super) fn check(&self, metadata: &MetadataMap, is_member: bool) -> Result<(), Status> {
        static LOGGED: Once = Once::new();

        let Some(own) = self.0.get() else { return Ok(()) };
        let other = match metadata.get(NONCE) {
            Some(value) if value == UNKNOWN => return Ok(()),
            Some(value) => value.to_str().ok().and_then(|text| text.parse().ok()),
            // A member that runs 0.5.0 belongs to a cluster that was founded without a nonce.
            None if is_member => Some(0),
            None => return Ok(()),
        };
        if other == Some(*own) {
            return Ok(());
        }

        LOGGED.call_once(|| error!("{CONFLICT}"));
        Err(Status::failed_precondition(CONFLICT))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn founded_with(nonce: Option<u64>) -> FoundingNonce {
        FoundingNonce(Arc::new(nonce.map(OnceLock::from).unwrap_or_default()))
    }

    #[test]
    fn call_is_rejected_only_if_both_nonces_are_known_and_differ() {
        for (own, other, is_accepted) in [
            (Some(7), Some(7), true),
            (Some(7), Some(8), false),
            (Some(7), Some(0), false),
            (Some(0), Some(7), false),
            (Some(7), None, true),
            (None, Some(7), true),
        ] {
            let mut metadata = MetadataMap::new();
            founded_with(other).add_to(&mut metadata);
            let checked = founded_with(own).check(&metadata, true);
            assert_eq!(checked.is_ok(), is_accepted, "{own:?} {other:?}");
        }
    }

    #[test]
    fn member_of_the_last_release_belongs_only_to_a_cluster_without_a_nonce() {
        let metadata = MetadataMap::new();
        assert!(founded_with(Some(0)).check(&metadata, true).is_ok());
        assert!(founded_with(Some(7)).check(&metadata, true).is_err());
        assert!(founded_with(Some(7)).check(&metadata, false).is_ok());
    }
}
