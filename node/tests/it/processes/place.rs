//! Describes where a cluster's processes run: on loopback, or each in its own network namespace.

use std::net::{Ipv4Addr, TcpListener};
use std::path::PathBuf;
use std::sync::atomic::{AtomicU16, Ordering};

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

/// Returns five free ports that no other caller receives. They are below the system's ephemeral
/// range, because an outgoing connection could otherwise take a port before the node binds it.
pub fn free_ports() -> [u16; 5] {
    const FIRST: u16 = 20_000;
    const COUNT: u16 = 10_000;
    static TAKEN: AtomicU16 = AtomicU16::new(0);
    // Test binaries that start together have adjacent process IDs. Scatter their starting points so
    // that their ports do not overlap.
    let start = u16::try_from(std::process::id().wrapping_mul(3_821) % u32::from(COUNT))
        .expect("below COUNT");
    std::array::from_fn(|_| {
        loop {
            let next = start.wrapping_add(TAKEN.fetch_add(1, Ordering::Relaxed));
            let port = FIRST + next % COUNT;
            if TcpListener::bind(("127.0.0.1", port)).is_ok() {
                return port;
            }
        }
    })
}
