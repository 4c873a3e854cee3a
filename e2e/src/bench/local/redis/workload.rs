//! What is measured.

use redis::{Cmd, cmd};

use crate::bench::local::system::System;
use crate::bench::local::workload::KEYS;

/// A row of the table.
pub(super) struct Workload {
    pub(super) id: &'static str,
    pub(super) title: &'static str,
    pub(super) load: Load,
}

/// What the clients do.
pub(super) enum Load {
    /// Each sends what this returns, again and again.
    Requests(fn() -> Cmd),
    /// They publish to one channel.
    Messages { subscribers: u32 },
    /// One BullMQ worker completes jobs, and for each another one is added.
    Jobs { prefix: &'static str, unfinished: u32 },
}

pub(super) const WORKLOADS: [Workload; 9] = [
    Workload { id: "R1", title: "`SET` of one key", load: Load::Requests(set) },
    Workload {
        id: "R2",
        title: "script of five `INCR` on five keys",
        load: Load::Requests(script),
    },
    Workload { id: "R3", title: "`MSET` of two random keys", load: Load::Requests(mset) },
    Workload {
        id: "R4",
        title: "`ZADD` of a random member to one set",
        load: Load::Requests(zadd),
    },
    Workload {
        id: "R5",
        title: "`PUBLISH` to 100 subscribers",
        load: Load::Messages { subscribers: 100 },
    },
    Workload { id: "R6", title: "BullMQ jobs, 64 unfinished", load: jobs("bull", 64) },
    Workload { id: "R6", title: "BullMQ jobs, 64 unfinished, hash tag", load: jobs("{bull}", 64) },
    Workload { id: "R6", title: "BullMQ jobs, 1,000 unfinished", load: jobs("bull", 1_000) },
    Workload {
        id: "R6",
        title: "BullMQ jobs, 1,000 unfinished, hash tag",
        load: jobs("{bull}", 1_000),
    },
];

impl Load {
    /// Redis waits for its replicas only when a client asks for that. BullMQ does not, and messages are not stored.
    pub(super) fn suits(&self, system: System) -> bool {
        system != System::RedisThree || matches!(self, Load::Requests(_))
    }
}

const fn jobs(prefix: &'static str, unfinished: u32) -> Load {
    Load::Jobs { prefix, unfinished }
}

fn set() -> Cmd {
    Cmd::set("s", random())
}

fn script() -> Cmd {
    let source = "for i = 1, 5 do redis.call('INCR', KEYS[i]) end";
    cmd("EVAL").arg(source).arg(5).arg(&["k1", "k2", "k3", "k4", "k5"]).take()
}

fn mset() -> Cmd {
    Cmd::mset(&[(format!("a:{}", random()), 1), (format!("b:{}", random()), 2)])
}

fn zadd() -> Cmd {
    Cmd::zadd("z", format!("m:{}", random()), random())
}

fn random() -> u32 {
    rand::random_range(0..KEYS)
}
