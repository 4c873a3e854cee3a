//! Keeps a copy of a node, such as a cloned host or a restored pod, out of the original cluster.
//!
//! A copy has the same cluster id and secrets as its original, and possibly the same data, so no
//! handshake can tell the two apart. A node detects that it is a copy in two ways:
//!
//! - **The original responds.** Before a node opens its own port, it connects to the address that
//!   is recorded for its member. If a process with the same identity responds, the node is a copy.
//!   It then stores the original cluster's addresses durably, because the original may be down the
//!   next time that the copy starts.
//! - **The namespace differs.** A pod's address contains its Kubernetes namespace, and a cluster
//!   never spans two namespaces. This check needs no network, so it works even while the original
//!   is down.
//!
//! In both cases, the original cluster's addresses are *foreign*, and the node never connects to
//! them. The node stays out of Raft until an administrator provides a bootstrap file without
//! foreign addresses. The copies then find each other at the addresses in that file, and form an
//! independent cluster.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use flin_meta::{ClusterState, Genesis};
use flin_proto::peer::JoinRequest;
use flin_storage::ids::NodeId;
use flin_storage::mutant::{Bug, is_active};
use futures::future::join_all;

use crate::network::{Network, decode_state};

/// How long a starting node waits for another node's cluster state. While any host is down, every
/// startup takes this much longer.
const STATE_TIMEOUT: Duration = Duration::from_secs(1);

/// The peer addresses of the cluster that this node was copied from.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct OriginalCluster(pub BTreeSet<String>);

impl OriginalCluster {
    /// Returns the cluster whose state is `state`.
    pub fn of(state: &ClusterState) -> Self {
        Self(state.members.values().map(|member| member.peer_address.clone()).collect())
    }

    /// Returns the original cluster if the member `node` of `state` is running.
    ///
    /// The caller must not be listening on its own peer port yet.
    pub async fn find(network: &impl Network, state: &ClusterState, node: NodeId) -> Option<Self> {
        let address = &state.members.get(&node)?.peer_address;
        if is_active(Bug::AdmitCopies) || !network.has_node_at(address, node).await {
            return None;
        }

        Some(Self::of(state))
    }

    /// Works like [`OriginalCluster::find`], but also tries the address that other nodes have
    /// recorded for the member. That address differs from the one in `cached` if the member has
    /// moved since this disk was written.
    pub async fn search(
        network: &impl Network,
        cached: &ClusterState,
        node: NodeId,
    ) -> Option<Self> {
        if let Some(original) = Self::find(network, cached, node).await {
            return Some(original);
        }

        // A pod's address never changes, and a copy in another namespace is detected by its
        // namespace.
        let recorded = &cached.members.get(&node)?.peer_address;
        if namespace_of_pod(recorded).is_some() {
            return None;
        }

        let probe = JoinRequest { probe: true, ..JoinRequest::default() };
        let seeds = network.seeds().await.addresses;
        let answers = seeds.iter().map(|seed| network.ask(seed, probe.clone(), STATE_TIMEOUT));
        let answers = join_all(answers).await;
        let states = answers.iter().flatten().flat_map(decode_state);
        let newest = states.max_by_key(|state| state.revision)?;

        if newest.members.get(&node)?.peer_address == *recorded {
            return None;
        }
        Self::find(network, &newest, node).await
    }
}

/// Returns whether a process that responds at `recorded` is an earlier pod that had this node's
/// address, `own`.
///
/// Such a process may outlive the forced deletion of its pod. The new pod is not a copy, and waits
/// for the old process to exit.
pub fn is_earlier_pod(recorded: &str, own: &str) -> bool {
    recorded == own && namespace_of_pod(own).is_some()
}

/// Returns whether a node that starts at `own` with the disk of the member at `recorded` may be a
/// copy that cannot reach its original. A pod is recognized by its namespace instead.
pub fn may_be_isolated_copy(recorded: &str, own: &str) -> bool {
    recorded != own && namespace_of_pod(own).is_none()
}

/// Decides which address a node uses to reach each member.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct AddressBook {
    original: OriginalCluster,
    /// The namespace of this node, if it is a pod.
    namespace: Option<String>,
    /// The peer addresses in the bootstrap file, by member name.
    bootstrap: BTreeMap<String, String>,
}

impl AddressBook {
    /// Creates the address book for a node. `join_address` is the address at which the node finds
    /// its cluster, if that setting is present.
    pub fn new(original: OriginalCluster, join_address: Option<&str>, genesis: &Genesis) -> Self {
        let members = genesis.members.iter();
        let bootstrap = members.map(|member| (member.name.clone(), member.peer_address.clone()));
        let namespace = join_address.and_then(namespace_of_service).map(str::to_owned);
        Self { original, namespace, bootstrap: bootstrap.collect() }
    }

    /// Returns whether `address` belongs to another copy of the cluster.
    pub fn is_foreign(&self, address: &str) -> bool {
        let namespaces = self.namespace.as_deref().zip(namespace_of_pod(address));
        self.original.0.contains(address) || namespaces.is_some_and(|(own, other)| own != other)
    }

    /// Returns the address to use for the member `name`: its `recorded` address or, if that is
    /// foreign, its address in the bootstrap file. Never returns a foreign address.
    pub fn address_of<'a>(&'a self, name: &str, recorded: &'a str) -> Option<&'a str> {
        let mut candidates =
            [recorded].into_iter().chain(self.bootstrap.get(name).map(String::as_str));
        candidates.find(|address| !self.is_foreign(address))
    }

