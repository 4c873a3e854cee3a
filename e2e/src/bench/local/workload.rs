//! What is measured, on which stores.

use super::system::System;

/// Stores that run side by side, and what they are given to do.
pub(super) struct Setting {
    pub(super) systems: &'static [System],
    /// Whether other clusters run beside them when there are programs for them.
    pub(super) with_peers: bool,
    pub(super) workloads: &'static [Workload],
}

/// One load.
#[derive(Debug, Clone, Copy)]
pub(super) struct Workload {
    pub(super) id: &'static str,
    pub(super) title: &'static str,
    pub(super) connections: u32,
    /// How many requests go out together, or entries for a topic.
    pub(super) pipeline: u32,
    pub(super) keys: u32,
    pub(super) value_bytes: u32,
    /// How many of a hundred requests read. Where some write too, few keys are asked for often.
    pub(super) reads: u32,
    pub(super) about: About,
}

/// What a load works on.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum About {
    Keys,
    /// So many queues: each message in three steps.
    Queues(u32),
    /// A topic with so many shards, to which all connections publish while a group of consumers
    /// reads it.
    Topic(u32),
}

/// How many keys there are for each size of values.
pub(super) const KEYS: u32 = 100_000;

/// What writes every key of a peer once.
pub(super) const FILL: Workload = Workload::new("", "", 256, 1, 0, 100);

/// One node, and three; a Redis beside both, and the clusters of others beside the latter.
/// `SET` and `GET` with 64 connections are left to [`redis`](super::redis).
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
                    "publish 100 texts of 1 KiB at once, 16 publishers, 8 shards, 3 consumers",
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

    /// 64 connections that have to do with messages of 1 KiB.
    const fn messages(id: &'static str, title: &'static str, about: About) -> Workload {
        Workload { about, ..Workload::new(id, title, 64, 1, 1_024, 0) }
    }

    /// Whether it is about messages in queues or topics, not about keys.
    pub(super) fn has_messages(&self) -> bool {
        self.about != About::Keys
    }

    /// The verb of `flin-e2e load` that stands for it.
    pub(super) fn verb(&self) -> &'static str {
        match self.about {
            About::Keys => "peer",
            About::Queues(_) => "work",
            About::Topic(_) => "topic",
        }
    }

    /// Whether a store can be given this: not all have keys, queues or topics, and the clients of
    /// peers have one request in flight and no favourite keys.
    pub(super) fn suits(&self, system: System) -> bool {
        match self.about {
            About::Queues(_) => system.has_queues(),
            About::Topic(_) => system.has_topics(),
            About::Keys if system.is_peer() => {
                system.has_keys() && self.pipeline == 1 && !self.has_favourites()
            }
            About::Keys => true,
        }
    }

    /// Whether some keys are asked for more often than others (Zipf's law, as in YCSB).
    fn has_favourites(&self) -> bool {
        (1..100).contains(&self.reads)
    }

    /// What the names of keys begin with, so that each size of values has its own. NATS takes no
    /// colon.
    pub(super) fn prefix(&self) -> String {
        format!("v{}/", self.value_bytes)
    }

    /// The length of the names of keys: a number of twelve digits is added. Messages have none.
    pub(super) fn name_bytes(&self) -> usize {
        if self.has_messages() { 0 } else { self.prefix().len() + 12 }
    }

    /// The arguments of the generator. That of peers has no pipeline, whose default is 1.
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
            // What goes out together can be compressed together.
            let text = together.map(|_| "--text".to_owned());
            return numbers
                .flat_map(|(flag, n)| [flag.into(), n.to_string()])
                .chain(text)
                .collect();
        }
        let pipeline = (self.pipeline > 1).then(|| ("--pipeline", self.pipeline.to_string()));
        let order = self.has_favourites().then(|| ("--order", "zipfian".to_owned()));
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
