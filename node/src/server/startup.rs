//! The steps before a node opens its data: taking the lock, checking whether the node is a copy,
//! and determining its identity.

use std::sync::Arc;

use flin_engine::data_dir::{CLUSTER_STATE_FILE, DataDir};
use flin_membership::copy::{OriginalCluster, is_earlier_pod, may_be_isolated_copy};
use flin_membership::fault::Fault;
use flin_storage::ids::{FeatureLevel, NodeId};
use tracing::warn;

use super::blocking::run_blocking;
use super::damage_handler::{DamageHandler, RETRY_PAUSE};
use super::data::{LockedDataDir, check_identity};
use super::early_ports::EarlyPorts;
use super::identity::{Identified, determine_identity};
use super::{NodeContext, ServerError, copy};
use crate::bootstrap::Bootstrap;
use crate::error_chain::error_chain;
use crate::peer::cluster::{PeerNetwork, load_cached};
use crate::settings::Settings;

/// A node that is ready to open its data.
pub(super) struct PreparedNode {
    pub(super) id: NodeId,
    pub(super) directory: Arc<DataDir>,
    pub(super) network: Arc<PeerNetwork>,
    pub(super) damage: DamageHandler,
    /// Whether the node is a copy that has just been made independent.
    pub(super) is_copy: bool,
    /// Whether the node is such a copy, or cannot tell whether it has been moved or copied.
    pub(super) may_be_copy: bool,
    /// See [`Identified::is_founder`].
    pub(super) is_founder: bool,
    pub(super) early_ports: EarlyPorts,
}

/// Locks the data directory, retrying after transient I/O errors.
pub(super) async fn lock(
    settings: &Settings,
    bootstrap: &Bootstrap,
) -> Result<LockedDataDir, ServerError> {
    let mut is_logged = false;
    loop {
        let settings = settings.clone();
        let bootstrap = bootstrap.clone();
        match run_blocking(move || LockedDataDir::lock(&settings, &bootstrap)).await {
            Err(error) if error.fault() == Some(Fault::Transient) => {
                if !std::mem::replace(&mut is_logged, true) {
                    warn!(cause = error_chain(&error), "cannot open the data; trying again");
                }
                tokio::time::sleep(RETRY_PAUSE).await;
            }
            locked => return locked,
        }
    }
}

/// Determines this node's identity. A copy of another node does not get past this step.
pub(super) async fn prepare(
    context: &NodeContext,
    mut data_dir: LockedDataDir,
) -> Result<PreparedNode, ServerError> {
    let NodeContext { settings, bootstrap, .. } = context;
    let book = copy::address_book(&data_dir.directory, settings, bootstrap)?;

    let cached_level = data_dir.cached_state.as_ref().map(|state| state.feature_level);
    let founding_nonce = data_dir.cached_state.as_ref().map(|state| state.founding_nonce);

    // If the cached state is lost, an initial member can still be found in the bootstrap file.
    let state = data_dir.cached_state.take().or_else(|| bootstrap.genesis.begin().ok());
    let known = data_dir.node().zip(state.as_ref());
    let member = known.and_then(|(node, state)| state.members.get(&node));
    let recorded = member.map(|member| member.peer_address.as_str());

    if let Some(reason) = copy::fence(&book, recorded, context) {
        return Err(copy::await_release(reason, data_dir.share(), &book, context).await);
    }

    let is_copy = recorded.is_some_and(|address| book.is_foreign(address));
    let network = Arc::new(PeerNetwork::new(settings, bootstrap, book));
    if let Some(nonce) = founding_nonce {
        network.credentials.founding_nonce.observe(nonce);
    }

    let mut may_be_copy = is_copy;
    if let (Some(recorded), Some(own)) = (recorded, &network.credentials.address) {
        may_be_copy |= may_be_isolated_copy(recorded, own);
    }

    // The format is only an upper bound, because it rises before the cluster's level does.
    let format = data_dir.directory.identity().map(|identity| identity.format);
    let level = if data_dir.has_lost_identity { cached_level } else { format };
    if let Some(level) = level.filter(|level| *level < FeatureLevel::SIXTH) {
        network.credentials.dialer.observe_level(level);
    }

    let addresses = recorded.zip(settings.advertised_peer_address.as_deref());
    while let Some((node, state)) = known
        && let Some(original) = OriginalCluster::search(&*network, state, node).await
    {
        if !addresses.is_some_and(|(recorded, own)| is_earlier_pod(recorded, own)) {
            return Err(copy::mark(data_dir.share(), original).await);
        }

        warn!("an earlier pod with this name is still running; waiting for it to stop");
        tokio::time::sleep(RETRY_PAUSE).await;
    }

    if data_dir.has_lost_identity {
        let directory = data_dir.share();
        let check = async || {
            let directory = directory.clone();
            run_blocking(move || check_identity(&directory)).await
        };
        DamageHandler::new(directory.clone(), network, context).open(check).await?;
        return Err(ServerError::Restarting);
    }

    let Identified { data_dir, id, is_founder, early_ports } =
        determine_identity(data_dir, &network, context).await?;
    let directory = data_dir.share();
    check_key_families(settings, &directory)?;

    let damage = DamageHandler::new(directory.clone(), network.clone(), context);
    Ok(PreparedNode {
        id,
        directory,
        network,
        damage,
        is_copy,
        may_be_copy,
        is_founder,
        early_ports,
    })
}

/// Checks that the `key_families` setting matches the cluster. The setting only takes effect when a
/// cluster forms, so a later change would otherwise be silently ignored.
fn check_key_families(settings: &Settings, directory: &DataDir) -> Result<(), ServerError> {
    let Some(wanted) = settings.key_families.clone() else { return Ok(()) };
    match load_cached(&directory.path().join(CLUSTER_STATE_FILE)) {
        Some(state) if state.formed && state.key_families != wanted => {
            Err(ServerError::OtherKeyFamilies { wanted, actual: state.key_families })
        }
        _ => Ok(()),
    }
}
