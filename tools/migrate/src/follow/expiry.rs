//! Prevents keys from expiring in the target while it follows the source.
//!
//! The target lags behind the source. If it expired keys by its own clock, it could lose a session
//! that the source has just extended. Every expiry is therefore postponed by a constant. Expired
//! keys are removed by the deletions that the source replicates, and the constant is subtracted
//! again at the cut-over.

use std::sync::atomic::{AtomicBool, Ordering::Relaxed};

use bytes::Bytes;
use flin_rdb::{Element, Event, parse_number, request};
use flin_resp::Value;

use crate::client::{Client, SCAN_COUNT, request_per_key};
use crate::error::Result;
use crate::source::scan::{self, ReadMode};

/// The delay added to key expiries. It is about 220,000 years, so that no real expiry is mistaken
/// for a postponed one.
const DELAY_MS: i64 = 7_000_000_000_000_000;
/// Expiry times from this value upward are so distant that they need no delay. The limit leaves
/// headroom for adding the current time to a relative expiry.
const POSTPONED_MS_MAX: i64 = 100_000_000_000_000;
/// The delay added to hash field expiries, whose times are limited to 2^48 in Flin and 2^46 in
/// Redis.
const FIELD_DELAY_MS: u64 = 1 << 47;
const POSTPONED_FIELD_MS_MAX: u64 = 1 << 46;

#[derive(Default)]
pub(super) struct PostponedExpiries {
    of_keys: AtomicBool,
    of_fields: AtomicBool,
}

impl PostponedExpiries {
    /// Postpones the expiry of a key or field that is being copied.
    pub(super) fn postponed(&self, mut event: Event) -> Event {
        match &mut event {
            Event::Key(key) => key.expiry_ms = key.expiry_ms.map(|ms| self.postpone(ms, 1)),
            Event::Element(Element::Field { expiry_ms: Some(ms), .. }) => {
                *ms = self.postpone_field(*ms)
            }
            _ => {}
        }
        event
    }

    fn postpone_field(&self, ms: u64) -> u64 {
        if ms >= POSTPONED_FIELD_MS_MAX {
            return ms;
        }
        self.of_fields.store(true, Relaxed);
        ms + FIELD_DELAY_MS
    }

    /// Postpones an absolute or relative time that is given in units of `unit_ms`.
    fn postpone(&self, time: i64, unit_ms: i64) -> i64 {
        if !(1..POSTPONED_MS_MAX / unit_ms).contains(&time) {
            return time;
        }
        self.of_keys.store(true, Relaxed);
        time + DELAY_MS / unit_ms
    }

    /// Postpones the expiry that a write sets. `command` must be lowercase.
    pub(super) fn rewrite(&self, command: &[u8], request: &mut Vec<Bytes>) {
        if command == b"hpexpireat"
            && let Some(ms) = request.get(2).and_then(|ms| parse_number(ms))
        {
            request[2] = self.postpone_field(ms).to_string().into();
        }

        let Some((position, unit_ms)) = time_argument(command, request) else { return };
        if let Some(time) = request.get(position).and_then(|time| parse_number(time)) {
            request[position] = self.postpone(time, unit_ms).to_string().into();
        }
        if command.ends_with(b"expireat") {
            // Drop any condition such as `GT`, because the source has already checked it.
            request.truncate(3);
        }
    }

    /// Restores the real expiry of all keys and fields in the target.
    pub(super) fn restore(&self, target: &mut Client) -> Result {
        let of_keys = self.of_keys.load(Relaxed);
        let of_fields = self.of_fields.load(Relaxed);
        if !of_keys && !of_fields {
            return Ok(());
        }

        let mut reader = Client::lazy(&target.endpoint);
        target.scan(|target, database, names| {
            if of_fields {
                restore_fields(&mut reader, target, database, &names)?;
            }
            if of_keys {
                restore_keys(target, database, &names)?;
            }
            Ok(())
        })
    }
}

fn restore_keys(target: &mut Client, database: u64, names: &[Bytes]) -> Result {
    let expiries = target.execute(database, &request_per_key("PEXPIRETIME", names))?;
    let write = |(name, expiry): (&Bytes, Value)| match expiry {
        Value::Integer(ms) if (DELAY_MS..DELAY_MS + 2 * POSTPONED_MS_MAX).contains(&ms) => {
            Some(request!["PEXPIREAT", name, ms - DELAY_MS])
        }
        _ => None,
    };
    let writes: Vec<_> = names.iter().zip(expiries).filter_map(write).collect();
    target.execute(database, &writes).map(drop)
}

fn restore_fields(
    reader: &mut Client,
    target: &mut Client,
    database: u64,
    names: &[Bytes],
) -> Result {
    let mut hashes = scan::describe(reader, database, names)?;
    hashes.retain(|key| key.kind == "hash");

    let postponed = FIELD_DELAY_MS..FIELD_DELAY_MS + POSTPONED_FIELD_MS_MAX;
    let mut key = Bytes::new();
    let mut writes = Vec::new();
    scan::read_described(reader, database, hashes, ReadMode::Plain, &mut |event| {
        match event {
            Event::Key(next) => key = next.name,
            Event::Element(Element::Field { name, expiry_ms: Some(ms), .. })
                if postponed.contains(&ms) =>
            {
                writes.push(request!["HPEXPIREAT", key, ms - FIELD_DELAY_MS, "FIELDS", "1", name]);
            }
            Event::Unsupported(reason) => return Err(target.endpoint.refused(reason)),
            _ => {}
        }

        if writes.len() >= SCAN_COUNT {
            target.execute(database, &std::mem::take(&mut writes))?;
        }
        Ok(())
    })?;
    target.execute(database, &writes).map(drop)
}

/// Returns the position of the expiry argument in a request, and its unit in milliseconds.
fn time_argument(command: &[u8], request: &[Bytes]) -> Option<(usize, i64)> {
    let option = |at: usize| match &request[at].to_ascii_lowercase()[..] {
        b"ex" | b"exat" => Some((at + 1, 1000)),
        b"px" | b"pxat" => Some((at + 1, 1)),
        _ => None,
    };
    match command {
        b"expire" | b"expireat" | b"setex" => Some((2, 1000)),
        b"pexpire" | b"pexpireat" | b"psetex" => Some((2, 1)),
        b"set" => (3..request.len()).find_map(option),
        _ => None,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_the_expiry_of_a_write_is_postponed() {
        let words = |line: &'static str| line.split(' ').map(Bytes::from).collect::<Vec<_>>();
        for (write, expected) in [
            ("set ex px NX EX 5", "set ex px NX EX 7000000000005"),
            ("hpexpireat k 5 GT FIELDS 1 f", "hpexpireat k 140737488355333 GT FIELDS 1 f"),
            ("set px 5", "set px 5"),
            ("psetex k 5 6", "psetex k 7000000000000005 6"),
            ("pexpireat k 9000000000000000000 GT", "pexpireat k 9000000000000000000"),
        ] {
            let mut request = words(write);
            PostponedExpiries::default().rewrite(&request[0].clone(), &mut request);
            assert_eq!(request, words(expected));
        }
    }
}
