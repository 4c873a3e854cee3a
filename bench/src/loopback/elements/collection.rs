//! The data types, how to fill a key of each type, and their single-element commands.

use std::ops::Range;

use redis::{Cmd, Connection, Pipeline, RedisResult};

/// The number of elements that are added or removed at a time.
const BATCH: u64 = 1_000;

/// A data type. The elements of its keys are consecutive numbers.
pub(crate) struct Collection {
    pub(crate) name: &'static str,
    /// The command that counts the elements.
    pub(crate) length: &'static str,
    /// Appends the elements with the given numbers.
    pub(crate) add: fn(&mut Pipeline, &Key, Range<u64>),
    /// Removes the oldest elements, which have the given numbers.
    pub(crate) remove: fn(&mut Pipeline, &Key, Range<u64>),
    /// A command that prepares any other state that the commands need. It is sent once, after the
    /// key has been filled.
    pub(crate) setup: Option<&'static str>,
    /// The command sequences to time. Each sequence leaves the key with the same elements as
    /// before. See [`Key::command`] for the lowercase placeholders.
    pub(crate) sequences: &'static [&'static [&'static str]],
}

/// A key, and the numbers of its elements.
pub(crate) struct Key {
    pub(crate) name: String,
    pub(crate) elements: Range<u64>,
}

pub(crate) const COLLECTIONS: [Collection; 6] = [
    Collection {
        name: "hash",
        length: "HLEN",
        add: |out, key, numbers| _ = out.cmd("HSET").arg(&key.name).arg(pairs(numbers)),
        remove: |out, key, numbers| {
            _ = out.cmd("HDEL").arg(&key.name).arg(numbers.into_iter().collect::<Vec<_>>())
        },
        setup: None,
        sequences: &[
            &["HGET key element"],
            &["HMGET key element"],
            &["HEXISTS key element"],
            &["HSTRLEN key element"],
            &["HRANDFIELD key"],
            &["HINCRBY key element 1", "HINCRBYFLOAT key element 1"],
            &["HDEL key element", "HSET key element 1"],
            &["HGETDEL key FIELDS 1 element", "HSETNX key element 1"],
            &[
                "HEXPIRE key 3600 FIELDS 1 element",
                "HTTL key FIELDS 1 element",
                "HPERSIST key FIELDS 1 element",
            ],
            &["HSETEX key EX 3600 FIELDS 1 element 1", "HGETEX key PERSIST FIELDS 1 element"],
        ],
    },
    Collection {
        name: "set",
        length: "SCARD",
        add: |out, key, numbers| {
            _ = out.cmd("SADD").arg(&key.name).arg(numbers.into_iter().collect::<Vec<_>>())
        },
        remove: |out, key, numbers| {
            _ = out.cmd("SREM").arg(&key.name).arg(numbers.into_iter().collect::<Vec<_>>())
        },
        setup: None,
        sequences: &[
            &["SISMEMBER key element"],
            &["SMISMEMBER key element"],
            &["SRANDMEMBER key"],
            &["SREM key element", "SADD key element"],
            &["SPOP key", "SADD key reply"],
            &["SMOVE key other element", "SMOVE other key element"],
        ],
    },
    Collection {
        name: "sorted set",
        length: "ZCARD",
        add: |out, key, numbers| _ = out.cmd("ZADD").arg(&key.name).arg(pairs(numbers)),
        remove: |out, key, numbers| {
            _ = out.cmd("ZREM").arg(&key.name).arg(numbers.into_iter().collect::<Vec<_>>())
        },
        setup: None,
        sequences: &[
            &["ZSCORE key element"],
            &["ZMSCORE key element"],
            &["ZRANK key element"],
            &["ZREVRANK key element"],
            &["ZRANGE key index index"],
            &["ZRANGEBYSCORE key element element"],
            &["ZCOUNT key element +inf"],
            &["ZRANDMEMBER key"],
            &["GEOPOS key element"],
            &["ZINCRBY key 0.5 element", "ZREM key element", "ZADD key element element"],
            &["ZREMRANGEBYRANK key index index", "ZADD key element element"],
            &["ZREMRANGEBYSCORE key element element", "ZADD key element element"],
            &["ZPOPMIN key", "ZADD key reply reply"],
            &["ZPOPMAX key", "ZADD key reply reply"],
            &["GEOADD key 13 52 new", "ZREM key new"],
        ],
    },
    Collection {
        name: "list",
        length: "LLEN",
        add: |out, key, numbers| {
            _ = out.cmd("RPUSH").arg(&key.name).arg(numbers.into_iter().collect::<Vec<_>>())
        },
        remove: |out, key, numbers| _ = out.cmd("LPOP").arg(&key.name).arg(numbers.count()),
        setup: None,
        sequences: &[
            &["LINDEX key index"],
            &["LRANGE key index index"],
            &["LPOS key element"],
            &["LSET key index element"],
            &["LPOP key", "LPUSH key reply"],
            &["RPOP key", "RPUSH key reply"],
            &["LMOVE key other LEFT LEFT", "RPOPLPUSH other key"],
            &["LINSERT key BEFORE element new", "LREM key 1 new"],
        ],
    },
    Collection {
        name: "stream",
        length: "XLEN",
        add: |out, key, numbers| {
            numbers.for_each(|id| _ = out.cmd("XADD").arg(&key.name).arg(id).arg(&["f", "v"]));
        },
        remove: |out, key, numbers| _ = out.cmd("XTRIM").arg(&key.name).arg(("MINID", numbers.end)),
        setup: Some("XGROUP CREATE key group 0"),
        sequences: &[
            &["XRANGE key element element"],
            &["XREAD COUNT 1 STREAMS key previous"],
            &["XADD key next f v", "XDEL key reply"],
            &["XCLAIM key group consumer 0 element FORCE", "XACK key group element"],
        ],
    },
    Collection {
        name: "string",
        length: "STRLEN",
        // A string's elements are bytes. They cannot be removed, so new bytes overwrite the oldest.
        add: |out, key, numbers| {
            let offset = (numbers.start - 1) % key.len();
            let bytes = numbers.count().min((key.len() - offset) as usize);
            out.cmd("SETRANGE").arg(&key.name).arg(offset).arg(vec![b'x'; bytes]);
        },
        remove: |_, _, _| (),
        setup: None,
        sequences: &[
            &["GETRANGE key index index"],
            &["SETRANGE key index x"],
            &["GETBIT key bit"],
            &["SETBIT key bit 1", "BITFIELD key INCRBY u8 bit 1"],
            &["APPEND key x"],
        ],
    },
];

impl Collection {
    /// Creates a key with `size` elements.
    pub(crate) fn fill(
        &self,
        connection: &mut Connection,
        name: String,
        size: u64,
    ) -> RedisResult<Key> {
        // Start at 1, because a stream entry cannot have the id 0.
        let key = Key { name, elements: 1..size + 1 };
        for numbers in batches(key.elements.clone()) {
            let mut requests = redis::pipe();
            (self.add)(&mut requests, &key, numbers);
            requests.exec(connection)?;
        }
        Ok(key)
    }
}

pub(crate) fn batches(numbers: Range<u64>) -> impl Iterator<Item = Range<u64>> {
    let end = numbers.end;
    numbers.step_by(BATCH as usize).map(move |start| start..end.min(start + BATCH))
}

impl Key {
    pub(crate) fn len(&self) -> u64 {
        self.elements.end - self.elements.start
    }

    /// Expands `template` into a command on the element at `index`. `reply` is the previous
    /// command's reply.
    pub(crate) fn command(&self, template: &str, index: u64, reply: &str) -> Cmd {
        let mut command = Cmd::new();
        for word in template.split(' ') {
            match word {
                "key" => command.arg(&self.name),
                // The hash tag puts the other key in the same partition as this key.
                "other" => command.arg(format!("{{{}}}", self.name)),
                "element" => command.arg(self.elements.start + index),
                "previous" => command.arg(self.elements.start + index - 1),
                "next" => command.arg(format!("{}-*", self.elements.end - 1)),
                "index" => command.arg(index),
                "bit" => command.arg(8 * index),
                "reply" => command.arg(reply),
                word => command.arg(word),
            };
        }
        command
    }
}

/// Pairs each number with itself, as field and value or as score and member.
fn pairs(numbers: Range<u64>) -> Vec<(u64, u64)> {
    numbers.map(|number| (number, number)).collect()
}
