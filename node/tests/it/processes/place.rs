//! Describes where a cluster's processes run: on loopback, or each in its own network namespace.

use std::net::Ipv4Addr;
use std::path::PathBuf;

/// The address, network namespace and data directory of a node.
pub struct Place {
    /// The node's IP address.
    pub address: Ipv4Addr,
    /// The name of the node's network namespace, or `None` to use the test's namespace.
    pub namespace: Option<String>,
    /// The node's data directory, or `None` to use a directory next to the other nodes'
    /// directories.
    pub data: Option<PathBuf>,
}

impl Default for Place {
    fn default() -> Self {
        Place { address: Ipv4Addr::LOCALHOST, namespace: None, data: None }
    }
}

/// Returns five free ports that no other caller receives.
pub fn free_ports() -> [u16; 5] {
    let first = flin_kit::free_ports(5).expect("free ports");
    [0, 1, 2, 3, 4].map(|offset| first + offset)
}
