//! Determines which node this is: the one on its disk, a first member of a new cluster, or a new
//! member of one.

use flin_membership::join::is_formed;
use flin_storage::ids::NodeId;
use tracing::warn;

use super::blocking::run_blocking;
use super::data::LockedDataDir;
use super::readiness::Stage;
use super::{NodeContext, ServerError, copy};
use crate::bootstrap::Phase;
use crate::cluster::{PeerNetwork, applicant, random_nonce};

/// How a node starts.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum StartMode {
    /// Its disk has an identity.
    Existing(NodeId),
    /// It forms the cluster with the other first members, unless the cluster exists already.
    FormCluster(NodeId),
    /// It asks to become a member of the cluster.
    JoinCluster,
}

/// Decides by the disk and the bootstrap file. A node with a nonce on its disk has asked to join
/// before and does not form a cluster: it may be a member already.
fn start_mode(
    identity: Option<NodeId>,
    has_nonce: bool,
    phase: Phase,
    first_member: Option<NodeId>,
) -> StartMode {
    match (identity, phase, first_member) {
        (Some(node), _, _) => StartMode::Existing(node),
        (None, Phase::Forming, Some(node)) if !has_nonce => StartMode::FormCluster(node),
        _ => StartMode::JoinCluster,
    }
}

/// Determines the identity and writes it to disk. Joining the cluster is tried until it succeeds.
pub(super) async fn determine_identity(
    mut data_dir: LockedDataDir,
    network: &PeerNetwork,
    context: &NodeContext,
) -> Result<(LockedDataDir, NodeId), ServerError> {
    let NodeContext { settings, bootstrap, readiness, .. } = context;
    let cluster = bootstrap.genesis.cluster_id;
    match start_mode(data_dir.node(), data_dir.nonce.is_some(), bootstrap.phase, bootstrap.node_id)
    {
        StartMode::Existing(node) => return Ok((data_dir, node)),
        StartMode::FormCluster(node) => {
            if !is_formed(network).await {
                let form = move || data_dir.form_cluster(cluster, node).map(|()| (data_dir, node));
                return run_blocking(form).await;
            }
            warn!(
                "the bootstrap file is old: the cluster is formed already, so this node joins it"
            );
        }
        StartMode::JoinCluster => {}
    }

    let applicant = applicant(settings, bootstrap, network)?;
    readiness.set_stage(Stage::Joining);
    let keep = move || data_dir.save_nonce(random_nonce()).map(|nonce| (data_dir, nonce));
    let (mut data_dir, nonce) = run_blocking(keep).await?;

    let joined = match applicant.join(network, &*context.clock, &nonce).await {
        Ok(joined) => joined,
        Err(original) => return Err(copy::mark(data_dir.share(), original).await),
    };
    run_blocking(move || data_dir.join(cluster, &joined).map(|()| (data_dir, joined.node))).await
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_first_member_with_an_empty_disk_forms_the_cluster() {
        use Phase::{Formed, Forming};
        use StartMode::{Existing, FormCluster, JoinCluster};
        let own = Some(NodeId(2));
        let other = Some(NodeId(7));
        for (identity, has_nonce, phase, first_member, expected) in [
            (None, false, Forming, own, FormCluster(NodeId(2))),
            (None, false, Formed, own, JoinCluster),
            (None, false, Forming, None, JoinCluster),
            (None, false, Formed, None, JoinCluster),
            // It has asked to join before: forming the cluster now would make it two nodes.
            (None, true, Forming, own, JoinCluster),
            (own, false, Forming, own, Existing(NodeId(2))),
            (own, false, Formed, own, Existing(NodeId(2))),
            // A first member that lost its disk came back under another id.
            (other, false, Formed, own, Existing(NodeId(7))),
            (other, false, Formed, None, Existing(NodeId(7))),
        ] {
            let found = start_mode(identity, has_nonce, phase, first_member);
            assert_eq!(found, expected, "{identity:?} {has_nonce} {phase:?} {first_member:?}");
        }
    }
}
