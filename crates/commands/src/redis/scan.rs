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

/// Parses the cursor of `SCAN` or a similar command.
///
/// # Errors
/// Returns the reply to an invalid cursor.
pub fn parse_cursor(digits: &Bytes) -> Result<u64, Value> {
    let cursor = from_text(digits).or_else(|| parse_rounded_cursor(digits));
    cursor.ok_or(errors::static_error("ERR invalid cursor"))
}

/// Parses a cursor that Lua has converted to a number and back, such as `2.8147497671065e+14`.
///
/// Lua prints 14 significant digits, and cursors have up to 16. The result is the lowest cursor
/// that Lua prints this way. The scan therefore skips nothing, and very rarely repeats an element.
fn parse_rounded_cursor(text: &[u8]) -> Option<u64> {
    let (rounding_error, mantissa) = match text.split_last_chunk()? {
        (mantissa, b"e+14") => (5, mantissa),
        (mantissa, b"e+15") => (50, mantissa),
        _ => return None,
    };
    if !matches!(mantissa, [b'1'..=b'9'] | [b'1'..=b'9', b'.', _, ..]) {
        return None;
    }
    Some(from_text::<f64>(text)? as u64 - rounding_error)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn cursor_that_lua_has_rounded_resumes_just_before_its_position() {
        let parse = |text: &'static str| parse_cursor(&text.into()).ok();
        assert_eq!(parse("281474976710655"), Some(281_474_976_710_655));
        assert_eq!(parse("2.8147497671066e+14"), Some(281_474_976_710_655));
        assert_eq!(parse("9.007199254741e+15"), Some(9_007_199_254_740_950));
        assert_eq!(parse("1e+14"), Some(99_999_999_999_995));
        for invalid in ["1e+3", "-1e+14", "0e+14", "1.e+14", "1.xe+14", "e+14", "12e+14", "1.5"] {
            assert_eq!(parse(invalid), None, "{invalid}");
        }
    }
}
