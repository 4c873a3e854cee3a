//! Decides how this node shows its peers that it knows the peer secret, and checks their calls.
//!
//! | connection | authentication |
//! |---|---|
//! | TLS | the certificates identify both ends, and each call carries the secret |
//! | no TLS | both ends [prove](SharedSecret) that they know the secret, and no call carries it |
//! | no TLS, to a node of 0.5.0 | each call carries the secret in plaintext |
//!
//! Any program can pretend to be a node of 0.5.0. This node therefore never takes a listener's word
//! for it, and needs its own evidence that the cluster is below level 6 ([`OldPeers`]).

use std::sync::{Arc, Mutex};

use flin_storage::feature_level::FeatureLevel;
use flin_storage::mutex::lock;
use flin_tls::SharedSecret;
use tonic::metadata::{Ascii, MetadataMap, MetadataValue};
use tonic::service::Interceptor;
use tonic::{Request, Status};

use crate::api::listener::Origin;
use crate::settings::Secret;

const SECRET: &str = "flin-peer-secret";
/// The SHA-256 digest of each previous secret that is still valid, for peers that have not loaded
/// the new secret yet.
const PREVIOUS_SECRET: &str = "flin-previous-peer-secret";

/// The peer secret. Clones share what they know about the cluster's level.
#[derive(Clone)]
pub(crate) struct PeerSecret {
    secret: Secret,
    old_peers: Arc<Mutex<OldPeers>>,
}

/// Whether the cluster may have nodes of 0.5.0. The value only ever increases.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
enum OldPeers {
    /// This node has no evidence, for example because its disk is empty.
    Unknown,
    /// The data directory or the cluster state is below level 6, or a caller has sent the secret in
    /// plaintext.
    Possible,
    /// The cluster has reached level 6.
    Impossible,
}

/// Adds the secret to the calls on a connection that needs it.
#[derive(Clone)]
pub(crate) enum SecretHeader {
    /// The handshake has proven the secret, or there is none.
    Omitted,
    InTls(PeerSecret),
    InPlaintext(PeerSecret),
}

impl PeerSecret {
    pub(super) fn new(secret: Secret) -> PeerSecret {
        PeerSecret { secret, old_peers: Arc::new(Mutex::new(OldPeers::Unknown)) }
    }

    /// Returns the secret in the form that the handshake needs.
    pub(super) fn shared(&self) -> SharedSecret {
        let secret = self.secret.clone();
        SharedSecret::new(move || secret.digests())
    }

    /// Records a feature level that the cluster has reached.
    pub(super) fn observe_level(&self, level: FeatureLevel) {
        let is_old = level < FeatureLevel::SIXTH;
        self.observe(if is_old { OldPeers::Possible } else { OldPeers::Impossible });
    }

    /// Returns whether a node that cannot prove the secret may be sent the secret in plaintext.
    pub(super) fn allows_old_peers(&self) -> bool {
        *lock(&self.old_peers) == OldPeers::Possible
    }

    /// Checks that the caller has proven the secret, or that the call carries it.
    pub(super) fn check(&self, origin: &Origin, metadata: &MetadataMap) -> Result<(), Status> {
        if origin.has_proven_secret {
            return Ok(());
        }

        if !self.is_in(metadata) {
            return Err(Status::unauthenticated(
                "wrong peer secret: nodes of one cluster share the file given by \
                 --peer-secret-file",
            ));
        }
        if origin.is_plain {
            self.observe(OldPeers::Possible);
        }
        Ok(())
    }

    fn observe(&self, evidence: OldPeers) {
        let mut known = lock(&self.old_peers);
        *known = evidence.max(*known);
    }

    fn is_in(&self, metadata: &MetadataMap) -> bool {
        let mut previous = metadata.get_all(PREVIOUS_SECRET).iter().flat_map(hex::decode);
        metadata.get(SECRET).is_some_and(|value| self.secret.matches(value.as_bytes()))
            || previous.any(|digest| self.secret.matches_digest(&digest))
    }

    fn add_to(&self, metadata: &mut MetadataMap) {
        metadata.insert(SECRET, ascii(&self.secret.expose()));
        for digest in self.secret.digests().into_iter().skip(1) {
            metadata.append(PREVIOUS_SECRET, ascii(&hex::encode(digest)));
        }
    }
}

impl Interceptor for SecretHeader {
    fn call(&mut self, mut request: Request<()>) -> Result<Request<()>, Status> {
        match self {
            SecretHeader::Omitted => {}
            // A channel reconnects automatically, so it may outlive the node of 0.5.0.
            SecretHeader::InPlaintext(secret) if !secret.allows_old_peers() => {
                return Err(Status::unavailable("the connection predates the feature level"));
            }
            SecretHeader::InTls(secret) | SecretHeader::InPlaintext(secret) => {
                secret.add_to(request.metadata_mut());
            }
        }
        Ok(request)
    }
}

fn ascii(text: &str) -> MetadataValue<Ascii> {
    MetadataValue::try_from(text).expect("digests and validated secrets are ASCII")
}

#[cfg(test)]
mod tests {
    use super::*;

    fn secret(text: &str) -> PeerSecret {
        PeerSecret::new(Secret::new(text.to_owned()))
    }

    #[test]
    fn call_needs_the_right_secret() {
        let request = SecretHeader::InTls(secret("right")).call(Request::new(())).unwrap();
        assert!(secret("right").is_in(request.metadata()));
        assert!(!secret("other").is_in(request.metadata()));
        assert!(!secret("right").is_in(&MetadataMap::new()));
    }

    #[test]
    fn secret_is_sent_in_plaintext_only_while_the_cluster_is_known_to_be_below_level_6() {
        let secret = secret("right");
        let is_sent = || SecretHeader::InPlaintext(secret.clone()).call(Request::new(())).is_ok();
        assert!(!is_sent());

        secret.observe_level(FeatureLevel::FIFTH);
        assert!(is_sent());

        secret.observe_level(FeatureLevel::SIXTH);
        assert!(!is_sent());
        secret.observe_level(FeatureLevel::FIFTH);
        assert!(!is_sent(), "an outdated state does not lower the level");
    }
}
