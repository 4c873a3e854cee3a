//! Positions in a stream.

use std::str::FromStr;
use std::time::{SystemTime, UNIX_EPOCH};

use crate::units::parse_ms;

/// An entry id, which also denotes the position just after that entry. The default value is the
/// start of the stream.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, derive_more::Display)]
#[display("{ms}-{number}")]
pub(crate) struct Id {
    /// The time at which the entry was added, in milliseconds since the Unix epoch.
    ms: u64,
    /// A sequence number that distinguishes entries added in the same millisecond.
    number: u64,
}

impl FromStr for Id {
    type Err = ();

    fn from_str(text: &str) -> Result<Id, ()> {
        let (ms, number) = text.split_once('-').ok_or(())?;
        let read = |digits: &str| digits.parse().map_err(|_| ());
        Ok(Id { ms: read(ms)?, number: read(number)? })
    }
}

/// The position to start reading from.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum StartPosition {
    /// Start after this entry.
    After(Id),
    /// Start with the next entry that is added.
    Now,
}

impl FromStr for StartPosition {
    type Err = &'static str;

    fn from_str(text: &str) -> Result<StartPosition, Self::Err> {
        match text {
            "beginning" | "0" => return Ok(StartPosition::After(Id::default())),
            "now" => return Ok(StartPosition::Now),
            _ => {}
        }
        let ago = |ms| Id { ms: now_ms().saturating_sub(ms), number: 0 };
        let id = text.parse().ok().or_else(|| parse_ms(text).ok().map(ago));
        id.map(StartPosition::After).ok_or(
            "expected `beginning`, `now`, a time ago as in 10m, or an id as in 1700000000000-0",
        )
    }
}

fn now_ms() -> u64 {
    let since_1970 = SystemTime::now().duration_since(UNIX_EPOCH).unwrap_or_default();
    u64::try_from(since_1970.as_millis()).unwrap_or(u64::MAX)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn start_position_is_an_id_a_relative_time_or_either_end() {
        let id = Id { ms: 1_700_000_000_000, number: 7 };
        assert_eq!("1700000000000-7".parse(), Ok(StartPosition::After(id)));
        assert_eq!("beginning".parse(), Ok(StartPosition::After(Id::default())));
        assert_eq!("0".parse(), Ok(StartPosition::After(Id::default())));
        assert_eq!("now".parse(), Ok(StartPosition::Now));
        let Ok(StartPosition::After(ago)) = "10m".parse() else { panic!("10m is a time") };
        assert!((590_000..=610_000).contains(&(now_ms() - ago.ms)), "{ago}");
    }

    #[test]
    fn number_without_a_unit_is_neither_an_id_nor_a_time() {
        for text in ["600", "1700000000000", "1700000000000-", "-1", "", "$", "yesterday"] {
            assert!(text.parse::<StartPosition>().is_err(), "{text}");
        }
    }
}
