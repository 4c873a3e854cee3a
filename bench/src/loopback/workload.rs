//! The workloads, and the stores that they run on.

use super::system::System;

/// A set of stores that run side by side, and their workloads.
pub(super) struct Setting {
    pub(super) systems: &'static [System],
    /// Whether the peer clusters run too, if their binaries are available.
    pub(super) with_peers: bool,
    pub(super) workloads: &'static [Workload],
}

/// The parameters of a workload.
#[derive(Debug, Clone, Copy)]
pub(super) struct Workload {
    pub(super) id: &'static str,
    pub(super) title: &'static str,
    pub(super) connections: u32,
    /// The number of requests per pipeline or, for a topic, the number of entries published
    /// together.
    pub(super) pipeline: u32,
    pub(super) keys: u32,
    pub(super) value_bytes: u32,
    /// The percentage of requests that are reads. In a mix of reads and writes, a few hot keys
    /// receive most requests.
    pub(super) reads: u32,
    pub(super) about: About,
}

/// The kind of data that a workload operates on.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum About {
    Keys,
    /// This many queues. Each message is pushed, leased and acknowledged.
    Queues(u32),
    /// A topic with this many shards. All connections publish to it while a consumer group reads
    /// it.
    Topic(u32),
}

/// The number of keys for each value size.
pub(super) const KEYS: u32 = 100_000;

/// The workload that writes every key of a peer once.
pub(super) const FILL: Workload = Workload::new("", "", 256, 1, 0, 100);

/// The single-node and the three-node setting. Redis runs in both, and the peer clusters in the
/// three-node setting. `SET` and `GET` with 64 connections are covered by [`redis`](super::redis).
pub(super) const SETTINGS: [Setting; 2] = [
    Setting {
        systems: &[System::FlinOne, System::RedisAlways, System::RedisEverySecond],
        with_peers: false,
        workloads: &[
            Workload::new("S1", "SET 1 KiB, 128 connections", 128, 1, 1_024, 0),
            Workload::new("S2", "GET 1 KiB, 128 connections", 128, 1, 1_024, 100),
            Workload::new("S3", "SET 256 B, 128 connections, pipeline 16", 128, 16, 256, 0),
            Workload::new("S3", "GET 256 B, 128 connections, pipeline 16", 128, 16, 256, 100),
        ],
    },
    Setting {
        systems: &[System::FlinThree, System::RedisAlways, System::RedisEverySecond],
        with_peers: true,
        workloads: &[
            Workload::new("C1", "SET 256 B, 1 connection", 1, 1, 256, 0),
            Workload::new("C1", "SET 256 B, 16 connections", 16, 1, 256, 0),
            Workload::new("C1", "SET 256 B, 256 connections", 256, 1, 256, 0),
            Workload::new("C2", "GET 256 B, 1 connection", 1, 1, 256, 100),
            Workload::new("C2", "GET 256 B, 16 connections", 16, 1, 256, 100),
            Workload::new("C2", "GET 256 B, 256 connections", 256, 1, 256, 100),
            Workload::new("C2", "GET 256 B, 64 connections, pipeline 16", 64, 16, 256, 100),
            Workload::new("C3", "95% GET, 5% SET 256 B, 64 connections", 64, 1, 256, 95),
            Workload::messages(
                "Q1",
                "push, lease, acknowledge 1 KiB, 64 workers, 1 queue",
                About::Queues(1),
            ),
            Workload::messages(
                "Q1",
                "push, lease, acknowledge 1 KiB, 64 workers, 64 queues",
                About::Queues(64),
            ),
            Workload::messages(
                "T1",
                "publish 1 KiB, 64 publishers, 8 shards, 3 consumers",
                About::Topic(8),
            ),
            Workload {
                connections: 16,
                pipeline: 100,
                ..Workload::messages(
                    "T2",
                    "publish batches of 100 x 1 KiB of text, 16 publishers, 8 shards, 3 consumers",
                    About::Topic(8),
                )
            },
        ],
    },
];

impl Workload {
    pub(super) const fn new(
        id: &'static str,
        title: &'static str,
        connections: u32,
        pipeline: u32,
        value_bytes: u32,
        reads: u32,
    ) -> Workload {
        Workload {
            id,
            title,
            connections,
            pipeline,
            keys: KEYS,
            value_bytes,
            reads,
            about: About::Keys,
        }
    }

    /// Returns a messaging workload with 64 connections and 1 KiB messages.
    const fn messages(id: &'static str, title: &'static str, about: About) -> Workload {
        Workload { about, ..Workload::new(id, title, 64, 1, 1_024, 0) }
    }

    /// Returns whether the workload uses queues or topics rather than keys.
    pub(super) fn has_messages(&self) -> bool {
        self.about != About::Keys
    }

    /// Returns the `flin-bench load` subcommand that runs the workload.
    pub(super) fn verb(&self) -> &'static str {
        match self.about {
            About::Keys => "peer",
            About::Queues(_) => "work",
            About::Topic(_) => "topic",
        }
    }

    /// Returns whether the workload can run on `system`. Not every store has keys, queues or
    /// topics, and the peers' clients support neither pipelining nor hot keys.
    pub(super) fn suits(&self, system: System) -> bool {
        match self.about {
            About::Queues(_) => system.has_queues(),
            About::Topic(_) => system.has_topics(),
            About::Keys if system.is_peer() => {
                system.has_keys() && self.pipeline == 1 && !self.is_zipfian()
            }
            About::Keys => true,
        }
    }

    /// Returns whether some keys are accessed more often than others (a Zipfian distribution, as in
    /// YCSB).
    fn is_zipfian(&self) -> bool {
        (1..100).contains(&self.reads)
    }

    /// Returns the key prefix, which gives each value size its own keys. It has no colon because
    /// NATS does not allow one.
    pub(super) fn prefix(&self) -> String {
        format!("v{}/", self.value_bytes)
    }

    /// Returns the length of a key name, which is the prefix plus twelve digits. Messages have no
    /// name.
    pub(super) fn name_bytes(&self) -> usize {
        if self.has_messages() { 0 } else { self.prefix().len() + 12 }
    }

    /// Returns the generator's arguments.
    pub(super) fn arguments(&self) -> Vec<String> {
        let parts = match self.about {
            About::Keys => None,
            About::Queues(queues) => Some(("--queues", queues)),
            About::Topic(shards) => Some(("--shards", shards)),
        };
        if let Some(parts) = parts {
            let numbers =
                [("--connections", self.connections), parts, ("--value-size", self.value_bytes)];
            let together = (self.pipeline > 1).then_some(("--together", self.pipeline));
            let numbers = numbers.into_iter().chain(together);
            // Entries that are published together can be compressed together.
            let text = together.map(|_| "--text".to_owned());
            return numbers
                .flat_map(|(flag, n)| [flag.into(), n.to_string()])
                .chain(text)
                .collect();
        }

        let pipeline = (self.pipeline > 1).then(|| ("--pipeline", self.pipeline.to_string()));
        let order = self.is_zipfian().then(|| ("--order", "zipfian".to_owned()));
        [
            ("--connections", self.connections.to_string()),
            ("--reads", self.reads.to_string()),
            ("--value-size", self.value_bytes.to_string()),
            ("--keys", self.keys.to_string()),
            ("--prefix", self.prefix()),
        ]
        .into_iter()
        .chain(pipeline)
        .chain(order)
        .flat_map(|(flag, value)| [flag.to_owned(), value])
        .collect()
    }
}
