//! An isolated network, with one namespace for each node and one for the clients. The clients'
//! namespace contains the bridge that connects them all.
//!
//! Only the namespace names are visible on the host, and no traffic leaves the network.

use std::fs::{self, File};
use std::net::Ipv4Addr;
use std::os::fd::AsFd as _;
use std::sync::atomic::{AtomicU32, Ordering};

use rustix::thread::{LinkNameSpaceType, move_into_link_name_space};
use tokio::runtime::Runtime;

use super::shell::{shell, try_shell};

/// The prefix of every namespace's name. It is followed by the ID of the process that created the
/// namespace.
pub const PREFIX: &str = "flin-chaos-";

/// A script that kills the processes in the given namespaces and then deletes the namespaces.
const REMOVE: &str = r#"
for name; do
  for process in $(ip netns pids "$name"); do [ "$process" = $$ ] || kill -KILL "$process" || true; done
  ip netns delete "$name"
done"#;

/// The namespaces of one cluster, which are deleted when this is dropped.
pub struct Network {
    clients: String,
    nodes: Vec<String>,
}

impl Network {
    /// Creates a network of `count` nodes, after removing any namespaces that killed test runs left
    /// behind.
    pub fn make(count: usize) -> Self {
        static MADE: AtomicU32 = AtomicU32::new(0);
        remove_leftovers();

        let number = MADE.fetch_add(1, Ordering::Relaxed);
        let name = |who: &str| format!("{PREFIX}{}-{number}-{who}", std::process::id());
        let nodes = (0..count).map(|node| name(&node.to_string())).collect();
        let network = Network { clients: name("clients"), nodes };

        shell(
            r#"ip netns add "$1"
               ip -netns "$1" link set lo up
               ip -netns "$1" link add bridge type bridge
               ip -netns "$1" address add "$2/24" dev bridge
               ip -netns "$1" link set bridge up"#,
            &[&network.clients, &address(count).to_string()],
        );

        for (node, name) in network.nodes.iter().enumerate() {
            shell(
                r#"ip netns add "$2"
                   ip -netns "$2" link set lo up
                   ip -netns "$1" link add "node$4" type veth peer name wire netns "$2"
                   ip -netns "$1" link set "node$4" master bridge up
                   ip -netns "$2" address add "$3/24" dev wire
                   ip -netns "$2" link set wire up"#,
                &[&network.clients, name, &address(node).to_string(), &node.to_string()],
            );
        }
        network
    }

    /// Returns the name of a node's namespace.
    pub fn namespace(&self, node: usize) -> String {
        self.nodes[node].clone()
    }

    /// Creates a runtime whose tasks run in the clients' namespace.
    pub fn runtime(&self) -> Runtime {
        let namespace = File::open(format!("/run/netns/{}", self.clients)).expect("a namespace");
        tokio::runtime::Builder::new_multi_thread()
            .worker_threads(2)
            .enable_all()
            .on_thread_start(move || {
                let kind = Some(LinkNameSpaceType::Network);
                move_into_link_name_space(namespace.as_fd(), kind)
                    .expect("root may enter the namespace");
            })
            .build()
            .expect("a runtime")
    }

    /// Drops all packets from `from` to `to` until the network is healed.
    pub fn cut(&self, from: usize, to: usize) {
        shell(
            r#"ip netns exec "$1" iptables --wait --append INPUT --source "$2" --jump DROP"#,
            &[&self.nodes[to], &address(from).to_string()],
        );
    }

    /// Restores connectivity between all nodes.
    pub fn heal(&self) {
        for name in &self.nodes {
            shell(r#"ip netns exec "$1" iptables --wait --flush INPUT"#, &[name]);
        }
    }
}

impl Drop for Network {
    fn drop(&mut self) {
        let names: Vec<&str> =
            self.nodes.iter().chain([&self.clients]).map(String::as_str).collect();
        if let Err(error) = try_shell(REMOVE, &names) {
            eprintln!("the namespaces {names:?} stay: {error}");
        }
    }
}

/// Returns a node's address. The clients use the address that follows the last node's.
pub fn address(node: usize) -> Ipv4Addr {
    Ipv4Addr::new(10, 99, 0, u8::try_from(node + 1).expect("a small network"))
}

fn remove_leftovers() {
    let entries = fs::read_dir("/run/netns").into_iter().flatten().flatten();
    let names = entries.map(|entry| entry.file_name().to_string_lossy().into_owned());
    for name in
        names.filter(|name| name.strip_prefix(PREFIX).is_some_and(belongs_to_exited_process))
    {
        // Another run may be removing it too.
        let _ = try_shell(REMOVE, &[&name]);
    }
}

/// Returns whether `name` starts with the ID of a process that has exited.
pub fn belongs_to_exited_process(name: &str) -> bool {
    let process = name.split('-').next().and_then(|id| id.parse::<u32>().ok());
    process.is_some_and(|id| !fs::exists(format!("/proc/{id}")).unwrap_or(true))
}
