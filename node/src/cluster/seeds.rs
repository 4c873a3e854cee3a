//! Seeds: the addresses that a node asks when it knows no member that is left.
//!
//! The bootstrap file is not updated as nodes come and go, so one day all first members may be gone. The join address is a
//! host name that resolves to the nodes there are, this one included. That does no harm: a node that is not a member yet does
//! not listen on its peer port, so asking itself only fails.

use std::collections::BTreeSet;
use std::io;
use std::net::SocketAddr;

use crate::bootstrap::Bootstrap;
use crate::settings::Settings;
use crate::transport::connecting::resolve;

/// The addresses that a node asks.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Seeds {
    /// Where the other first members listen for peers, host and port.
    first_members: Vec<String>,
    /// Host and port; the host name resolves to nodes of the cluster.
    join_address: Option<String>,
}

/// The seeds with host names resolved.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct ResolvedSeeds {
    /// Peer addresses, host and port: the first members, then what the join address resolves to.
    pub(super) addresses: Vec<String>,
    /// Why the join address cannot be resolved.
    pub(super) lookup_error: Option<String>,
}

impl Seeds {
    /// The seeds of `bootstrap` and `settings`, without the first member that has the name of this node.
    pub(crate) fn new(settings: &Settings, bootstrap: &Bootstrap) -> Self {
        Seeds {
            first_members: bootstrap.other_addresses(),
            join_address: settings.join_address.clone(),
        }
    }

    /// Leaves out `address`.
    pub(super) fn without(mut self, address: &str) -> Self {
        self.first_members.retain(|member| member != address);
        self.join_address = self.join_address.filter(|join_address| join_address != address);
        self
    }

    /// Whether there is no seed at all.
    pub(super) fn is_empty(&self) -> bool {
        self.first_members.is_empty() && self.join_address.is_none()
    }

    /// Resolves the join address. The first members are there even if that fails.
    pub(super) async fn resolve(&self) -> ResolvedSeeds {
        let mut found = ResolvedSeeds { addresses: self.first_members.clone(), lookup_error: None };
        let is_new = |address: &String| !self.first_members.contains(address);
        if let Some(name) = &self.join_address {
            match all_at(name).await {
                Ok(addresses) => found.addresses.extend(addresses.into_iter().filter(is_new)),
                Err(error) => found.lookup_error = Some(format!("{name}: {error}")),
            }
        }
        found
    }
}

/// Every address of a host name, as host and port; at least one.
///
/// # Errors
/// As those of [`resolve`].
pub(super) async fn all_at(name: &str) -> io::Result<Vec<String>> {
    Ok(in_order(resolve(name).await?))
}

/// Sorts addresses and removes duplicates: DNS shuffles its answers, and callers go through them one after the other.
fn in_order(addresses: impl IntoIterator<Item = SocketAddr>) -> Vec<String> {
    let addresses: BTreeSet<SocketAddr> = addresses.into_iter().collect();
    addresses.iter().map(SocketAddr::to_string).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    fn seeds(first_members: &[&str], join_address: Option<&str>) -> Seeds {
        Seeds {
            first_members: first_members.iter().map(|&member| member.to_owned()).collect(),
            join_address: join_address.map(str::to_owned),
        }
    }

    #[tokio::test]
    async fn first_members_come_first_and_no_address_twice() {
        let other = seeds(&["n1:6383", "127.0.0.1:7001"], Some("127.0.0.1:7002"));
        let expected = ["n1:6383", "127.0.0.1:7001", "127.0.0.1:7002"];
        assert_eq!(other.resolve().await.addresses, expected);
        let same = seeds(&["n1:6383", "127.0.0.1:7001"], Some("127.0.0.1:7001"));
        assert_eq!(same.resolve().await.addresses, expected[..2]);
    }

    #[tokio::test]
    async fn join_address_that_cannot_be_resolved_is_reported_beside_the_first_members() {
        // `.invalid` never resolves.
        let found = seeds(&["n1:6383"], Some("nodes.invalid:6383")).resolve().await;
        assert_eq!(found.addresses, ["n1:6383"]);
        let lookup_error = found.lookup_error.expect("it leads to nobody");
        assert!(lookup_error.starts_with("nodes.invalid:6383: "), "{lookup_error}");
    }

    #[test]
    fn addresses_of_a_name_are_sorted_and_unique() {
        let shuffled = ["10.0.0.9:6383", "[fd00::7]:6383", "10.0.0.7:6383", "10.0.0.9:6383"];
        let addresses = in_order(shuffled.iter().map(|address| address.parse().unwrap()));
        assert_eq!(addresses, ["10.0.0.7:6383", "10.0.0.9:6383", "[fd00::7]:6383"]);
    }

    #[test]
    fn node_is_not_its_own_seed() {
        let seeds = seeds(&["n1:6383", "n2:6383"], Some("nodes:6383"));
        assert_eq!(seeds.clone().without("n2:6383").first_members, ["n1:6383"]);
        let alone = seeds.without("n1:6383").without("n2:6383");
        assert!(!alone.is_empty());
        assert!(alone.without("nodes:6383").is_empty());
    }
}
