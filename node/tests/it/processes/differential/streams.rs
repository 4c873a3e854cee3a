//! Generates random requests for streams.

use bytes::Bytes;
use flin_resp::Value;
use rand::Rng;

use super::Request;
use super::requests::Requests;

/// Entry IDs, few enough that requests often use the same one, followed by special and malformed
/// IDs.
const IDS: &[&str] = &[
    "1-1",
    "1-2",
    "2-0",
    "2-1",
    "3",
    "3-5",
    "4-0",
    "5-1",
    "6",
    "7-7",
    "8-0",
    "9-9",
    "0",
    "0-0",
    "1",
    "-",
    "+",
    "(1-1",
    "(3",
    "$",
    ">",
    "abc",
    "",
    "1-",
    "1-2-3",
    "18446744073709551615-18446744073709551615",
];

const GROUPS: &[&str] = &["g", "h", ""];
const CONSUMERS: &[&str] = &["ada", "bob", ""];
const COUNTS: &[&str] = &["1", "2", "10", "0", "-1", "abc"];

impl Requests {
    fn entry(&mut self) -> Bytes {
        // Usually pick a well-formed ID.
        let known = if self.rng.random_bool(0.85) { 12 } else { IDS.len() };
        self.choice(&IDS[..known])
    }

    fn optional(&mut self, words: &[&'static str], option: &'static str) -> Vec<Bytes> {
        match self.rng.random_bool(0.3) {
            true => vec![option.into(), self.choice(words)],
            false => Vec::new(),
        }
    }

    /// Returns a random stream request. Anything that would depend on a clock is either omitted or
    /// given explicitly.
    pub(super) fn stream_request(&mut self) -> Request {
        let key = self.choice(&["{tag}s", "{tag}t", "{tag}u", "a"]);
        let group = self.choice(GROUPS);
        let consumer = self.choice(CONSUMERS);
        let named = vec![key.clone(), group.clone()];

        let (name, rest) = match self.rng.random_range(0..44) {
            0..12 => {
                let mut rest = vec![key];
                match self.rng.random_range(0..12) {
                    0 => rest.push("NOMKSTREAM".into()),
                    1 => rest.extend(["MAXLEN".into(), self.choice(COUNTS)]),
                    2 => rest.extend(["minid".into(), self.entry()]),
                    3 => rest.extend(["MAXLEN".into(), "~".into(), self.choice(COUNTS)]),
                    4 => rest.extend(["LIMIT".into(), self.choice(COUNTS)]),
                    _ => {}
                }
                let id = match self.rng.random_range(0..4) {
                    0 => self.entry(),
                    // This ID is higher than most earlier IDs.
                    1 => format!("{}-*", self.rng.random_range(5..60)).into(),
                    _ => format!("{}", self.rng.random_range(5..60)).into(),
                };
                rest.extend([id, self.value(), self.value()]);
                ("XADD", rest)
            }
            12 => ("XLEN", vec![key]),
            13 | 14 => {
                let options = self.optional(COUNTS, "COUNT");
                ("XRANGE", [vec![key, self.entry(), self.entry()], options].concat())
            }
            15 => {
                let options = self.optional(COUNTS, "count");
                ("XREVRANGE", [vec![key, self.entry(), self.entry()], options].concat())
            }
            16 => ("XRANGE", vec![key, "-".into(), "+".into()]),
            17 => ("XREVRANGE", vec![key, "+".into(), "-".into()]),
            18 => ("XDEL", vec![key, self.entry(), self.entry()]),
            19 => {
                let rest = match self.rng.random_range(0..4) {
                    0 => vec!["MAXLEN".into(), self.choice(COUNTS)],
                    1 => vec!["MINID".into(), "=".into(), self.entry()],
                    2 => vec![
                        "MAXLEN".into(),
                        "~".into(),
                        "1".into(),
                        "LIMIT".into(),
                        self.choice(COUNTS),
                    ],
                    _ => vec!["MAXLEN".into(), "5".into(), "LIMIT".into(), "1".into()],
                };
                ("XTRIM", [vec![key], rest].concat())
            }
            20..23 => {
                let mut rest = self.optional(COUNTS, "COUNT");
                let other = self.choice(&["{tag}s", "{tag}t"]);
                rest.extend(["STREAMS".into(), key, other, self.entry(), self.entry()]);
                // Redis 7.0 does not support `+` as an ID here.
                rest.iter_mut().filter(|id| **id == "+").for_each(|id| *id = "$".into());
                ("XREAD", rest)
            }
            23..26 => {
                let mut rest = vec!["CREATE".into(), key, group, self.entry()];
                if self.rng.random_bool(0.5) {
                    rest.push("MKSTREAM".into());
                }
                ("XGROUP", rest)
            }
            26 => ("XGROUP", vec!["SETID".into(), key, group, self.entry()]),
            27 => ("XGROUP", [vec![self.choice(&["DESTROY", "FROB", "destroy"])], named].concat()),
            28 => {
                let name = self.choice(&["CREATECONSUMER", "DELCONSUMER"]);
                ("XGROUP", [vec![name], named, vec![consumer]].concat())
            }
            29..35 => {
                let mut rest = vec!["GROUP".into(), group, consumer];
                rest.extend(self.optional(COUNTS, "COUNT"));
                if self.rng.random_bool(0.1) {
                    rest.push("NOACK".into());
                }
                let id = if self.rng.random_bool(0.7) { ">".into() } else { self.entry() };
                rest.extend(["STREAMS".into(), key, id]);
                ("XREADGROUP", rest)
            }
            35 | 36 => ("XACK", [named, vec![self.entry(), self.entry()]].concat()),
            37 => ("XPENDING", named),
            38 | 39 => {
                let mut rest = [named, vec!["-".into(), "+".into(), self.choice(COUNTS)]].concat();
                if self.rng.random_bool(0.3) {
                    rest.push(consumer);
                }
                ("XPENDING", rest)
            }
            40 => {
                let mut rest =
                    [named, vec![consumer, "0".into(), self.entry(), self.entry()]].concat();
                for option in ["JUSTID", "FORCE", "RETRYCOUNT 3", "LASTID 4-0", "TIME 5", "FROB"] {
                    if self.rng.random_bool(0.15) {
                        rest.extend(option.split(' ').map(Bytes::from));
                    }
                }
                ("XCLAIM", rest)
            }
            41 => {
                let mut rest = [named, vec![consumer, "0".into(), self.entry()]].concat();
                rest.extend(self.optional(COUNTS, "COUNT"));
                ("XAUTOCLAIM", rest)
            }
            42 => ("XINFO", vec![self.choice(&["GROUPS", "STREAM"]), key]),
            _ => ("XINFO", [vec!["CONSUMERS".into()], named].concat()),
        };
        std::iter::once(Bytes::from(name)).chain(rest).collect()
    }
}

/// Returns a request that creates the consumer named in `request`, if there is one.
pub fn consumer_creation(request: &[Bytes]) -> Option<Request> {
    let names = match (super::name(request).as_str(), request) {
        ("xreadgroup", [_, _, group, consumer, .., key, _])
        | ("xclaim" | "xautoclaim", [_, key, group, consumer, ..]) => [key, group, consumer],
        _ => return None,
    };
    Some([super::words("XGROUP CREATECONSUMER"), names.map(Bytes::clone).into()].concat())
}

/// Returns whether a field of `XINFO STREAM` relates to `XADD IDMP`, which Flin does not support.
pub fn is_producer_field(name: &Value) -> bool {
    matches!(
        name,
        Value::Bulk(name)
            if [b"idmp-", b"pids-", b"iids-"].iter().any(|prefix| name.starts_with(*prefix))
    )
}

/// The fields in which the two servers cannot agree: elapsed times, Redis's internal data
/// structures, and values that Redis does not always know.
const MASKED_FIELDS: &[&str] =
    &["idle", "radix-tree-keys", "radix-tree-nodes", "entries-read", "lag"];

/// Returns a stream reply with the fields that cannot be compared masked out.
pub fn masked(value: &Value) -> Value {
    let is_blurred = |name: Option<&Value>| {
        matches!(
            name,
            Some(Value::Bulk(name)) if MASKED_FIELDS.iter().any(|word| name == word)
        )
    };
    let pair = |(name, value): &(Value, Value)| match is_blurred(Some(name)) {
        true => (name.clone(), Value::Null),
        false => (name.clone(), masked(value)),
    };

    match value {
        // Redis 7.0 does not have `inactive`.
        Value::Array(items) if items.iter().nth_back(1) == Some(&Value::text("inactive")) => {
            masked(&Value::Array(items[..items.len() - 2].to_vec()))
        }
        Value::Array(items) if items.iter().any(is_producer_field) => {
            let fields = items.chunks(2).filter(|field| !is_producer_field(&field[0]));
            masked(&Value::Array(fields.flatten().cloned().collect()))
        }
        Value::Map(pairs) => Value::Map(
            pairs
                .iter()
                .filter(|(name, _)| *name != Value::text("inactive") && !is_producer_field(name))
                .map(pair)
                .collect(),
        ),
        // A pending entry consists of its ID, its consumer, the time since its last delivery, and
        // its delivery count.
        Value::Array(items) => match &items[..] {
            [name, consumer, Value::Integer(_), deliveries @ Value::Integer(_)] => {
                Value::Array(vec![name.clone(), consumer.clone(), deliveries.clone()])
            }
            _ => {
                let before = std::iter::once(None).chain(items.iter().map(Some));
                let item = |(before, item)| match is_blurred(before) {
                    true => Value::Null,
                    false => masked(item),
                };
                Value::Array(before.zip(items).map(item).collect())
            }
        },
        other => other.clone(),
    }
}
