//! Keeps keys from expiring in the target while it follows.
//!
//! The target is behind the source. If it expired keys by its own clock, it would lose a session
//! that the source has just extended. So every expiry is postponed by a constant, the source's own
//! deletions remove what expires, and the constant is subtracted at the cut-over.

use std::sync::atomic::{AtomicBool, Ordering::Relaxed};

use bytes::Bytes;
use flin_rdb::request;
use flin_resp::Value;

use crate::client::Client;
use crate::error::Error;

/// About 220,000 years: no real expiry is mistaken for a postponed one.
const DELAY_MS: i64 = 7_000_000_000_000_000;
/// Later times need no delay. This leaves room to add the current time to a relative one.
const POSTPONED_MS_MAX: i64 = 100_000_000_000_000;

#[derive(Default)]
pub(super) struct PostponedExpiries {
    exist: AtomicBool,
}

impl PostponedExpiries {
    /// Postpones an absolute or relative time, in units of `unit_ms`.
    pub(super) fn postpone(&self, time: i64, unit_ms: i64) -> i64 {
        if !(1..POSTPONED_MS_MAX / unit_ms).contains(&time) {
            return time;
        }
        self.exist.store(true, Relaxed);
        time + DELAY_MS / unit_ms
    }

    /// Postpones the expiry that a write sets. Its `command` is in lower case.
    pub(super) fn rewrite(&self, command: &[u8], request: &mut Vec<Bytes>) {
        let Some((position, unit_ms)) = time_argument(command, request) else { return };
        let time = request.get(position).and_then(|text| str::from_utf8(text).ok()?.parse().ok());
        if let Some(time) = time {
            request[position] = self.postpone(time, unit_ms).to_string().into();
        }
        if command.ends_with(b"expireat") {
            // The source has found a condition such as GT to hold.
            request.truncate(3);
        }
    }

    /// Gives all keys of the target their real expiry.
    pub(super) fn restore(&self, target: &mut Client) -> Result<(), Error> {
        if !self.exist.load(Relaxed) {
            return Ok(());
        }
        target.scan(|target, database, names| {
            let reads: Vec<_> = names.iter().map(|name| request!["PEXPIRETIME", name]).collect();
            let write = |(name, expiry): (&Bytes, Value)| match expiry {
                Value::Integer(ms) if (DELAY_MS..DELAY_MS + 2 * POSTPONED_MS_MAX).contains(&ms) => {
                    Some(request!["PEXPIREAT", name, ms - DELAY_MS])
                }
                _ => None,
            };
            let writes: Vec<_> =
                names.iter().zip(target.execute(database, &reads)?).filter_map(write).collect();
            target.execute(database, &writes).map(drop)
        })
    }
}

/// The position of the expiry in a request, and its unit in milliseconds.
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
