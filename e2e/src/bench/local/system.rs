//! The stores that are compared, and their ports.

use serde::{Deserialize, Serialize};

/// The distance between the ports of two nodes, as in `flin-node dev`.
pub(super) const PORTS_PER_NODE: u16 = 10;

/// A store that is measured.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub(super) enum System {
    /// One node of Flin.
    FlinOne,
    /// Three nodes of Flin, each key on all of them.
    FlinThree,
    /// A Redis that syncs before it answers.
    RedisAlways,
    /// A Redis that syncs every second: what it acknowledged last may be lost.
    RedisEverySecond,
    /// The [floor](super::floor) with one process.
    FloorOne,
    /// The floor with a leader and two followers.
    FloorThree,
    /// A Kvrocks that syncs before it answers.
    Kvrocks,
    /// A PostgreSQL whose commits wait until it and one standby have synced them.
    Postgres,
    /// Three members of etcd.
    EtcdThree,
    /// Three servers of NATS that sync before they answer, each key on all of them.
    NatsThree,
    /// Three servers of RabbitMQ with quorum queues.
    RabbitmqThree,
    /// Three brokers of Kafka that sync before they answer.
    KafkaThree,
}

impl System {
    pub(super) const ALL: [System; 12] = [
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
        System::RabbitmqThree,
        System::KafkaThree,
    ];

    /// The clusters that are compared with three nodes of Flin. They do not speak RESP.
    pub(super) const PEERS: [System; 4] =
        [System::EtcdThree, System::NatsThree, System::RabbitmqThree, System::KafkaThree];

    /// The name in tables.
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
            System::RabbitmqThree => "RabbitMQ, three servers",
            System::KafkaThree => "Kafka, three brokers",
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
            System::FlinThree
            | System::FloorThree
            | System::EtcdThree
            | System::NatsThree
            | System::RabbitmqThree
            | System::KafkaThree => 3,
        }
    }

    pub(super) const fn is_flin(self) -> bool {
        matches!(self, System::FlinOne | System::FlinThree)
    }

    /// Whether it keeps values by their keys.
    pub(super) const fn has_keys(self) -> bool {
        !self.is_foreign() && !matches!(self, System::Postgres)
    }

    /// Whether workers can lease messages from it, which three nodes keep.
    pub(super) const fn has_queues(self) -> bool {
        matches!(self, System::FlinThree | System::NatsThree | System::RabbitmqThree)
    }

    /// Whether groups can read topics from it, which three nodes keep.
    pub(super) const fn has_topics(self) -> bool {
        matches!(self, System::FlinThree | System::NatsThree | System::KafkaThree)
    }

    /// Whether only the program in `e2e/peers/load` can talk to it.
    pub(super) const fn is_foreign(self) -> bool {
        matches!(self, System::RabbitmqThree | System::KafkaThree)
    }

    /// Whether it is one of [`System::PEERS`].
    pub(super) fn is_peer(self) -> bool {
        System::PEERS.contains(&self)
    }
}

/// Where the nodes of a store listen: from this port on.
#[derive(Debug, Clone, Copy)]
pub(super) struct Ports(pub(super) u16);

impl Ports {
    /// For clients.
    pub(super) const fn client(self, node: u16) -> u16 {
        self.0 + node * PORTS_PER_NODE
    }

    /// For the other nodes of a peer; those of Flin choose for themselves.
    pub(super) const fn peer(self, node: u16) -> u16 {
        self.client(node) + 1
    }

    /// For clients of Redis Cluster, on a node of Flin.
    pub(super) const fn cluster(self, node: u16) -> u16 {
        self.client(node) + 4
    }

    /// For health checks; etcd answers them on the port for clients.
    pub(super) const fn http(self, node: u16) -> u16 {
        self.client(node) + 2
    }
}
