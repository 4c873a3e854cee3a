//! The errors that stop a node.

use flin_groups::Fatal;
use flin_groups::membership::feature_level::UnsupportedUpgrade;
use flin_membership::fault::Fault;
use flin_settings::KeyFamilies;
use flin_storage::engine::EngineError;

use super::data::DataError;
use crate::bootstrap::BootstrapError;
use crate::peer::cluster::JoinError;

/// The reason why a node stopped without being asked to.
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
    /// A standalone node cannot form its cluster, for this reason.
    #[error("cannot form the cluster: {0}")]
    Forming(String),
    /// The node was started in a rolling upgrade from a version that is too old.
    #[error(transparent)]
    Upgrade(#[from] UnsupportedUpgrade),
    /// The `key_families` setting does not match the cluster's key families.
    #[error(
        "key_families is {wanted}, but the key families of this cluster are {actual} and cannot be \
         changed: remove the setting (spec.keyFamilies), or restore a backup into a new cluster"
    )]
    OtherKeyFamilies { wanted: KeyFamilies, actual: KeyFamilies },
    /// The cluster removed the node, and its data directory is marked to be emptied.
    #[error("removed from the cluster; restarting as a new node")]
    Removed,
    /// Another node took over this node's name while the cluster still relied on this node's data.
    #[error(
        "another node took this node's name; this node keeps its data until the cluster has \
         replaced all its replicas, and is then removed and joins as a new node"
    )]
    Replaced,
    /// The node has to force the recovery of Raft groups that lost their quorum, which it does on
    /// its next start.
    #[error("restarting to recover")]
    Recovering,
    /// The node has confirmed corruption, and stops to ask whether it may discard its data.
    #[error("stopping to repair the data")]
    RepairDue,
    /// The node restarts in a new process, either to reopen its data or to empty its directory.
    #[error("restarting")]
    Restarting,
    /// The data is too corrupted to open, and the other nodes cannot replace it. `lacking`
    /// describes what the other nodes are missing.
    #[error("the data is damaged, and is left unchanged because {lacking}")]
    Damaged { lacking: String, source: Box<ServerError> },
    /// The node cannot listen on a port.
    #[error("listen on {address} ({port}_address)")]
    Listen { port: &'static str, address: std::net::SocketAddr, source: std::io::Error },
    /// The replicas failed.
    #[error(transparent)]
    Fatal(#[from] Fatal),
    /// The engine failed.
    #[error("the engine failed")]
    Engine(#[from] EngineError),
    /// A server failed.
    #[error("the {0} server stopped")]
    Port(&'static str),
    /// The operating system failed to create a thread or install a signal handler.
    #[error("start")]
    Start(#[source] std::io::Error),
}

impl ServerError {
    /// Returns the kind of file fault that this error indicates, if any.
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
