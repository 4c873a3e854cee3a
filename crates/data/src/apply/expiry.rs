//! Computes when keys expire.

use crate::refusal::Refusal;
use crate::string::operation::{ExpireCondition, ExpireTime, Expiry};
use flin_storage::ids::Timestamp;

/// The latest possible expiry time. The limit exists because replies return the time as a signed
/// integer.
const TIME_MAX: u64 = i64::MAX as u64;

/// Returns the expiry time of a value that is written at `now`, given the key's previous expiry
/// time `old`.
///
/// # Errors
/// Fails if the time is not positive or is too far in the future.
pub fn resolve_expiry(
    expiry: Expiry,
    old: Option<Timestamp>,
    now: Timestamp,
) -> Result<Option<Timestamp>, Refusal> {
    match expiry {
        Expiry::None => Ok(None),
        Expiry::Keep => Ok(old),
        Expiry::In(ms) if ms > 0 => resolve(ExpireTime::In(ms), now).map(Some),
        Expiry::At(ms) if ms > 0 => resolve(ExpireTime::At(ms), now).map(Some),
        Expiry::In(_) | Expiry::At(_) => Err(Refusal::InvalidExpire),
    }
}

/// Converts `time` to a timestamp. A time before the Unix epoch becomes the epoch, which is also in
/// the past.
pub(crate) fn resolve(time: ExpireTime, now: Timestamp) -> Result<Timestamp, Refusal> {
    let ms = match time {
        ExpireTime::In(ms) => now.0.min(TIME_MAX).checked_add_signed(ms).unwrap_or(0),
        ExpireTime::At(ms) => u64::try_from(ms).unwrap_or(0),
    };
    if ms > TIME_MAX { Err(Refusal::InvalidExpire) } else { Ok(Timestamp(ms)) }
}

pub(crate) fn holds(condition: ExpireCondition, old: Option<Timestamp>, new: Timestamp) -> bool {
    match condition {
        ExpireCondition::Always => true,
        ExpireCondition::Nx => old.is_none(),
        ExpireCondition::Xx => old.is_some(),
        ExpireCondition::Gt => old.is_some_and(|old| new > old),
        ExpireCondition::Lt => old.is_none_or(|old| new < old),
        ExpireCondition::XxLt => old.is_some_and(|old| new < old),
    }
}
