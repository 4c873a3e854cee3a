//! The workloads of the Redis comparison.

use crate::loopback::system::System;

/// The key prefix and the value size.
pub(super) const PREFIX: &str = "k:";
pub(super) const VALUE_BYTES: usize = 256;
/// The extra latency of each sync on the slow disk.
pub(super) const SLOW_SYNC_US: u64 = 2_000;

/// A row of the table.
pub(super) struct Workload {
    pub(super) name: &'static str,
    pub(super) title: &'static str,
    pub(super) load: Load,
    pub(super) has_slow_disk: bool,
    /// Whether the workload runs by default, without `--only`. This is false if another table of
    /// the benchmarks page already shows the workload.
    pub(super) is_published: bool,
}

/// The load that the clients generate.
#[derive(Clone, Copy)]
pub(super) enum Load {
    /// Each `redis-benchmark` connection sends this command repeatedly.
    Requests { connections: u32, pipeline: u32, command: &'static [&'static str] },
    /// One BullMQ worker completes jobs, and a new job is added for each completed one.
    Jobs { unfinished: u32 },
}

/// The key pattern. `redis-benchmark` replaces `__rand_int__` with a random number.
const KEY: &str = "k:__rand_int__";
const VALUE: &str = match str::from_utf8(&[b'x'; VALUE_BYTES]) {
    Ok(value) => value,
    Err(_) => unreachable!(),
};
const SET: &[&str] = &["SET", KEY, VALUE];
const FIVE_CALLS: &str = "for i=1,5 do redis.call('INCR',KEYS[i]) end";
const FORTY_CALLS: &str =
    "for i=1,20 do redis.call('HSET',KEYS[1],'f'..i,i) redis.call('HGET',KEYS[1],'f'..i) end";

pub(super) const WORKLOADS: [Workload; 12] = [
    row("get", "`GET`", requests(&["GET", KEY])),
    // Benchmark C1 (`SET` on one connection) already covers this workload, including its latency
    // and a comparison with other systems.
    Workload {
        is_published: false,
        ..row(
            "set-1",
            "`SET`, one connection",
            Load::Requests { connections: 1, pipeline: 1, command: SET },
        )
    },
    row("set", "`SET`", requests(SET)),
    row(
        "set-pipe",
        "`SET`, pipeline 16",
        Load::Requests { connections: 64, pipeline: 16, command: SET },
    ),
    row("mset", "`MSET` of two keys", requests(&["MSET", KEY, VALUE, KEY, VALUE])),
    row("zadd", "`ZADD` to one set", requests(&["ZADD", "z", "__rand_int__", "m:__rand_int__"])),
    row(
        "script",
        "script of 5 calls on 5 keys",
        requests(&["EVAL", FIVE_CALLS, "5", "a", "b", "c", "d", "e"]),
    ),
    row("script-40", "script of 40 calls on one hash", requests(&["EVAL", FORTY_CALLS, "1", "h"])),
    row("bullmq", "BullMQ, 64 unfinished jobs", Load::Jobs { unfinished: 64 }),
    row("bullmq-backlog", "BullMQ, 1,000 unfinished jobs", Load::Jobs { unfinished: 1_000 }),
    Workload { has_slow_disk: true, ..row("set-slow", "`SET`, slow disk", requests(SET)) },
    Workload {
        has_slow_disk: true,
        ..row("bullmq-slow", "BullMQ, 64 unfinished jobs, slow disk", Load::Jobs { unfinished: 64 })
    },
];

/// Alternative row names that `--only` accepts.
const ALIASES: [(&str, &str); 6] = [
    ("R1", "set"),
    ("R2", "script"),
    ("R3", "mset"),
    ("R4", "zadd"),
    ("R6", "bullmq"),
    ("R6", "bullmq-backlog"),
];

impl Workload {
    pub(super) fn has_name(&self, name: &str) -> bool {
        let aliases = ALIASES.iter().filter(|(_, own)| *own == self.name).map(|(alias, _)| *alias);
        aliases.chain([self.name]).any(|own| own.eq_ignore_ascii_case(name))
    }

    /// Returns whether the workload can run on `system`. The floor replies `OK` to everything, so
    /// it can only stand in for commands with that reply. PostgreSQL accepts no Redis commands, but
    /// BullMQ has a backend for it.
    pub(super) fn suits(&self, system: System) -> bool {
        match system {
            System::FloorOne | System::FloorThree => {
                matches!(self.load, Load::Requests { command: ["SET" | "MSET", ..], .. })
            }
            System::Postgres => matches!(self.load, Load::Jobs { .. }),
            _ => true,
        }
    }
}

const fn row(name: &'static str, title: &'static str, load: Load) -> Workload {
    Workload { name, title, load, has_slow_disk: false, is_published: true }
}

const fn requests(command: &'static [&'static str]) -> Load {
    Load::Requests { connections: 64, pipeline: 1, command }
}
