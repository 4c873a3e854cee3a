//! Generates random requests. They use few keys, so that they interact, and include all the common
//! mistakes.

use bytes::Bytes;
use rand::rngs::StdRng;
use rand::seq::IndexedRandom;
use rand::{Rng, SeedableRng};

use super::Request;

/// Key names, including some that contain glob pattern characters.
pub const KEYS: &[&[u8]] = &[
    b"",
    b"a",
    b"b",
    b"ab",
    b"abc",
    b"{tag}a",
    b"{tag}b",
    b"k\0k",
    b"\xFF\xFE",
    b"[a-c]",
    b"h?llo",
    b"a*b",
    b"\\",
    b"line\r\nbreak",
    b"a name that is a little longer than most and that a hash has to go through in several steps",
];

const VALUES: &[&[u8]] = &[
    b"",
    b"0",
    b"10",
    b"-5",
    b"007",
    b"-0",
    b" 1",
    b"+1",
    b"1.5",
    b"9223372036854775807",
    b"-9223372036854775808",
    b"9223372036854775808",
    b"hello world",
    b"\0\xFF\r\n$5\r\n",
];

/// Valid and invalid values for numeric arguments.
const NUMBERS: &[&str] = &[
    "0",
    "1",
    "2",
    "3",
    "5",
    "-1",
    "-2",
    "-100",
    "1000000",
    "9223372036854775807",
    "-9223372036854775808",
    "9223372036854775808",
    "-9223372036854775809",
    "99999999999999999999",
    "007",
    "-0",
    "+5",
    "1.5",
    "1e3",
    "0x10",
    "abc",
    "",
    " 1",
    "1 ",
];

const OFFSETS: &[&str] = &[
    "0",
    "1",
    "4",
    "30",
    "300",
    "-1",
    "abc",
    "01",
    "536870912",
    "9223372036854775807",
    "9223372036854775808",
];

/// Times that are malformed, in the past, or too large to represent.
const EDGE_CASE_TIMES: &[&str] = &[
    "0",
    "-1",
    "-9223372036854775808",
    "9223372036854775807",
    "9223372036854775",
    "9223372036854776",
    "-9223372036854775",
    "abc",
    "",
    "1.5",
    "0100",
];

/// Glob patterns. `**` is omitted because, due to a bug in Redis's matcher, it matches every key
/// except the empty one.
const PATTERNS: &[&[u8]] = &[
    b"*",
    b"a*",
    b"*b",
    b"?",
    b"??",
    b"[ab]*",
    b"[a-b]?",
    b"[^a]*",
    b"[b-a]*",
    b"[",
    b"[]",
    b"[]*",
    b"[^]*",
    b"[a-",
    b"[a",
    b"\\*",
    b"\\\\",
    b"\\",
    b"a\\*b",
    b"h\\?llo",
    b"\\[a-c]",
    b"[[]*",
    b"[\\]a]*",
    b"{tag}*",
    b"*\0*",
    b"\xFF*",
    b"[\x80-\xFF]*",
    b"line*",
    b"*a*b*",
    b"",
    b"h[?]llo",
    b"a**b",
    b"[^a-z]*",
];

/// The next step of a comparison.
pub enum Step {
    /// Requests that are sent as one pipeline.
    Batch(Vec<Request>),
    /// A request that may give the key in its first argument a TTL of a few milliseconds.
    ShortLife(Request),
    /// A full `SCAN` with these options.
    Walk(Vec<Bytes>),
    /// A `DBSIZE` request.
    Count,
}

/// A generator of random requests.
pub struct Requests {
    pub rng: StdRng,
    lives: i64,
}

pub fn request(words: &[&str]) -> Request {
    words.iter().map(|word| Bytes::copy_from_slice(word.as_bytes())).collect()
}

impl Requests {
    pub fn new(seed: u64) -> Self {
        Requests { rng: StdRng::seed_from_u64(seed), lives: 0 }
    }

    pub fn step(&mut self) -> Step {
        match self.rng.random_range(0..100) {
            0..3 => Step::ShortLife(self.short_ttl_request()),
            3..7 => Step::Walk(self.scan_options()),
            7 => Step::Count,
            8..14 => Step::Batch(self.transaction()),
            _ => {
                let length = self.rng.random_range(1..=16);
                Step::Batch((0..length).map(|_| self.any()).collect())
            }
        }
    }

