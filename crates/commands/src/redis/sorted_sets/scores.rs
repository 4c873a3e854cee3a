//! Scores as arguments.

use flin_data::operation::Score;
use flin_resp::Value;

use crate::errors;

/// A decimal number or an infinity. Numbers that would be rounded to zero or to an infinity are refused.
pub(crate) fn score(argument: &[u8]) -> Result<Score, Value> {
    let is_in_range = |score: &Score| {
        let mut mantissa = argument.iter().take_while(|byte| !byte.eq_ignore_ascii_case(&b'e'));
        let is_extreme = score.get() == 0.0 || score.get().is_infinite();
        !(is_extreme && mantissa.any(|byte| matches!(byte, b'1'..=b'9')))
    };
    parse(argument).filter(is_in_range).ok_or(errors::constant("ERR value is not a valid float"))
}

/// A score in a range, where Redis also accepts leading blanks, rounding, and no text for zero.
pub(super) fn lenient_score(argument: &[u8]) -> Option<Score> {
    if argument.is_empty() { Some(Score::default()) } else { parse(argument.trim_ascii_start()) }
}

fn parse(text: &[u8]) -> Option<Score> {
    Score::new(str::from_utf8(text).ok()?.parse().ok()?)
}
