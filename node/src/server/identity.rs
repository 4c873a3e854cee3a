//! Determines this node's identity: the identity stored on its disk, an initial member of a new
//! cluster, or a new member of an existing cluster.

use flin_groups::clock::Clock as _;
use flin_groups::membership::log_filter::LogFilter;
use flin_membership::found;
use flin_storage::ids::NodeId;
use tracing::{info, warn};

use super::blocking::run_blocking;
use super::data::LockedDataDir;
use super::early_ports::EarlyPorts;
use super::readiness::Stage;
use super::{NodeContext, ServerError, copy};
use crate::bootstrap::Phase;
use crate::peer::cluster::{PeerNetwork, applicant, random_nonce};

/// A node whose identity is on its disk.
pub(super) struct Identified {
    pub(super) data_dir: LockedDataDir,
    pub(super) id: NodeId,
    /// Whether the node has just taken the id of an initial member.
    pub(super) is_founder: bool,
    /// The ports that must answer until the node runs.
    pub(super) early_ports: EarlyPorts,
}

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
) -> Result<Identified, ServerError> {
    let NodeContext { settings, bootstrap, readiness, .. } = context;
    let cluster = bootstrap.genesis.cluster_id;
    match start_mode(data_dir.node(), data_dir.nonce.is_some(), bootstrap.phase, bootstrap.node_id)
    {
        StartMode::Existing(id) => {
            let early_ports = EarlyPorts::default();
            return Ok(Identified { data_dir, id, is_founder: false, early_ports });
        }
        StartMode::FormCluster(id) => {
            let early_ports = EarlyPorts::for_founder(context, &network.credentials)?;
            if !is_formed(network, context).await {
                readiness.set_stage(Stage::Opening);
                let form = move || data_dir.form_cluster(cluster, id).map(|()| data_dir);
                let data_dir = run_blocking(form).await?;
                return Ok(Identified { data_dir, id, is_founder: true, early_ports });
            }

            info!("the cluster is already formed, so this node will join it");
            early_ports.close().await;
        }
        StartMode::JoinCluster => {}
    }

    let applicant = applicant(settings, bootstrap, network)?;
    readiness.set_stage(Stage::Joining);
    let keep = move || data_dir.save_nonce(random_nonce()).map(|nonce| (data_dir, nonce));
    let (mut data_dir, nonce) = run_blocking(keep).await?;

    let early_ports = EarlyPorts::for_applicant(context, &network.credentials)?;
    let joined = match applicant.join(network, &*context.clock, &nonce).await {
        Ok(joined) => joined,
        Err(original) => return Err(copy::mark(data_dir.share(), original).await),
    };

    let id = joined.node;
    let data_dir = run_blocking(move || data_dir.join(cluster, &joined).map(|()| data_dir)).await?;
    Ok(Identified { data_dir, id, is_founder: false, early_ports })
}

/// Waits until the other nodes have shown whether the cluster is formed, and returns their answer.
async fn is_formed(network: &PeerNetwork, context: &NodeContext) -> bool {
    let name = &context.settings.node_name;
    let mut others = context.bootstrap.genesis.members.clone();
    others.retain(|member| member.name != *name);

    let mut filter = LogFilter::new(context.clock.monotonic_ms());
    let on_wait = |reason: String| {
        if filter.passes(&reason, context.clock.monotonic_ms()) {
            warn!(reason, "cannot found or join the cluster yet");
        }
        context.readiness.set_stage(Stage::Founding(reason));
    };
    found::is_formed(network, &*context.clock, name, &others, on_wait).await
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