    /// Returns a random request, which sometimes contains a mistake.
    fn any(&mut self) -> Request {
        let mut request = match self.rng.random_range(0..100) {
            0..30 => self.value_request(),
            30..50 => self.collection_request(),
            50..70 => self.stream_request(),
            70..90 => self.key_request(),
            90 => return self.keyspace_request(),
            _ => return self.keyless_request(),
        };

        match self.rng.random_range(0..60) {
            0 if request.len() > 1 => drop(request.pop()),
            1 => request.push(self.value()),
            2 => {
                let last = request[request.len() - 1].clone();
                request.push(last);
            }
            3 => request[0] = request[0].to_ascii_lowercase().into(),
            _ => {}
        }
        request
    }

    fn value_request(&mut self) -> Request {
        let key = self.key();
        let value = self.value();
        match self.rng.random_range(0..32) {
            0..7 => {
                let mut request = vec![Bytes::from("SET"), key, value];
                for _ in 0..self.option_count() {
                    request.extend(self.set_option());
                }
                request
            }
            7..10 => vec!["GET".into(), key],
            10 => vec!["GETDEL".into(), key],
            11 | 12 => {
                let mut request = vec![Bytes::from("GETEX"), key];
                for _ in 0..self.option_count() {
                    request.extend(self.getex_option());
                }
                request
            }
            13 => vec!["GETRANGE".into(), key, self.number(), self.number()],
            14 => vec!["GETSET".into(), key, value],
            15 => vec!["INCR".into(), key],
            16 => vec!["DECR".into(), key],
            17 | 18 => vec!["INCRBY".into(), key, self.number()],
            19 => vec!["DECRBY".into(), key, self.number()],
            20 | 21 => vec!["APPEND".into(), key, value],
            22 | 23 => vec!["SETRANGE".into(), key, self.choice(OFFSETS), value],
            24 => vec!["STRLEN".into(), key],
            25 => vec!["SETNX".into(), key, value],
            26 => vec!["SETEX".into(), key, self.ttl_s(), value],
            27 => vec!["PSETEX".into(), key, self.ttl_ms(), value],
            28 | 29 => self.multi_key_request("MGET"),
            _ => {
                let mut request = vec![Bytes::from("MSET")];
                for _ in 0..self.rng.random_range(1..5) {
                    request.extend([self.key(), self.value()]);
                }
                request
            }
        }
    }

    fn key_request(&mut self) -> Request {
        let key = self.key();
        match self.rng.random_range(0..25) {
            0 | 1 => self.multi_key_request("DEL"),
            2 => self.multi_key_request("UNLINK"),
            3 | 4 => self.multi_key_request("EXISTS"),
            5 => self.multi_key_request("TOUCH"),
            6 => vec!["TYPE".into(), key],
            7 | 8 => vec!["TTL".into(), key],
            9 | 10 => vec!["PTTL".into(), key],
            11 => vec!["EXPIRETIME".into(), key],
            12 => vec!["PEXPIRETIME".into(), key],
            13 | 14 => vec!["PERSIST".into(), key],
            15..18 => self.expire("EXPIRE", Self::ttl_s),
            18..20 => self.expire("PEXPIRE", Self::ttl_ms),
            20..23 => self.expire("EXPIREAT", Self::timestamp_s),
            _ => self.expire("PEXPIREAT", Self::timestamp_ms),
        }
    }

    /// Returns a request that applies to the whole keyspace. Scans that return keys are left to the
    /// walk step.
    fn keyspace_request(&mut self) -> Request {
        const FIXED: &[&[&str]] = &[
            &["FLUSHALL"],
            &["FLUSHDB", "async"],
            &["flushall", "SYNC"],
            &["FLUSHALL", "now"],
            &["FLUSHDB", "SYNC", "SYNC"],
            &["SCAN"],
            &["SCAN", "abc"],
            &["SCAN", ""],
            &["SCAN", "0", "COUNT", "0"],
            &["SCAN", "0", "COUNT", "-1"],
            &["SCAN", "0", "COUNT", "abc"],
            &["SCAN", "0", "MATCH"],
            &["SCAN", "0", "FROB", "a"],
            &["DBSIZE", "a"],
        ];
        request(FIXED.choose(&mut self.rng).expect("there are some"))
    }

