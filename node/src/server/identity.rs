//! Determines this node's identity: the identity stored on its disk, an initial member of a new
//! cluster, or a new member of an existing cluster.

use flin_membership::join::is_formed;
use flin_storage::ids::NodeId;
use tracing::warn;

use super::blocking::run_blocking;
use super::data::LockedDataDir;
use super::readiness::Stage;
use super::{NodeContext, ServerError, copy};
use crate::bootstrap::Phase;
use crate::peer::cluster::{PeerNetwork, applicant, random_nonce};

/// How a node starts.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum StartMode {
    /// The node's disk already has an identity.
    Existing(NodeId),
    /// The node forms the cluster with the other initial members, unless the cluster already
    /// exists.
    FormCluster(NodeId),
    /// The node asks to join the cluster.
    JoinCluster,
}

/// Chooses the start mode based on the disk and the bootstrap file. A node with a nonce on its disk
/// has asked to join before, so it may already be a member and must not form a cluster.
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

/// Determines the identity and writes it to disk. Joining the cluster is retried until it succeeds.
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
                "the bootstrap file is outdated: the cluster is already formed, so this node will \
                 join it"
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
            // The node has asked to join before, so forming the cluster would give it two
            // identities.
            (None, true, Forming, own, JoinCluster),
            (own, false, Forming, own, Existing(NodeId(2))),
            (own, false, Formed, own, Existing(NodeId(2))),
            // An initial member that lost its disk rejoined with another id.
            (other, false, Formed, own, Existing(NodeId(7))),
            (other, false, Formed, None, Existing(NodeId(7))),
        ] {
            let found = start_mode(identity, has_nonce, phase, first_member);
            assert_eq!(found, expected, "{identity:?} {has_nonce} {phase:?} {first_member:?}");
        }
    }
}
