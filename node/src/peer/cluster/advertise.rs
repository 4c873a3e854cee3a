//! Updates this node's addresses and zone in the cluster state when its settings or its advertise
//! file change.

use std::collections::BTreeMap;
use std::io;
use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;

use flin_engine::disk::if_exists;
use flin_groups::clock::Clock;
use flin_groups::routing::router::Router;
use flin_meta::{Change, ClusterState, Genesis, GenesisMember};
use flin_storage::ids::{ClusterId, FeatureLevel, GroupId, NodeId};
use serde::Deserialize;
use tokio::task::spawn_blocking;
use tracing::{info, warn};
use xxhash_rust::xxh3::xxh3_128;

use super::has_leader;
use crate::peer::transport::peers::Peers;
use crate::settings::Settings;

/// How often the file is read and a failed update is retried.
const INTERVAL: Duration = Duration::from_secs(1);

/// The addresses and zone from this node's settings. Values that are not set are left unchanged in
/// the cluster state.
#[derive(Clone, Debug, Default)]
pub(crate) struct AdvertisedMember {
    peer_address: Option<String>,
    client_address: Option<String>,
    zone: Option<String>,
    name: String,
    file: Option<PathBuf>,
    /// The new backup id, if this node may belong to a copy of its cluster.
    backup_id: Option<ClusterId>,
}

/// A node's entry in the advertise file. A newer operator may add fields.
#[derive(Default, Deserialize)]
#[serde(rename_all = "camelCase")]
struct FileEntry {
    client_address: Option<String>,
    zone: Option<String>,
}

impl AdvertisedMember {
    /// Describes this node. Addresses that are missing from the settings are taken from `listed`,
    /// which is the node's entry in the bootstrap file.
    pub(crate) fn of(settings: &Settings, listed: Option<&GenesisMember>) -> Self {
        let peer_address = listed.map(|member| member.peer_address.clone());
        let client_address = listed.map(|member| member.client_address.clone());
        AdvertisedMember {
            peer_address: settings.advertised_peer_address.clone().or(peer_address),
            client_address: settings.advertised_client_address.clone().or(client_address),
            zone: settings.zone.clone(),
            name: settings.node_name.clone(),
            file: settings.advertise_file.clone(),
            backup_id: None,
        }
    }

    /// Adapts the member for what may be a copy of a cluster, which needs its own backup id.
    pub(crate) fn for_copy(self, genesis: &Genesis) -> Self {
        AdvertisedMember { backup_id: Some(backup_id_of_copy(genesis)), ..self }
    }

    /// Returns the settings merged with the current contents of the advertise file.
    async fn with_file(mut self) -> io::Result<Self> {
        let Some(path) = self.file.clone() else { return Ok(self) };
        let read = spawn_blocking(move || flin_text::read_file(&path)).await?;
        let Some(json) = if_exists(read)? else { return Ok(self) };

        let mut entries: BTreeMap<String, FileEntry> = serde_json::from_str(&json)?;
        let entry = entries.remove(&self.name).unwrap_or_default();
        self.client_address = entry.client_address.or(self.client_address);
        self.zone = self.zone.or(entry.zone);
        Ok(self)
    }

    /// Updates `state` to match the settings and the file. Returns whether a change was committed,
    /// or a message for the log.
    async fn update(
        &self,
        state: &ClusterState,
        peers: &Peers,
        router: &Router,
        now_ms: u64,
    ) -> Result<bool, String> {
        let node = peers.cluster_view.node();
        let current = self.clone().with_file().await;
        let current = current.map_err(|error| format!("read advertise_file as JSON: {error}"))?;
        let Some(change) = current.change(state, node) else { return Ok(false) };

        // Set the backup id first, because the node starts serving backups as soon as its address
        // is recorded.
        let is_moving = current.peer_address.as_ref()
            != state.members.get(&node).map(|member| &member.peer_address);
        let mut backup_id =
            self.backup_id.filter(|_| is_moving && state.allows(FeatureLevel::FIFTH));
        if backup_id.is_some() {
            // Until there is a leader, the other members may not have found this node.
            if !has_leader(&peers.cluster_view.leadership(GroupId::META), now_ms) {
                return Ok(false);
            }

            // A member at its recorded address either belongs to the original cluster, or has
            // already set the new id.
            if peers.has_heard_at_recorded_address(state, now_ms) {
                backup_id = None;
            }
        }

        for change in backup_id.map(|id| Change::SetBackupId { id }).into_iter().chain([change]) {
            let changed = router.change(change).await;
            changed.map_err(|error| state.with_node_names(&error.to_string()))?;
        }

        info!("updated the addresses of this node in the cluster state");
        Ok(true)
    }

    /// Returns the change that makes `state` match the settings of `node`. Returns `None` if the
    /// state already matches or does not contain the node.
    fn change(&self, state: &ClusterState, node: NodeId) -> Option<Change> {
        let known = state.members.get(&node)?;
        let told = |told: &Option<String>, known: &String| told.as_ref().unwrap_or(known).clone();
        let mut wanted = known.clone();
        wanted.peer_address = told(&self.peer_address, &known.peer_address);
        wanted.client_address = told(&self.client_address, &known.client_address);
        wanted.zone = told(&self.zone, &known.zone);
        (wanted != *known).then_some(Change::DescribeMember {
            node,
            peer_address: wanted.peer_address,
            client_address: wanted.client_address,
            zone: wanted.zone,
        })
    }