    fn keyless_request(&mut self) -> Request {
        /// A word that is longer than the part of a request that an error message echoes.
        const LONG: &str = "nonsense-nonsense-nonsense-nonsense-nonsense-nonsense-nonsense-\
            nonsense-nonsense-nonsense-nonsense-nonsense-nonsense-nonsense-nonsense-nonsense";
        const FIXED: &[&[&str]] = &[
            &["PING"],
            &["PING", ""],
            &["PING", "a", "b"],
            &["SELECT", "0"],
            &["SELECT", "16"],
            &["SELECT", "-1"],
            &["SELECT", "abc"],
            &["NONSENSE"],
            &["NONSENSE", "a", "b c", "d\r\ne"],
            &["NONSENSE", "a\0b", "c"],
            &["NONSENSE", LONG, "a"],
            &["NONSENSE", "a", "b", LONG],
            &[LONG, "a"],
            &["CLIENT", LONG],
            &["", "a"],
            &["CLIENT"],
            &["CLIENT", "NONSENSE"],
            &["CLIENT", "GETNAME"],
            &["CLIENT", "GETNAME", "a"],
            &["CLIENT", "SETNAME", "me"],
            &["CLIENT", "SETNAME", ""],
            &["CLIENT", "SETNAME", "a b"],
            &["CLIENT", "SETNAME", "a\nb"],
            &["CLIENT", "NO-EVICT", "ON"],
            &["CLIENT", "NO-EVICT", "maybe"],
            &["CLIENT", "LIST", "ID", "abc"],
            &["CLIENT", "LIST", "FROB"],
            &["CLIENT", "KILL", "ID", "abc"],
            &["CLIENT", "KILL", "ID", "987654321"],
            &["CLIENT", "KILL", "FROB", "a"],
            &["AUTH", "password"],
            &["AUTH", "default", "password"],
            &["AUTH", "somebody", "password"],
            &["AUTH", "a", "b", "c"],
            &["HELLO", "4"],
            &["HELLO", "abc"],
            &["HELLO", "3", "FROB"],
            &["HELLO", "2", "SETNAME", "a b"],
            &["HELLO", "2", "AUTH", "somebody", "password"],
            &["COMMAND", "GETKEYS", "SET", "a", "b"],
            &["COMMAND", "GETKEYS", "mset", "a", "1", "b", "2"],
            &["COMMAND", "GETKEYS", "MGET", "a", "b", "c"],
            &["COMMAND", "GETKEYS", "GET"],
            &["COMMAND", "GETKEYS", "PING"],
            &["COMMAND", "GETKEYS", "NONSENSE", "a"],
            &["COMMAND", "NONSENSE"],
            &["CONFIG", "NONSENSE"],
            &["CONFIG", "GET"],
        ];
        match self.rng.random_range(0..8) {
            0 => vec!["ECHO".into(), self.value()],
            1 => vec!["PING".into(), self.value()],
            _ => request(FIXED.choose(&mut self.rng).expect("there are some")),
        }
    }

    fn expire(&mut self, name: &'static str, time: fn(&mut Self) -> Bytes) -> Request {
        let mut request = vec![name.into(), self.key(), time(self)];
        for _ in 0..self.option_count() {
            request.push(self.choice(&["NX", "XX", "GT", "LT", "gt", "lt", "xx", "ZZ"]));
        }
        request
    }

    fn short_ttl_request(&mut self) -> Request {
        let key = self.key();
        let value = self.value();
        let ms: Bytes = self.rng.random_range(1..30).to_string().into();
        match self.rng.random_range(0..5) {
            0 => vec!["SET".into(), key, value, "PX".into(), ms],
            1 => vec!["SET".into(), key, value, "XX".into(), "PX".into(), ms, "GET".into()],
            2 => vec!["PSETEX".into(), key, ms, value],
            3 => vec!["PEXPIRE".into(), key, ms],
            _ => vec!["GETEX".into(), key, "px".into(), ms],
        }
    }

