//! Why a node stops.

use flin_groups::Fatal;
use flin_groups::membership::feature_level::UnsupportedUpgrade;
use flin_membership::fault::Fault;
use flin_settings::KeyFamilies;
use flin_storage::engine::EngineError;

use super::data::DataError;
use crate::bootstrap::BootstrapError;
use crate::cluster::JoinError;

/// Why a node stopped without being told to.
#[derive(Debug, thiserror::Error)]
pub enum ServerError {
    /// The bootstrap file cannot be used.
    #[error(transparent)]
    Bootstrap(#[from] BootstrapError),
    /// The data cannot be used.
    #[error(transparent)]
    Data(#[from] DataError),
    /// The node is not a member of the cluster and cannot ask to join it.
    #[error(transparent)]
    Join(#[from] JoinError),
    /// The node was started in a rolling upgrade from a version that is too old.
    #[error(transparent)]
    Upgrade(#[from] UnsupportedUpgrade),
    /// The setting `key_families` contradicts the cluster.
    #[error(
        "key_families is {wanted}, but the key families of this cluster are {actual} and cannot be \
         changed: remove the setting (spec.keyFamilies), or restore a backup into a new cluster"
    )]
    OtherKeyFamilies { wanted: KeyFamilies, actual: KeyFamilies },
    /// The cluster removed the node; its data directory is marked to be emptied.
    #[error("removed from the cluster; starts anew as a new node")]
    Removed,
    /// Another node took this one's name while the cluster still counted on its data.
    #[error(
        "another node took the name of this one; its data are kept until the cluster has replaced \
         every replica elsewhere, then it is removed and joins as a new node"
    )]
    Replaced,
    /// The node has to force the recovery of groups that lost their quorum, which it does at its
    /// next start.
    #[error("restarting to recover")]
    Recovering,
    /// The node has confirmed damage, and stops to ask whether it may give up its data.
    #[error("stopping to repair the data")]
    RepairDue,
    /// The node starts over in a new process: to open its data again, or to empty its directory.
    #[error("restarting")]
    Restarting,
    /// The data are too damaged to be opened, and the other nodes cannot replace them. `lacking`
    /// says what those lack.
    #[error("the data are damaged, and stay as they are because {lacking}")]
    Damaged { lacking: String, source: Box<ServerError> },
    /// A port cannot be served.
    #[error("listen on {address} ({port}_address)")]
    Listen { port: &'static str, address: std::net::SocketAddr, source: std::io::Error },
    /// The replicas failed.
    #[error(transparent)]
    Fatal(#[from] Fatal),
    /// The engine failed.
    #[error("the engine failed")]
    Engine(#[from] EngineError),
    /// A server failed.
    #[error("the {0} server ended")]
    Port(&'static str),
    /// The system refused a thread or a signal handler.
    #[error("start")]
    Start(#[source] std::io::Error),
}

impl ServerError {
    /// What it says about the files of the node.
    pub(super) fn fault(&self) -> Option<Fault> {
        match self {
            ServerError::Data(
                DataError::LogGone { .. } | DataError::LogLost { .. } | DataError::IdentityLost(_),
            ) => Some(Fault::Corruption),
            ServerError::Fatal(fatal) => Fault::of(fatal),
            ServerError::Data(_) | ServerError::Engine(_) => Fault::of(self),
            _ => None,
        }
    }
}
