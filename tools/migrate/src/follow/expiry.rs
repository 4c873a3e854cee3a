//! Detects the writes that reach a key after the target may have expired it.
//!
//! The target lags behind the source, but expires keys by its own clock. It can therefore lose a
//! session that the source has extended in time. The follower remembers each key's expiry time.
//! The source replicates a deletion before it writes to a key that has expired, so a write that
//! meets a past time has found the key alive in the source. That key is copied again.
//!
//! The target thus has the real expiry times throughout, and the cut-over changes none of them.

use std::collections::HashMap;
use std::hash::BuildHasher;

use bytes::Bytes;
use flin_rdb::{Element, Event, parse_number};

/// How long a time is remembered after the replay has passed it. The source's clock may be behind,
/// and the source may itself be a lagging replica.
const RETENTION_MS: i64 = 10 * 60_000;

/// The expiry times of the keys in the target.
#[derive(Default)]
pub(super) struct Expiries {
    /// The times, by a hash of the database, the key's name and the [`Part`]. A time may outlive
    /// its key, which only causes a needless copy.
    times: HashMap<u64, Times>,
    /// The id of the fields of the key that is being copied.
    copied_fields: u64,
    pruned_ms: i64,
}

/// The range of the expiry times that a hash's fields have had. A key has only one time.
#[derive(Clone, Copy)]
struct Times {
    earliest_ms: i64,
    latest_ms: i64,
}

/// What some times apply to.
#[derive(Clone, Copy, Hash)]
enum Part {
    Key,
    Fields,
}

const PARTS: [Part; 2] = [Part::Key, Part::Fields];

impl Expiries {
    /// Records the expiry of a key or field that is being copied.
    pub(super) fn record_copy(&mut self, event: &Event) {
        match event {
            Event::Key(key) => {
                self.replace(key.database, &key.name, key.expiry_ms);
                self.copied_fields = self.id(key.database, &key.name, Part::Fields);
            }
            Event::Element(Element::Field { expiry_ms: Some(ms), .. }) => {
                self.widen(self.copied_fields, ms.cast_signed());
            }
            _ => {}
        }
    }

    /// Records the effect of a write that was sent at `sent_ms`. `command` must be lowercase.
    pub(super) fn record_write(
        &mut self,
        database: u64,
        command: &[u8],
        request: &[Bytes],
        sent_ms: i64,
    ) {
        let [_, key, rest @ ..] = request else { return };
        let time = expiry_of(command, rest, sent_ms);
        match command {
            b"del" | b"unlink" => {
                request[1..].iter().for_each(|key| self.replace(database, key, None));
            }
            b"mset" => {
                request[1..].iter().step_by(2).for_each(|key| self.replace(database, key, None));
            }
            _ if replaces_keys(command, request) => self.replace(database, key, time),
            b"expire" | b"pexpire" | b"expireat" | b"pexpireat" | b"persist" => {
                self.set(self.id(database, key, Part::Key), time.map(Times::at));
            }
            b"hpexpireat" => self.widen(self.id(database, key, Part::Fields), time.unwrap_or(0)),
            b"copy" | b"rename" | b"renamenx" => {
                for part in PARTS {
                    let from = self.id(database, key, part);
                    let time = match command {
                        b"copy" => self.times.get(&from).copied(),
                        _ => self.times.remove(&from),
                    };
                    self.set(self.id(database, &rest[0], part), time);
                }
            }
            _ => {}
        }
    }

    /// Returns whether a key or one of its fields expires by `horizon_ms`.
    pub(super) fn is_due(&self, database: u64, name: &[u8], horizon_ms: i64) -> bool {
        PARTS.into_iter().any(|part| {
            self.times
                .get(&self.id(database, name, part))
                .is_some_and(|times| times.earliest_ms <= horizon_ms)
        })
    }

    /// Forgets old times. All writes from before `replayed_ms` must have been replayed.
    pub(super) fn prune(&mut self, replayed_ms: i64) {
        if replayed_ms - self.pruned_ms >= RETENTION_MS {
            self.times.retain(|_, times| times.latest_ms >= replayed_ms - RETENTION_MS);
            self.pruned_ms = replayed_ms;
        }
    }

    fn replace(&mut self, database: u64, name: &[u8], expiry_ms: Option<i64>) {
        self.set(self.id(database, name, Part::Key), expiry_ms.map(Times::at));
        self.set(self.id(database, name, Part::Fields), None);
    }

