//! Reads and writes the bootstrap file, which tells a node which cluster it belongs to and whether
//! that cluster already exists.
//!
//! The operator (or `flin-node dev`) writes the file. All initial members start from the same file,
//! so they agree on the initial configuration of every Raft group before they have talked to each
//! other. A node that joins later first contacts the members listed in the file, although they may
//! be gone by then.

use std::io;
use std::path::{Path, PathBuf};

use flin_meta::{BadGenesis, Genesis, GenesisMember};
use flin_storage::ids::{ClusterId, NodeId};
use serde::{Deserialize, Serialize};

/// The number of partitions of a cluster that `flin-node` creates itself.
pub(crate) const PARTITIONS_DEFAULT: u16 = 64;

/// Whether the cluster already exists.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Phase {
    /// The cluster may not exist yet. A node with an empty disk asks the other initial members.
    Forming,
    /// The cluster has been created and may hold data, so an empty disk indicates a new node.
    Formed,
}

/// The bootstrap file from the perspective of one node.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Bootstrap {
    /// The cluster's validated initial state.
    pub genesis: Genesis,
    /// Whether the cluster already exists.
    pub phase: Phase,
    /// The id of the initial member that has this node's name, if any. The node may since have been
    /// given a different id, in which case the id on its disk takes precedence.
    pub node_id: Option<NodeId>,
}

/// The reason that a bootstrap file cannot be used. Every message names the file and explains how
/// to fix the problem.
#[derive(Debug, thiserror::Error)]
pub enum BootstrapError {
    /// The file cannot be read.
    #[error(
        "cannot read the bootstrap file {path}; check --bootstrap-file, and that the ConfigMap is \
         mounted"
    )]
    Unreadable { path: PathBuf, source: io::Error },
    /// The file is not the expected JSON. The source error describes the problem and gives its
    /// line.
    #[error("the bootstrap file {path} is malformed; fix the error described in the cause")]
    Malformed { path: PathBuf, source: serde_json::Error },
    /// The file describes an invalid cluster.
    #[error("the bootstrap file {path} does not describe a valid cluster; correct it")]
    Impossible { path: PathBuf, source: BadGenesis },
}

/// The file's JSON structure. Unknown fields are rejected, because they may carry meaning for a
/// newer operator.
#[derive(Debug, Serialize, Deserialize)]
#[serde(rename_all = "camelCase", deny_unknown_fields)]
struct File {
    cluster_id: ClusterId,
    partitions: u16,
    replication_factor: u8,
    phase: Phase,
    members: Vec<GenesisMember>,
}

impl Bootstrap {
    /// Reads the file at `path` on behalf of the node named `node_name`.
    ///
    /// # Errors
    /// Returns a [`BootstrapError`] for the first problem found.
    pub fn read(path: &Path, node_name: &str) -> Result<Bootstrap, BootstrapError> {
        let (genesis, phase) = read_genesis(path)?;
        let own = genesis.members.iter().find(|member| member.name == node_name);
        Ok(Bootstrap { node_id: own.map(|member| member.node_id), genesis, phase })
    }

    /// Returns the initial member that has this node's name.
    pub(crate) fn own_genesis_member(&self) -> Option<&GenesisMember> {
        self.genesis.members.iter().find(|member| Some(member.node_id) == self.node_id)
    }

    /// Returns the peer addresses (host and port) of the other initial members.
    pub(crate) fn other_addresses(&self) -> Vec<String> {
        let others = self.genesis.members.iter().filter(|m| Some(m.node_id) != self.node_id);
        others.map(|member| member.peer_address.clone()).collect()
    }

    /// Formats the names of up to eight initial members for use in a message.
    pub(crate) fn member_names(&self) -> String {
        const SHOWN: usize = 8;
        let members = &self.genesis.members;
        let names: Vec<&str> = members.iter().take(SHOWN).map(|m| m.name.as_str()).collect();
        let more = members.len() - names.len();
        let more = if more > 0 { format!(" and {more} more") } else { String::new() };
        names.join(", ") + &more
    }
}

/// Returns a random id for a new cluster. It is never zero, which means "no cluster".
pub(crate) fn new_cluster_id() -> ClusterId {
    ClusterId(rand::random::<u128>().max(1))
}

