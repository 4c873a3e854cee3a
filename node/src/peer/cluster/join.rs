//! Checks that a node's settings allow it to join its cluster. The join protocol itself is in
//! [`flin_membership::join`].

use flin_membership::join::Applicant;

use super::network::PeerNetwork;
use crate::bootstrap::Bootstrap;
use crate::settings::Settings;

/// The reason that a node cannot ask to join.
#[derive(Debug, thiserror::Error)]
pub enum JoinError {
    /// The node does not know the addresses at which other nodes can reach it.
    #[error(
        "{name} has an empty data directory and is not among the initial members ({members}), so \
         it must join the cluster; set advertised_peer_address and advertised_client_address to \
         the addresses at which it can be reached, or check node_name"
    )]
    NoAddress { name: String, members: String },
    /// The node knows of no other node to contact.
    #[error(
        "{name} has an empty data directory, and neither the bootstrap file nor join_address names \
         another node; restore its volume, or set join_address if the cluster has other nodes"
    )]
    NobodyToAsk { name: String },
}

/// Builds the applicant that `settings` and `bootstrap` describe. The settings take precedence.
///
/// # Errors
/// Returns a [`JoinError`] if a setting must be changed before the node can join.
pub(crate) fn applicant(
    settings: &Settings,
    bootstrap: &Bootstrap,
    network: &PeerNetwork,
) -> Result<Applicant, JoinError> {
    let name = settings.node_name.clone();
    let listed = bootstrap.own_genesis_member();
    let peer_address = settings.advertised_peer_address.clone();
    let peer_address = peer_address.or_else(|| listed.map(|member| member.peer_address.clone()));
    let client_address = settings.advertised_client_address.clone();
    let client_address =
        client_address.or_else(|| listed.map(|member| member.client_address.clone()));

    let (Some(peer_address), Some(client_address)) = (peer_address, client_address) else {
        return Err(JoinError::NoAddress { name, members: bootstrap.member_names() });
    };
    if !network.has_seeds() {
        return Err(JoinError::NobodyToAsk { name });
    }

    let zone = settings.zone.clone().or_else(|| listed.map(|member| member.zone.clone()));
    let key_families = settings.key_families.clone();
    Ok(Applicant {
        name,
        peer_address,
        client_address,
        zone: zone.unwrap_or_default(),
        key_families,
    })
}

/// Returns a random version 4 UUID, which identifies an empty disk.
pub(crate) fn random_nonce() -> String {
    let bits: u128 = rand::random();
    let bits = bits & !(0xF << 76) & !(0x3 << 62) | 0x4 << 76 | 0x2 << 62;
    let hex = format!("{bits:032x}");
    format!("{}-{}-{}-{}-{}", &hex[..8], &hex[8..12], &hex[12..16], &hex[16..20], &hex[20..])
}

#[cfg(test)]
pub(super) mod tests {
    use flin_membership::copy::AddressBook;
    use flin_membership::found::is_formed;
    use flin_membership::network::Network as _;
    use flin_meta::{Genesis, GenesisMember};
    use flin_storage::ids::{ClusterId, NodeId};

    use super::*;
    use crate::bootstrap::Phase;
    use crate::clock::SystemClock;
    use crate::settings::Given;

    pub(in crate::peer::cluster) fn bootstrap(own: Option<u64>, members: u64) -> Bootstrap {
        let members = (1..=members).map(|id| GenesisMember {
            name: format!("n{id}"),
            node_id: NodeId(id),
            peer_address: format!("n{id}:6383"),
            client_address: format!("n{id}:6384"),
            zone: "z".into(),
        });
        let genesis = Genesis {
            cluster_id: ClusterId(7),
            partitions: 2,
            replication_factor: 1,
            members: members.collect(),
        };
        Bootstrap { genesis, phase: Phase::Formed, node_id: own.map(NodeId) }
    }

    pub(in crate::peer::cluster) fn settings(flags: &[(&str, &str)]) -> Settings {
        let mut given = Given::default();
        for (key, value) in [("node_name", "n2"), ("allow_no_auth", "true")].iter().chain(flags) {
            given.flag(key, value);
        }
        Settings::load(&given).unwrap()
    }

    fn network(flags: &[(&str, &str)], bootstrap: &Bootstrap) -> PeerNetwork {
        PeerNetwork::new(&settings(flags), bootstrap, AddressBook::default())
    }

    fn applicant_of(flags: &[(&str, &str)], bootstrap: &Bootstrap) -> Result<Applicant, JoinError> {
        applicant(&settings(flags), bootstrap, &network(flags, bootstrap))
    }

    #[tokio::test]
    async fn initial_member_without_its_disk_joins_with_its_bootstrap_file_address() {
        let bootstrap = bootstrap(Some(2), 3);
        let Applicant { peer_address, client_address, zone, .. } =
            applicant_of(&[], &bootstrap).unwrap();
        assert_eq!([peer_address, client_address, zone], ["n2:6383", "n2:6384", "z"]);
        assert_eq!(network(&[], &bootstrap).seeds().await.addresses, ["n1:6383", "n3:6383"]);
    }

    #[test]
    fn settings_override_the_bootstrap_file() {
        let flags = [("advertised_peer_address", "here:1"), ("zone", "y")];
        let Applicant { peer_address, client_address, zone, .. } =
            applicant_of(&flags, &bootstrap(Some(2), 3)).unwrap();
        assert_eq!([peer_address, client_address, zone], ["here:1", "n2:6384", "y"]);
    }

    #[tokio::test]
    async fn later_node_needs_its_advertised_addresses() {
        let bootstrap = bootstrap(None, 3);
        let one = [("advertised_peer_address", "here:1")];
        let error = applicant_of(&one, &bootstrap).unwrap_err().to_string();
        assert!(error.contains("set advertised_peer_address and"), "{error}");
        assert!(error.contains("n1, n2, n3"), "{error}");

        let both = [one[0], ("advertised_client_address", "here:2")];
        assert!(applicant_of(&both, &bootstrap).is_ok());
        assert_eq!(network(&both, &bootstrap).seeds().await.addresses.len(), 3);
    }

    #[test]
    fn sole_member_without_its_disk_needs_the_join_address_of_another_node() {
        let bootstrap = bootstrap(Some(1), 1);
        for flags in [&[][..], &[("join_address", "n1:6383")]] {
            let error = applicant_of(flags, &bootstrap).unwrap_err();
            assert!(matches!(error, JoinError::NobodyToAsk { .. }), "{error}");
        }

        let applicant = applicant_of(&[("join_address", "127.0.0.1:7002")], &bootstrap).unwrap();
        assert_eq!(applicant.peer_address, "n1:6383");
    }

    #[tokio::test]
    async fn join_address_that_cannot_be_resolved_does_not_prevent_forming() {
        // `.invalid` never resolves.
        let network = network(&[("join_address", "nodes.invalid:6383")], &bootstrap(Some(1), 1));
        let on_wait = |reason| panic!("{reason}");
        assert!(!is_formed(&network, &SystemClock::start(), "n1", &[], on_wait).await);
    }

    #[test]
    fn nonces_are_uuids_and_differ() {
        let first = random_nonce();
        let second = random_nonce();
        assert_ne!(first, second);
        for nonce in [first, second] {
            let parts: Vec<_> = nonce.split('-').map(str::len).collect();
            assert_eq!(parts, [8, 4, 4, 4, 12], "{nonce}");
            assert_eq!(&nonce[14..15], "4", "{nonce}");
            assert!("89ab".contains(&nonce[19..20]), "{nonce}");
        }
    }
}
