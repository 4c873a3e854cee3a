//! Builds the command lines of `flin-node`. The last release accepts them too.
//!
//! A node listens on five consecutive ports: for Redis clients, gRPC, HTTP, other nodes, and Redis
//! Cluster clients. The first ports of a cluster's nodes are ten apart, as in `flin-node dev`.

use std::ffi::OsString;
use std::path::Path;

/// The text that `flin-node dev` prints once all of its nodes are ready.
pub const READY: &str = "Ready: ";

/// The environment of a node in a test. It limits memory because many nodes share the host, and
/// overrides any credentials that the node would inherit. A flag takes precedence over it.
pub const TEST_ENVIRONMENT: [(&str, &str); 3] = [
    ("FLIN_MEMORY_BYTES", "1GiB"),
    ("FLIN_CLIENT_PASSWORD_FILE", ""),
    ("FLIN_PEER_SECRET_FILE", ""),
];

/// The distance between the first ports of two consecutive nodes.
pub const PORTS_PER_NODE: u16 = 10;

/// The names of a node's address settings, in port order.
const LISTENERS: [&str; 5] = ["resp", "grpc", "http", "peer", "cluster-resp"];

/// Returns the loopback addresses of the node with index `node`, in a cluster whose ports start at
/// `base_port`.
pub fn addresses(base_port: u16, node: u16) -> [String; 5] {
    let first = base_port + node * PORTS_PER_NODE;
    [0, 1, 2, 3, 4].map(|offset| format!("127.0.0.1:{}", first + offset))
}

/// Returns the arguments that run a cluster with `flin-node dev`.
pub fn dev_args(base_port: u16, data: &Path) -> Vec<OsString> {
    vec!["dev".into(), format!("--base-port={base_port}").into(), "--data".into(), data.into()]
}

/// Returns the arguments that run a single node, without authentication or a configuration file.
pub fn server_args(
    name: &str,
    data: &Path,
    bootstrap_file: &Path,
    addresses: &[String; 5],
) -> Vec<OsString> {
    let fixed = ["server", "--node-name", name, "--allow-no-auth", "--config-file", ""];
    let mut args = Vec::from(fixed.map(OsString::from));
    args.extend([OsString::from("--data-dir"), data.into()]);
    args.extend([OsString::from("--bootstrap-file"), bootstrap_file.into()]);

    for (listener, address) in LISTENERS.iter().zip(addresses) {
        args.push(format!("--{listener}-address={address}").into());
    }
    args
}
