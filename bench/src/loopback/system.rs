//! The stores that are compared, and their ports.

use std::io;

use flin_kit::free_ports;
use flin_kit::node::PORTS_PER_NODE;
use serde::{Deserialize, Serialize};

/// A store to benchmark.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub(super) enum System {
    /// A single Flin node.
    FlinOne,
    /// Three Flin nodes, with every key replicated on all three.
    FlinThree,
    /// Redis, syncing before it replies.
    RedisAlways,
    /// Redis, syncing once per second. It can lose the most recently acknowledged writes.
    RedisEverySecond,
    /// The [floor](super::floor) with one process.
    FloorOne,
    /// The floor with a leader and two followers.
    FloorThree,
    /// Kvrocks, syncing before it replies.
    Kvrocks,
    /// PostgreSQL, with commits waiting until the primary and one standby have synced them.
    Postgres,
    /// Three etcd members.
    EtcdThree,
    /// Three NATS servers that sync before they reply, with every key replicated on all three.
    NatsThree,
}

impl System {
    pub(super) const ALL: [System; 10] = [
        System::FlinOne,
        System::FlinThree,
        System::RedisAlways,
        System::RedisEverySecond,
        System::FloorOne,
        System::FloorThree,
        System::Kvrocks,
        System::Postgres,
        System::EtcdThree,
        System::NatsThree,
    ];

    /// The clusters that are compared with three Flin nodes. They do not speak RESP.
    pub(super) const PEERS: [System; 2] = [System::EtcdThree, System::NatsThree];

    /// Returns the name that is shown in tables.
    pub(super) const fn title(self) -> &'static str {
        match self {
            System::FlinOne => "Flin, one node",
            System::FlinThree => "Flin, three nodes",
            System::RedisAlways => "Redis, fsync always",
            System::RedisEverySecond => "Redis, fsync every second",
            System::FloorOne => "floor, one process",
            System::FloorThree => "floor, three processes",
            System::Kvrocks => "Kvrocks",
            System::Postgres => "PostgreSQL, synchronous standby",
            System::EtcdThree => "etcd, three members",
            System::NatsThree => "NATS, three servers",
        }
    }

    pub(super) const fn nodes(self) -> u16 {
        match self {
            System::FlinOne
            | System::RedisAlways
            | System::RedisEverySecond
            | System::FloorOne
            | System::Kvrocks => 1,
            System::Postgres => 2,
            System::FlinThree | System::FloorThree | System::EtcdThree | System::NatsThree => 3,
        }
    }

    pub(super) const fn is_flin(self) -> bool {
        matches!(self, System::FlinOne | System::FlinThree)
    }

    /// Returns whether the system is a key-value store.
    pub(super) const fn has_keys(self) -> bool {
        !matches!(self, System::Postgres)
    }

    /// Returns whether the system has queues that are replicated on three nodes and from which
    /// workers can lease messages.
    pub(super) const fn has_queues(self) -> bool {
        matches!(self, System::FlinThree | System::NatsThree)
    }

    /// Returns whether the system has topics that are replicated on three nodes and that consumer
    /// groups can read.
    pub(super) const fn has_topics(self) -> bool {
        matches!(self, System::FlinThree | System::NatsThree)
    }

    /// Returns whether the system is one of the [`System::PEERS`].
    pub(super) fn is_peer(self) -> bool {
        System::PEERS.contains(&self)
    }
}

/// The base port from which the ports of a store's nodes are derived.
#[derive(Debug, Clone, Copy)]
pub(super) struct Ports(pub(super) u16);

impl Ports {
    /// Finds free ports for `nodes` nodes.
    pub(super) fn find(nodes: u16) -> io::Result<Ports> {
        free_ports(nodes * PORTS_PER_NODE).map(Ports)
    }

    /// Returns a node's client port.
    pub(super) const fn client(self, node: u16) -> u16 {
        self.0 + node * PORTS_PER_NODE
    }

    /// Returns the port for traffic between the nodes of a peer store. Flin nodes choose their own.
    pub(super) const fn peer(self, node: u16) -> u16 {
        self.client(node) + 1
    }

    /// Returns a Flin node's gRPC port.
    pub(super) const fn grpc(self, node: u16) -> u16 {
        self.client(node) + 1
    }

    /// Returns a Flin node's port for Redis Cluster clients.
    pub(super) const fn cluster(self, node: u16) -> u16 {
        self.client(node) + 4
    }

    /// Returns a node's health check port. etcd serves health checks on its client port instead.
    pub(super) const fn http(self, node: u16) -> u16 {
        self.client(node) + 2
    }
}
