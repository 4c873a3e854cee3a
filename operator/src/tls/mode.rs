//! Decides which TLS mode the nodes can be given. Nodes of 0.5.0 fail to start in the mode
//! `Internal`, so a cluster gets that mode only when no such node can be part of it.

use flin_crds::TlsMode;

use crate::version::Version;

/// The feature level from which all nodes know the mode `Internal`.
const INTERNAL_LEVEL: i32 = 6;
/// The first version that knows the mode `Internal`.
const INTERNAL_VERSION: Version = Version([0, 6, 0]);

/// What is known about the versions that a cluster's nodes may run.
#[derive(Clone, Copy, Debug)]
pub struct NodeVersions<'a> {
    /// Whether the cluster has nodes.
    pub has_nodes: bool,
    /// The cluster's feature level, or 0 until the nodes have reported.
    pub feature_level: i32,
    /// The image that pods start with.
    pub image: &'a str,
}

/// Returns the mode that nodes in the mode `current` should move to. `specified` is
/// `spec.tls.mode`.
pub fn target_mode(
    specified: Option<TlsMode>,
    current: TlsMode,
    nodes: NodeVersions<'_>,
) -> TlsMode {
    let wanted = specified.unwrap_or(TlsMode::Internal);
    if wanted != TlsMode::Internal || nodes.feature_level >= INTERNAL_LEVEL {
        return wanted;
    }

    let is_internal = current == TlsMode::Internal;
    let version = Version::from_image(nodes.image);
    let can_be_internal = match version {
        Some(version) => version >= INTERNAL_VERSION && (is_internal || !nodes.has_nodes),
        // A cluster that has lost its status keeps its mode until the nodes report again.
        None => is_internal && nodes.feature_level == 0,
    };
    if can_be_internal {
        return TlsMode::Internal;
    }

    // A cluster that never asked for TLS stays as it is until its upgrade is finalized. A new
    // cluster whose tag is not a version gets as much TLS as every version supports.
    let may_be_old = nodes.has_nodes || version.is_some();
    if specified.is_none() && current == TlsMode::Off && may_be_old {
        return TlsMode::Off;
    }
    TlsMode::Optional
}

#[cfg(test)]
mod tests {
    use TlsMode::{Internal, Off, Optional, Required};

    use super::*;

    #[test]
    fn internal_is_chosen_only_if_no_older_node_can_start() {
        for (specified, current, has_nodes, feature_level, tag, expected) in [
            // New clusters.
            (None, Off, false, 0, "0.6.0", Internal),
            (None, Off, false, 0, "0.5.0", Off),
            (None, Off, false, 0, "latest", Optional),
            (None, Optional, true, 6, "latest", Internal),
            (Some(Internal), Off, false, 0, "0.5.0", Optional),
            // Upgrades.
            (None, Off, true, 0, "0.6.0", Off),
            (None, Off, true, 5, "0.6.0", Off),
            (None, Off, true, 6, "0.6.0", Internal),
            (None, Required, true, 5, "0.6.0", Optional),
            (Some(Internal), Off, true, 5, "0.6.0", Optional),
            (Some(Off), Off, true, 6, "0.6.0", Off),
            // A lost status, and a new cluster that has adopted older volumes.
            (None, Internal, true, 0, "latest", Internal),
            (None, Internal, true, 5, "0.6.0", Internal),
            (None, Internal, true, 5, "0.5.0", Optional),
            (None, Internal, true, 5, "latest", Optional),
        ] {
            let image = &format!("flin-node:{tag}");
            let nodes = NodeVersions { has_nodes, feature_level, image };
            let target = target_mode(specified, current, nodes);
            assert_eq!(target, expected, "{specified:?}, {current:?}, {nodes:?}");
        }
    }
}
