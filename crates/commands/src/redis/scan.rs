//! Parses the arguments that `SCAN` shares with the commands that scan collections.

use bytes::Bytes;
use flin_resp::Value;

use crate::Args;
use crate::arguments::from_text;
use crate::errors::{self, SYNTAX};

/// The default value of `COUNT`, as in Redis.
pub(super) const SCAN_COUNT: u32 = 10;

/// The options that `SCAN`, `HSCAN` and `SSCAN` share.
pub(super) struct ScanOptions {
    pub(super) count: u32,
    pub(super) pattern: Option<Bytes>,
}

impl ScanOptions {
    /// Parses the value of the option `name`, which must be `MATCH pattern` or `COUNT count`.
    pub(super) fn option(&mut self, name: &str, args: &mut Args) -> Result<(), Value> {
        match name {
            // `MATCH *` matches everything, so drop the pattern to skip the comparisons.
            "MATCH" => self.pattern = Some(args.parse::<Bytes>()?).filter(|pattern| pattern != "*"),
            "COUNT" => match args.parse::<i64>()? {
                count @ 1.. => self.count = u32::try_from(count).unwrap_or(u32::MAX),
                _ => return Err(SYNTAX),
            },
            _ => return Err(SYNTAX),
        }
        Ok(())
    }
}

pub(super) fn parse_cursor(digits: &Bytes) -> Result<u64, Value> {
    from_text(digits).ok_or(errors::static_error("ERR invalid cursor"))
}