    /// Returns one of the original cluster's addresses if this node must stay out of Raft, and
    /// `None` otherwise.
    ///
    /// `recorded` is this node's address in its stored cluster state, or `None` if the node has no
    /// data.
    pub fn fenced_by<'a>(&'a self, recorded: Option<&str>) -> Option<&'a str> {
        if recorded.is_some_and(|address| !self.is_foreign(address)) {
            return None;
        }

        self.bootstrap.values().map(String::as_str).find(|address| self.is_foreign(address))
    }

    /// Returns whether this node has seen its original running.
    pub fn has_seen_original(&self) -> bool {
        !self.original.0.is_empty()
    }

    /// Returns whether this node has seen its original running while the bootstrap file does not
    /// yet list the node's own `address` for the member `name`. An outdated file does not count as
    /// the administrator's consent to form an independent cluster.
    pub fn lacks_consent(&self, name: &str, address: Option<&str>) -> bool {
        let listed = self.bootstrap.get(name).map(String::as_str);
        self.has_seen_original() && (listed.is_none() || listed != address)
    }
}

/// Extracts the namespace from a pod address of the form
/// `<pod>.<service>.<namespace>.svc.<domain>`.
fn namespace_of_pod(address: &str) -> Option<&str> {
    namespace_of_service(address.split_once('.')?.1)
}

/// Extracts the namespace from a Kubernetes Service address of the form
/// `<service>.<namespace>.svc.<domain>`.
pub fn namespace_of_service(address: &str) -> Option<&str> {
    let mut labels = address.split(['.', ':']).skip(1);
    labels.next().filter(|_| labels.next() == Some("svc"))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::test_network::{TestNetwork, genesis_at, run_ready_future};

    const JOIN_ADDRESS: Option<&str> = Some("db-nodes.drill.svc.cluster.local.:6383");
    const IN_DRILL: &str = "n1.db-nodes.drill.svc.cluster.local:6383";
    const IN_PRODUCTION: &str = "n1.db-nodes.production.svc.cluster.local:6383";

    #[test]
    fn only_pods_of_another_namespace_are_foreign() {
        let book =
            AddressBook::new(OriginalCluster::default(), JOIN_ADDRESS, &genesis_at(&[IN_DRILL]));
        assert!(book.is_foreign(IN_PRODUCTION));
        assert!(book.is_foreign("n1.db-nodes.production.svc:6383"));

        let other_domain = "n1.db-nodes.drill.svc.example.org:6383";
        for address in [IN_DRILL, other_domain, "10.0.0.7:6383", "[::1]:1", "n1.a.b.example:1"] {
            assert!(!book.is_foreign(address), "{address}");
        }
    }

    #[test]
    fn member_that_has_moved_is_found_through_the_other_nodes() {
        let mut network = TestNetwork::with_three_members();
        let cached = network.state.clone();
        network.down.insert("n2:1");
        assert_eq!(run_ready_future(OriginalCluster::search(&network, &cached, NodeId(2))), None);

        network.state.members.get_mut(&NodeId(2)).unwrap().peer_address = "moved:1".into();
        let original =
            run_ready_future(OriginalCluster::search(&network, &cached, NodeId(2))).unwrap();
        assert!(original.0.contains("moved:1"));
    }

    #[test]
    fn node_outside_of_kubernetes_has_no_namespace() {
        for join_address in [None, Some("flin.example.com:6383"), Some("10.0.0.7:6383")] {
            let book = AddressBook::new(
                OriginalCluster::default(),
                join_address,
                &genesis_at(&[IN_DRILL]),
            );
            assert!(!book.is_foreign(IN_PRODUCTION), "{join_address:?}");
        }
    }

    #[test]
    fn restored_pod_is_fenced_until_the_bootstrap_file_has_its_namespace() {
        let book = |address| {
            AddressBook::new(OriginalCluster::default(), JOIN_ADDRESS, &genesis_at(&[address]))
        };

        let copied = book(IN_PRODUCTION);
        assert_eq!(copied.fenced_by(None), Some(IN_PRODUCTION));
        assert_eq!(copied.fenced_by(Some(IN_PRODUCTION)), Some(IN_PRODUCTION));
        assert_eq!(copied.address_of("n1", IN_PRODUCTION), None);
        assert_eq!(copied.fenced_by(Some(IN_DRILL)), None, "this member has moved");

        let independent = book(IN_DRILL);
        assert_eq!(independent.fenced_by(Some(IN_PRODUCTION)), None);
        assert_eq!(independent.address_of("n1", IN_PRODUCTION), Some(IN_DRILL));
        assert_eq!(independent.address_of("n9", IN_PRODUCTION), None);
    }

    #[test]
    fn cloned_host_needs_a_bootstrap_file_with_only_new_addresses() {
        let original = OriginalCluster(["old-1:1".to_owned(), "old-2:1".to_owned()].into());
        let book = |addresses| AddressBook::new(original.clone(), None, &genesis_at(addresses));

        assert_eq!(book(&["new-1:1", "old-2:1"]).fenced_by(Some("old-1:1")), Some("old-2:1"));
        assert!(book(&["older-1:1", "older-2:1"]).lacks_consent("n1", Some("new-1:1")));
        assert!(book(&["new-1:1", "new-2:1"]).lacks_consent("n3", None));

        let independent = book(&["new-1:1", "new-2:1"]);
        assert_eq!(independent.fenced_by(Some("old-1:1")), None);
        assert!(!independent.lacks_consent("n1", Some("new-1:1")));
        assert_eq!(independent.address_of("n2", "old-2:1"), Some("new-2:1"));
        assert_eq!(independent.address_of("n2", "newer-2:1"), Some("newer-2:1"));
    }
}
