//! The identity file, which records who owns a data directory. The format is persisted and must
//! stay stable.
//!
//! ```text
//! flin data directory
//! format = 4
//! cluster = 5f1c0000-0000-4000-8000-00000000f11e
//! node = 2
//! checksum = <CRC-32 of the lines above>
//! ```
//!
//! Versions before 0.4.0 neither write nor verify the checksum.

use std::fs;
use std::path::Path;

use flin_storage::feature_level::FeatureLevel;
use flin_storage::ids::{ClusterId, NodeId};

use super::{DataDirError, IDENTITY, Result, TITLE, io_error, write_atomically};
use crate::disk::if_exists;

/// The third line of an embedded database's identity file. A node's identity file has the cluster
/// id on that line.
pub(super) const EMBEDDED_LINE: &str = "embedded";
/// The prefix of the fourth line of an embedded database's identity file. If the line is missing,
/// the rows have the same format as the directory.
pub(super) const ROW_FORMAT_PREFIX: &str = "rows = ";

const CHECKSUM: &str = "checksum = ";

/// The owner of a data directory.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Identity {
    /// The id of the node's cluster.
    pub cluster_id: ClusterId,
    /// The node's id.
    pub node_id: NodeId,
    /// The newest feature level that any data in the directory may use. A version that does not
    /// support this level rejects the directory.
    pub format: FeatureLevel,
}

/// The owner of a directory, which is either a node or an embedded database.
pub(super) enum Owner {
    Node(Identity),
    /// An embedded database, with the directory's format and the format that its rows have in a
    /// backup.
    Embedded([FeatureLevel; 2]),
}

pub(super) fn read_owner(path: &Path) -> Result<Option<Owner>> {
    let file = path.join(IDENTITY);
    let bytes = if_exists(fs::read(&file)).map_err(io_error("read", &file))?;
    let Some(text) = bytes.as_deref().map(String::from_utf8_lossy) else { return Ok(None) };

    let bad = |what: &str| DataDirError::BadIdentity { path: file.clone(), what: what.to_owned() };
    if text.split_once(CHECKSUM).is_some_and(|(above, sum)| sum.trim_end() != checksum(above)) {
        return Err(bad("its checksum is wrong"));
    }

    let mut lines = text.lines();
    if lines.next() != Some(TITLE) {
        return Err(bad("it does not begin with `flin data directory`"));
    }
    let mut value = |name: &str| {
        let line = lines.next().and_then(|line| line.split_once(" = "));
        line.filter(|(found, _)| *found == name).map(|(_, value)| value.to_owned())
    };

    // Check the format first, because the rest of the file may look different in a newer format.
    let format = value("format").and_then(|format| format.parse().ok());
    let format = format.filter(|format| *format > 0).ok_or_else(|| bad("it has no format"))?;
    let format = FeatureLevel(format);
    if format > FeatureLevel::NEWEST {
        return Err(DataDirError::Newer { path: path.to_path_buf(), found: format });
    }

    if text.lines().nth(2) == Some(EMBEDDED_LINE) {
        let rows =
            text.lines().nth(3).and_then(|line| line.strip_prefix(ROW_FORMAT_PREFIX)?.parse().ok());
        return Ok(Some(Owner::Embedded([format, rows.map_or(format, FeatureLevel)])));
    }

    let cluster_id = value("cluster").and_then(|id| id.parse().ok());
    let node_id = value("node").and_then(|id| id.parse().ok().filter(|id| *id > 0));
    Ok(Some(Owner::Node(Identity {
        cluster_id: cluster_id.ok_or_else(|| bad("it has no cluster"))?,
        node_id: NodeId(node_id.ok_or_else(|| bad("it has no node"))?),
        format,
    })))
}

pub(super) fn write_identity_file(path: &Path, identity: Identity) -> Result<()> {
    let Identity { cluster_id, node_id, format } = identity;
    let text = format!("{TITLE}\nformat = {format}\ncluster = {cluster_id}\nnode = {node_id}\n");
    let text = format!("{text}{CHECKSUM}{}\n", checksum(&text));
    write_atomically(path, IDENTITY, &text, "write the identity in")
}

fn checksum(text: &str) -> String {
    format!("{:08x}", crc32fast::hash(text.as_bytes()))
}