/// Reads the parts of the file at `path` that are the same for every node.
pub(crate) fn read_genesis(path: &Path) -> Result<(Genesis, Phase), BootstrapError> {
    let path_named = || path.to_owned();
    let json = flin_text::read_file(path)
        .map_err(|source| BootstrapError::Unreadable { path: path_named(), source })?;
    let File { cluster_id, partitions, replication_factor, phase, members } =
        serde_json::from_str(&json)
            .map_err(|source| BootstrapError::Malformed { path: path_named(), source })?;

    let genesis = Genesis { cluster_id, partitions, replication_factor, members };
    genesis
        .validate()
        .map_err(|source| BootstrapError::Impossible { path: path_named(), source })?;
    Ok((genesis, phase))
}

/// Returns the contents of a bootstrap file for `genesis` and `phase`.
pub(crate) fn to_json(genesis: &Genesis, phase: Phase) -> String {
    let Genesis { cluster_id, partitions, replication_factor, members } = genesis.clone();
    let file = File { cluster_id, partitions, replication_factor, phase, members };
    serde_json::to_string_pretty(&file).expect("strings, numbers and lists serialize") + "\n"
}

#[cfg(test)]
mod tests {
    use std::fs;

    use super::*;

    const GOOD: &str = r#"{
        "clusterId": "00000000-0000-0000-0000-000000c0ffee", "partitions": 64,
        "replicationFactor": 1, "phase": "Forming",
        "members": [
            {"name": "demo-0", "nodeId": 7, "peerAddress": "demo-0.demo-nodes:6383",
             "clientAddress": "demo-0.demo-nodes:6384", "zone": ""},
            {"name": "demo-1", "nodeId": 8, "peerAddress": "demo-1.demo-nodes:6383",
             "clientAddress": "demo-1.demo-nodes:6384"}
        ]
    }"#;

    fn read(json: &str, name: &str) -> Result<Bootstrap, BootstrapError> {
        let file = tempfile::NamedTempFile::new().unwrap();
        fs::write(file.path(), json).unwrap();
        Bootstrap::read(file.path(), name)
    }

    #[test]
    fn member_finds_itself_by_name() {
        let bootstrap = read(GOOD, "demo-1").unwrap();
        assert_eq!(bootstrap.node_id, Some(NodeId(8)));
        assert_eq!(bootstrap.other_addresses(), ["demo-0.demo-nodes:6383"]);
        assert_eq!(bootstrap.phase, Phase::Forming);
        assert_eq!(bootstrap.genesis.cluster_id, ClusterId(0xC0_FFEE));
    }

    #[test]
    fn written_file_round_trips() {
        let Bootstrap { genesis, .. } = read(GOOD, "demo-0").unwrap();
        let again = read(&to_json(&genesis, Phase::Formed), "demo-0").unwrap();
        assert_eq!(again, Bootstrap { genesis, phase: Phase::Formed, node_id: Some(NodeId(7)) });
    }

    #[test]
    fn later_node_gets_the_addresses_of_the_first_members() {
        let bootstrap = read(GOOD, "demo-2").unwrap();
        assert_eq!(bootstrap.node_id, None);
        assert_eq!(bootstrap.own_genesis_member(), None);
        assert_eq!(bootstrap.other_addresses().len(), 2);
        assert_eq!(bootstrap.member_names(), "demo-0, demo-1");
    }

    #[test]
    fn error_names_the_location_and_the_rule() {
        use std::error::Error as _;

        let cause = |json: &str| read(json, "demo-0").unwrap_err().source().unwrap().to_string();
        assert!(cause("").contains("EOF"));
        assert!(cause(&GOOD.replace("\"partitions\"", "\"shards\"")).contains("line 2"));
        assert!(cause(&GOOD.replace("Forming", "Begun")).contains("`Forming` or `Formed`"));
        assert!(cause(&GOOD.replace("64", "2000")).contains("from 1 to 1024"));
        assert!(cause(&GOOD.replace("\"nodeId\": 8", "\"nodeId\": 7")).contains("node id 7"));
        let missing = Bootstrap::read(Path::new("/nowhere/cluster.json"), "demo-0").unwrap_err();
        assert!(missing.to_string().contains("check --bootstrap-file"));
    }

    #[test]
    fn byte_order_mark_is_ignored() {
        let marked = read(&format!("\u{feff}{GOOD}"), "demo-0").unwrap();
        assert_eq!(marked, read(GOOD, "demo-0").unwrap());
    }

    #[test]
    fn utf16_is_accepted() {
        let text = format!("\u{feff}{GOOD}");
        let bytes: Vec<u8> = text.encode_utf16().flat_map(u16::to_le_bytes).collect();
        let file = tempfile::NamedTempFile::new().unwrap();
        fs::write(file.path(), bytes).unwrap();
        assert_eq!(Bootstrap::read(file.path(), "demo-0").unwrap(), read(GOOD, "demo-0").unwrap());
    }
}
