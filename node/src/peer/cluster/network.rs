//! Calls nodes by address, on behalf of the protocols in [`flin_membership`].
//!
//! The bootstrap file is not updated as nodes come and go, so all of the initial members may
//! eventually be gone. The seeds therefore also include the members in the cached cluster state and
//! the addresses that the join address resolves to. Those may include this node. That is harmless,
//! because a node without an identity neither admits anyone nor answers as a member.

use std::collections::BTreeSet;
use std::io;
use std::net::SocketAddr;
use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;

use flin_engine::data_dir::CLUSTER_STATE_FILE;
use flin_membership::copy::AddressBook;
use flin_membership::network::{Network, Seeds};
use flin_meta::MemberState;
use flin_proto::peer::peer_client::PeerClient;
use flin_proto::peer::{DiagnoseRequest, JoinRequest, JoinResponse};
use flin_storage::ids::NodeId;
use tokio::time::timeout;
use tonic::Code;

use super::load_cached;
use crate::bootstrap::Bootstrap;
use crate::peer::transport::connecting::{PeerAddress, resolve};
use crate::peer::transport::dialer::PeerChannel;
use crate::peer::transport::handshake::Credentials;
use crate::settings::Settings;

/// How long a node waits for a response from its original when it checks whether it is a copy.
/// Every startup takes this long if the node's host name still resolves to an address where no host
/// exists any more.
const ORIGINAL_TIMEOUT: Duration = Duration::from_secs(1);

/// The production implementation of `Network`.
pub(crate) struct PeerNetwork {
    pub(crate) address_book: Arc<AddressBook>,
    pub(crate) credentials: Credentials,
    name: String,
    /// The peer addresses of the other initial members.
    first_members: Vec<String>,
    /// A host and port, where the host name resolves to nodes of the cluster.
    join_address: Option<String>,
    cluster_cache: PathBuf,
}

impl PeerNetwork {
    pub(crate) fn new(settings: &Settings, bootstrap: &Bootstrap, book: AddressBook) -> Self {
        let listed = bootstrap.own_genesis_member().map(|member| &member.peer_address);
        let own = settings.advertised_peer_address.as_ref().or(listed);
        let is_other = |address: &String| Some(address) != own;

        // On a cloned host, the join address may still point to the original cluster.
        let join_address = settings.join_address.clone().filter(|_| !book.has_seen_original());
        Self {
            credentials: Credentials::unjoined(
                bootstrap.genesis.cluster_id,
                own.cloned(),
                settings,
            ),
            name: settings.node_name.clone(),
            first_members: bootstrap.other_addresses().into_iter().filter(is_other).collect(),
            join_address: join_address.filter(is_other),
            cluster_cache: settings.data_dir.join(CLUSTER_STATE_FILE),
            address_book: Arc::new(book),
        }
    }

    /// Returns the join address. Returns `None` if it is not set, is this node's own address, or
    /// may point to the cluster that this node was copied from.
    pub(crate) fn join_address(&self) -> Option<&str> {
        self.join_address.as_deref()
    }

    /// Returns whether a node with an empty disk has any seed to contact.
    pub(super) fn has_seeds(&self) -> bool {
        !self.first_members.is_empty() || self.join_address.is_some()
    }

    /// Returns the addresses of the other members in the cached cluster state.
    async fn cached_members(&self) -> Vec<String> {
        let path = self.cluster_cache.clone();
        let state = tokio::task::spawn_blocking(move || load_cached(&path)).await.ok().flatten();

        let members = state.into_iter().flat_map(|state| state.members.into_values());
        let others = members
            .filter(|member| member.name != self.name && member.state != MemberState::Replaced);
        others.map(|member| member.peer_address).collect()
    }

    async fn connect(&self, address: &str) -> Result<PeerClient<PeerChannel>, String> {
        if self.address_book.is_foreign(address) {
            return Err("it belongs to another copy of the cluster".into());
        }

        let address = PeerAddress::new(address.to_owned(), self.credentials.dialer.clone());
        let connection = address.connect().await;
        Ok(connection.map_err(|error| format!("cannot connect: {error}"))?.client())
    }
}

