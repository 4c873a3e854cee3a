//! Where the processes of a cluster run: on loopback, or each in a network namespace of its own.

use std::net::{Ipv4Addr, TcpListener};
use std::path::PathBuf;
use std::sync::atomic::{AtomicU16, Ordering};

/// Where a node runs.
pub struct Place {
    /// Its address.
    pub address: Ipv4Addr,
    /// The name of its network namespace; `None`: that of the test.
    pub namespace: Option<String>,
    /// Its data directory; `None`: one beside those of the others.
    pub data: Option<PathBuf>,
}

impl Default for Place {
    fn default() -> Self {
        Place { address: Ipv4Addr::LOCALHOST, namespace: None, data: None }
    }
}

/// Five ports that nobody else is given. They lie below those that the system hands out for
/// outgoing connections, which could take one between its choice and its use.
pub fn free_ports() -> [u16; 5] {
    const FIRST: u16 = 20_000;
    const COUNT: u16 = 10_000;
    static TAKEN: AtomicU16 = AtomicU16::new(0);
    // Test programs that start together have neighbouring ids, and must not begin at neighbouring
    // ports.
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