    fn scan_options(&mut self) -> Vec<Bytes> {
        let mut options = Vec::new();
        if self.rng.random_bool(0.8) {
            let pattern = PATTERNS.choose(&mut self.rng).expect("there are some");
            options.extend([Bytes::from("MATCH"), Bytes::from_static(pattern)]);
        }
        if self.rng.random_bool(0.5) {
            options
                .extend(["COUNT".into(), self.choice(&["1", "2", "1000", "9223372036854775807"])]);
        }
        if self.rng.random_bool(0.2) {
            options.extend([
                "TYPE".into(),
                self.choice(&["string", "STRING", "hash", "set", "list", "nonsense"]),
            ]);
        }
        options
    }

    fn multi_key_request(&mut self, name: &'static str) -> Request {
        let count = self.rng.random_range(1..6);
        let keys = (0..count).map(|_| self.key());
        std::iter::once(Bytes::from(name)).chain(keys).collect()
    }

    fn set_option(&mut self) -> Vec<Bytes> {
        match self.rng.random_range(0..9) {
            0 => vec!["NX".into()],
            1 => vec!["XX".into()],
            2 => vec!["GET".into()],
            3 => vec!["KEEPTTL".into()],
            4 => vec!["ex".into(), self.ttl_s()],
            5 => vec!["PX".into(), self.ttl_ms()],
            6 => vec!["EXAT".into(), self.timestamp_s()],
            7 => vec!["pxat".into(), self.timestamp_ms()],
            _ => vec![self.choice(&["FROB", "EX", "PERSIST", "", "NXX"])],
        }
    }

    fn getex_option(&mut self) -> Vec<Bytes> {
        match self.rng.random_range(0..6) {
            0 => vec!["PERSIST".into()],
            1 => vec!["EX".into(), self.ttl_s()],
            2 => vec!["px".into(), self.ttl_ms()],
            3 => vec!["EXAT".into(), self.timestamp_s()],
            4 => vec!["PXAT".into(), self.timestamp_ms()],
            _ => vec![self.choice(&["FROB", "EX", "KEEPTTL", "NX"])],
        }
    }

    /// Returns a random number of options, which is usually 0 or 1.
    fn option_count(&mut self) -> usize {
        [0, 0, 0, 1, 1, 1, 2, 3][self.rng.random_range(0..8)]
    }

    pub(super) fn key(&mut self) -> Bytes {
        Bytes::from_static(KEYS.choose(&mut self.rng).expect("there are some"))
    }

    pub(super) fn value(&mut self) -> Bytes {
        match self.rng.random_range(0..24) {
            0 => Bytes::from(vec![b'v'; self.rng.random_range(0..3_000)]),
            _ => Bytes::from_static(VALUES.choose(&mut self.rng).expect("there are some")),
        }
    }

    pub(super) fn number(&mut self) -> Bytes {
        self.choice(NUMBERS)
    }

    pub(super) fn choice(&mut self, words: &[&'static str]) -> Bytes {
        Bytes::from_static(words.choose(&mut self.rng).expect("there are some").as_bytes())
    }

    /// Returns a TTL in seconds that is far from all other TTLs in this comparison and well beyond
    /// its end, so that both servers order the TTLs the same way despite their clocks.
    fn distinct_ttl_s(&mut self) -> i64 {
        const STEPS: i64 = 10_007;
        self.lives += 1;
        // Multiplying by a prime visits every step before any step repeats.
        (1 + self.lives * 7_919 % STEPS) * 1_000
    }

    fn time(&mut self, usual: impl FnOnce(&mut Self) -> i64) -> Bytes {
        if self.rng.random_range(0..6) == 0 {
            return self.choice(EDGE_CASE_TIMES);
        }
        usual(self).to_string().into()
    }

    fn ttl_s(&mut self) -> Bytes {
        self.time(Self::distinct_ttl_s)
    }

    fn ttl_ms(&mut self) -> Bytes {
        self.time(|this| this.distinct_ttl_s() * 1_000)
    }

    fn timestamp_s(&mut self) -> Bytes {
        self.time(|this| 4_000_000_000 + this.distinct_ttl_s())
    }

    fn timestamp_ms(&mut self) -> Bytes {
        self.time(|this| (4_000_000_000 + this.distinct_ttl_s()) * 1_000)
    }
}