    /// Keeps this node's entry in the cluster state up to date, once a cluster state is available.
    pub(crate) async fn advertise(self, peers: Arc<Peers>, router: Router, clock: Arc<dyn Clock>) {
        let cluster_view = &peers.cluster_view;
        let mut states = cluster_view.cluster();
        let mut last_error = None;
        let mut was_recorded = false;
        // The address that this process has replaced. The state may still show it for a moment.
        let mut replaced = None;
        loop {
            let Ok(Some(state)) = states.wait_for(Option::is_some).await.map(|state| state.clone())
            else {
                return;
            };

            // Only another process with this node's id can have replaced its recorded address. The
            // two must not take turns, because their logs differ.
            let member = state.members.get(&cluster_view.node());
            if let (Some(member), Some(own)) = (member, &self.peer_address) {
                if member.peer_address == *own {
                    was_recorded = true;
                } else if was_recorded
                    || replaced.as_ref().is_some_and(|replaced| *replaced != member.peer_address)
                {
                    let address = &member.peer_address;
                    warn!(address, "another process has taken the place of this node");
                    return peers.has_twin.cancel();
                }
            }

            let updated = self.update(&state, &peers, &router, clock.monotonic_ms()).await;
            if updated == Ok(true) {
                replaced = member.map(|member| member.peer_address.clone());
            }

            let error = updated.err();
            if let Some(error) = error.as_ref().filter(|_| error != last_error) {
                warn!(%error, "cannot update the addresses of this node in the cluster state");
            }
            last_error = error;
            tokio::time::sleep(INTERVAL).await;
        }
    }
}

/// Derives a backup id from a copy's new addresses, so that all of the copy's nodes choose the same
/// id.
fn backup_id_of_copy(genesis: &Genesis) -> ClusterId {
    let mut addresses: Vec<_> =
        genesis.members.iter().map(|member| member.peer_address.as_str()).collect();
    addresses.sort_unstable();

    let text = format!("{} {}", genesis.cluster_id, addresses.join(" "));
    ClusterId(xxh3_128(text.as_bytes()).max(1))
}

#[cfg(test)]
mod tests {
    use flin_meta::Genesis;
    use flin_storage::ids::ClusterId;

    use super::*;

    #[test]
    fn only_settings_that_differ_are_changed() {
        let member = GenesisMember {
            name: "n1".into(),
            node_id: NodeId(1),
            peer_address: "n1:6383".into(),
            client_address: "n1:6384".into(),
            zone: "a".into(),
        };
        let cluster_id = ClusterId(7);
        let members = vec![member];
        let genesis = Genesis { cluster_id, partitions: 1, replication_factor: 1, members };
        let state = genesis.begin().unwrap();

        let told = |peer: Option<&str>, zone: Option<&str>| AdvertisedMember {
            peer_address: peer.map(Into::into),
            client_address: None,
            zone: zone.map(Into::into),
            ..AdvertisedMember::default()
        };

        assert_eq!(told(None, None).change(&state, NodeId(1)), None);
        assert_eq!(told(Some("n1:6383"), Some("a")).change(&state, NodeId(1)), None);
        assert_eq!(told(Some("elsewhere:1"), None).change(&state, NodeId(2)), None);
        let expected = Change::DescribeMember {
            node: NodeId(1),
            peer_address: "n1:6383".into(),
            client_address: "n1:6384".into(),
            zone: "b".into(),
        };
        assert_eq!(told(None, Some("b")).change(&state, NodeId(1)), Some(expected));
    }

    #[tokio::test]
    async fn file_replaces_the_client_address_and_supplies_a_missing_zone() {
        let dir = tempfile::tempdir().unwrap();
        let path = dir.path().join("advertise.json");
        let read = async |zone: Option<&str>| {
            let settings = AdvertisedMember {
                backup_id: None,
                peer_address: None,
                client_address: Some("inside:1".into()),
                zone: zone.map(Into::into),
                name: "n1".into(),
                file: Some(path.clone()),
            };
            let member = settings.with_file().await.ok()?;
            Some(format!("{} {}", member.client_address?, member.zone?))
        };

        assert_eq!(read(Some("a")).await.unwrap(), "inside:1 a");
        let json = r#"{"n0": {}, "n1": {"clientAddress": "outside:2", "zone": "b", "new": 1}}"#;
        std::fs::write(&path, format!("\u{feff}{json}\r\n")).unwrap();
        assert_eq!(read(None).await.unwrap(), "outside:2 b");
        assert_eq!(read(Some("a")).await.unwrap(), "outside:2 a");
        std::fs::write(&path, &json[..20]).unwrap();
        assert_eq!(read(Some("a")).await, None, "a broken file changes nothing");
    }
}