    fn set(&mut self, id: u64, times: Option<Times>) {
        match times {
            Some(times) => self.times.insert(id, times),
            None => self.times.remove(&id),
        };
    }

    fn widen(&mut self, id: u64, expiry_ms: i64) {
        let times = self.times.entry(id).or_insert(Times::at(expiry_ms));
        times.earliest_ms = times.earliest_ms.min(expiry_ms);
        times.latest_ms = times.latest_ms.max(expiry_ms);
    }

    fn id(&self, database: u64, name: &[u8], part: Part) -> u64 {
        self.times.hasher().hash_one((database, name, part))
    }
}

impl Times {
    fn at(ms: i64) -> Self {
        Times { earliest_ms: ms, latest_ms: ms }
    }
}

/// Returns whether a translated write has the same effect whatever its keys held before.
pub(super) fn replaces_keys(command: &[u8], request: &[Bytes]) -> bool {
    match command {
        b"del" | b"unlink" | b"mset" | b"setex" | b"psetex" => true,
        b"set" => !request[3..].iter().any(|option| option.eq_ignore_ascii_case(b"keepttl")),
        _ => false,
    }
}

/// Returns the expiry time that a translated write sets. `rest` follows the write's key.
fn expiry_of(command: &[u8], rest: &[Bytes], sent_ms: i64) -> Option<i64> {
    let (form, number) = match (command, rest) {
        (b"set", [_, option, number]) => (option.to_ascii_lowercase(), number),
        (_, [number, ..]) => (command.to_vec(), number),
        _ => return None,
    };
    let (base_ms, unit_ms) = match &form[..] {
        b"ex" | b"expire" | b"setex" => (sent_ms, 1_000),
        b"px" | b"pexpire" | b"psetex" => (sent_ms, 1),
        b"exat" | b"expireat" => (0, 1_000),
        b"pxat" | b"pexpireat" | b"hpexpireat" => (0, 1),
        _ => return None,
    };
    Some(parse_number::<i64>(number)?.saturating_mul(unit_ms).saturating_add(base_ms))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn hash_is_remembered_until_its_last_field_has_expired() {
        let mut expiries = Expiries::default();
        for ms in [1, 3 * RETENTION_MS] {
            let request = flin_rdb::request!["hpexpireat", "k", ms, "FIELDS", 1_i64, ms];
            expiries.record_write(0, b"hpexpireat", &request, 0);
        }

        expiries.prune(2 * RETENTION_MS);
        assert!(expiries.is_due(0, b"k", 3 * RETENTION_MS));
        expiries.prune(5 * RETENTION_MS);
        assert!(!expiries.is_due(0, b"k", i64::MAX));
    }

    #[test]
    fn key_is_due_from_the_earliest_time_that_its_writes_have_left() {
        for (writes, due_ms) in [
            ("set k v PXAT 5", Some(5)),
            ("set k v ex 2", Some(2_100)),
            ("set k 5", None),
            ("psetex k 5 6", Some(105)),
            ("set k v PXAT 5 | set k v KEEPTTL | incr k", Some(5)),
            ("set k v PXAT 5 | set k v", None),
            ("set k v PXAT 5 | mset a k k v", None),
            ("set k v PXAT 5 | mset a k", Some(5)),
            ("pexpireat k 5 | expireat k 1", Some(1_000)),
            ("pexpireat k 5 | persist k", None),
            ("pexpireat k 5 | del a k", None),
            ("hpexpireat k 5 FIELDS 1 f | hpexpireat k 9 FIELDS 1 g | persist k", Some(5)),
            ("hpexpireat a 5 FIELDS 1 f | rename a k", Some(5)),
            ("pexpireat k 5 | rename k a", None),
            ("pexpireat k 5 | copy k a | del k | copy a k", Some(5)),
        ] {
            let mut expiries = Expiries::default();
            for write in writes.split(" | ") {
                let request: Vec<_> = write.split(' ').map(Bytes::from).collect();
                expiries.record_write(3, &request[0], &request, 100);
            }
            assert_eq!((0..3_000).find(|ms| expiries.is_due(3, b"k", *ms)), due_ms, "{writes}");
            assert!(!expiries.is_due(0, b"k", i64::MAX));
        }
    }
}