impl Network for PeerNetwork {
    async fn seeds(&self) -> Seeds {
        let mut seeds = Seeds { addresses: self.first_members.clone(), lookup_error: None };
        let mut others = self.cached_members().await;
        if let Some(name) = &self.join_address {
            match resolve_all(name).await {
                Ok(addresses) => others.extend(addresses),
                Err(error) => seeds.lookup_error = Some(format!("{name}: {error}")),
            }
        }

        for address in others {
            if !seeds.addresses.contains(&address) {
                seeds.addresses.push(address);
            }
        }
        seeds
    }

    async fn ask(
        &self,
        address: &str,
        request: JoinRequest,
        limit: Duration,
    ) -> Result<JoinResponse, String> {
        let call = async {
            let request = self.credentials.request_to_address(request);
            match self.connect(address).await?.join(request).await {
                Ok(answer) => Ok(answer.into_inner()),
                // The node is an initial member without any data.
                Err(status) if status.code() == Code::NotFound => Ok(JoinResponse::default()),
                Err(status) => Err(status.message().to_owned()),
            }
        };
        timeout(limit, call).await.unwrap_or_else(|_| Err("it does not answer".into()))
    }

    /// Checks the identity with a call addressed to `node`. In every version, only `node` itself
    /// accepts such a call.
    async fn has_node_at(&self, address: &str, node: NodeId) -> bool {
        let call = async {
            let request = self.credentials.request_between(node, node, DiagnoseRequest::default());
            self.connect(address).await.ok()?.diagnose(request).await.ok()
        };
        matches!(timeout(ORIGINAL_TIMEOUT, call).await, Ok(Some(_)))
    }
}

/// Resolves a host name to all of its addresses, formatted as host and port. The result is never
/// empty.
///
/// # Errors
/// See [`resolve`].
pub(super) async fn resolve_all(name: &str) -> io::Result<Vec<String>> {
    Ok(sorted_unique(resolve(name).await?))
}

/// Sorts addresses and removes duplicates, because DNS shuffles its answers.
fn sorted_unique(addresses: impl IntoIterator<Item = SocketAddr>) -> Vec<String> {
    let addresses: BTreeSet<SocketAddr> = addresses.into_iter().collect();
    addresses.iter().map(SocketAddr::to_string).collect()
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::peer::cluster::join::tests::{bootstrap, settings};
    use crate::peer::cluster::store_cached;

    /// Returns the seeds of `n2`, which is one of two initial members.
    async fn seeds(flags: &[(&str, &str)]) -> Seeds {
        let book = AddressBook::default();
        PeerNetwork::new(&settings(flags), &bootstrap(Some(2), 2), book).seeds().await
    }

    #[tokio::test]
    async fn initial_members_come_first_and_addresses_are_unique() {
        let found = seeds(&[("join_address", "127.0.0.1:7002")]).await;
        assert_eq!(found.addresses, ["n1:6383", "127.0.0.1:7002"]);
        assert_eq!(seeds(&[("join_address", "n2:6383")]).await.addresses, ["n1:6383"]);
    }

    #[tokio::test]
    async fn members_that_joined_later_are_seeds_too() {
        let directory = tempfile::tempdir().unwrap();
        let state = bootstrap(None, 4).genesis.begin().unwrap();
        store_cached(&directory.path().join(CLUSTER_STATE_FILE), &state).unwrap();

        let found = seeds(&[("data_dir", directory.path().to_str().unwrap())]).await;
        assert_eq!(found.addresses, ["n1:6383", "n3:6383", "n4:6383"]);
    }

    #[tokio::test]
    async fn join_address_that_cannot_be_resolved_is_reported_with_the_first_members() {
        // `.invalid` never resolves.
        let found = seeds(&[("join_address", "nodes.invalid:6383")]).await;
        assert_eq!(found.addresses, ["n1:6383"]);
        let lookup_error = found.lookup_error.expect("the name does not resolve");
        assert!(lookup_error.starts_with("nodes.invalid:6383: "), "{lookup_error}");
    }

    #[test]
    fn addresses_of_a_name_are_sorted_and_unique() {
        let shuffled = ["10.0.0.9:6383", "[fd00::7]:6383", "10.0.0.7:6383", "10.0.0.9:6383"];
        let addresses = sorted_unique(shuffled.iter().map(|address| address.parse().unwrap()));
        assert_eq!(addresses, ["10.0.0.7:6383", "10.0.0.9:6383", "[fd00::7]:6383"]);
    }
}
