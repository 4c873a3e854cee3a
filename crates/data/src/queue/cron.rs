//! Parses and evaluates cron expressions in UTC.
//!
//! The node that receives an expression parses it, and the log stores the resulting sets of
//! seconds, minutes and so on. All replicas compute the next tick from these sets, and must get the
//! same result in every version. That rules out both a cron library and time zones, whose rules
//! change.

use std::ops::RangeInclusive;
use std::str::FromStr;

use bytes::Bytes;

use crate::codec::wire;
use crate::limits::NAME_BYTES_MAX;

const SECONDS_PER_DAY: u64 = 24 * 60 * 60;

/// The number of days to search for a tick. The rarest date is 29 February on a given weekday,
/// which recurs within 40 years.
const SEARCHED_DAYS: u64 = 41 * 366;

const SECOND: Field = Field { name: "second", range: 0..=59, names: &[] };
const MINUTE: Field = Field { name: "minute", range: 0..=59, names: &[] };
const HOUR: Field = Field { name: "hour", range: 0..=23, names: &[] };
const DAY: Field = Field { name: "day of the month", range: 1..=31, names: &[] };
const MONTH: Field = Field {
    name: "month",
    range: 1..=12,
    names: &["jan", "feb", "mar", "apr", "may", "jun", "jul", "aug", "sep", "oct", "nov", "dec"],
};
/// Both 0 and 7 mean Sunday.
const WEEKDAY: Field = Field {
    name: "day of the week",
    range: 0..=7,
    names: &["sun", "mon", "tue", "wed", "thu", "fri", "sat"],
};

/// A parsed cron expression. Each set has one bit per value. The default value never ticks.
#[wire]
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Cron {
    text: Bytes,
    seconds: u64,
    minutes: u64,
    hours: u64,
    days: u64,
    months: u64,
    weekdays: u64,
    /// Whether a date only has to match one of `days` and `weekdays`. As in Unix cron, this is the
    /// case if both fields are restricted, unless the day of the week starts with `+`.
    matches_either_day: bool,
}

/// An error for an invalid cron expression.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("invalid schedule: {reason}")]
pub struct InvalidCron {
    reason: String,
}

/// The syntax of one field of an expression.
struct Field {
    name: &'static str,
    range: RangeInclusive<u64>,
    /// The names of the values, starting with the lowest value.
    names: &'static [&'static str],
}

impl Cron {
    /// Returns the expression as it was written.
    pub fn text(&self) -> &Bytes {
        &self.text
    }

    /// Returns the time of the first tick after `ms`, or `None` if there is none. Both times are in
    /// milliseconds since the Unix epoch.
    pub fn next_after(&self, ms: u64) -> Option<u64> {
        let start = ms / 1000 + 1;
        let first_day = start / SECONDS_PER_DAY;

        let mut days = (first_day..first_day + SEARCHED_DAYS).filter(|day| self.matches_date(*day));
        let tick = days.find_map(|day| {
            let midnight = day * SECONDS_PER_DAY;
            Some(midnight + self.first_time_of_day(start.saturating_sub(midnight))?)
        });
        tick?.checked_mul(1000)
    }

    fn matches_date(&self, days_since_epoch: u64) -> bool {
        let (month, day) = month_and_day(days_since_epoch);
        // The epoch was a Thursday.
        let has_weekday = contains(self.weekdays, (days_since_epoch + 4) % 7);
        let has_day = contains(self.days, day);

        contains(self.months, month)
            && if self.matches_either_day { has_day || has_weekday } else { has_day && has_weekday }
    }

    /// Returns the first matching second of a day that is not before the second `from`.
    fn first_time_of_day(&self, from: u64) -> Option<u64> {
        let matches_minute =
            |minute: &u64| contains(self.hours, minute / 60) && contains(self.minutes, minute % 60);
        (from / 60..24 * 60)
            .filter(matches_minute)
            .flat_map(|minute| minute * 60..(minute + 1) * 60)
            .find(|second| *second >= from && contains(self.seconds, second % 60))
    }
}

impl FromStr for Cron {
    type Err = InvalidCron;

    /// Parses five fields, six fields that start with the second, or a shortcut such as `@daily`.
    /// An empty expression never ticks.
    fn from_str(text: &str) -> Result<Self, InvalidCron> {
        let text = text.trim();
        if text.is_empty() {
            return Ok(Cron::default());
        }
        if text.len() > NAME_BYTES_MAX {
            return Err(invalid(format!("it is longer than {NAME_BYTES_MAX} bytes")));
        }

        let lowercase = text.to_ascii_lowercase();
        let mut fields: Vec<_> = expand_shortcut(&lowercase)?.split_whitespace().collect();
        let count = fields.len();
        if count == 5 {
            fields.insert(0, "0");
        }
        let [second, minute, hour, day, month, weekday] = fields[..] else {
            return Err(invalid(format!(
                "expected 5 fields (minute, hour, day of the month, month, day of the week), or 6 \
                 that start with the second, but found {count}"
            )));
        };

        let weekdays = WEEKDAY.parse(weekday.strip_prefix('+').unwrap_or(weekday))?;
        let cron = Cron {
            text: Bytes::copy_from_slice(text.as_bytes()),
            seconds: SECOND.parse(second)?,
            minutes: MINUTE.parse(minute)?,
            hours: HOUR.parse(hour)?,
            days: DAY.parse(day)?,
            months: MONTH.parse(month)?,
            weekdays: weekdays | weekdays >> 7,
            matches_either_day: matches_either_day(day, weekday)?,
        };

        match cron.next_after(0) {
            Some(_) => Ok(cron),
            None => Err(invalid("none of its months has such a day")),
        }
    }
}

impl Field {
    /// Parses a comma-separated list of values and ranges, each with an optional step.
    fn parse(&self, text: &str) -> Result<u64, InvalidCron> {
        let mut set = 0;
        for item in text.split(',') {
            let (span, step) = match item.split_once('/') {
                Some((span, step)) => (span, Some(self.parse_step(step)?)),
                None => (item, None),
            };
            let values = self.parse_span(span, step.is_some())?;
            values.step_by(step.unwrap_or(1)).for_each(|value| set |= 1 << value);
        }
        Ok(set)
    }

    fn parse_span(&self, text: &str, has_step: bool) -> Result<RangeInclusive<u64>, InvalidCron> {
        if matches!(text, "*" | "?") {
            return Ok(self.range.clone());
        }
        let Some((first, last)) = text.split_once('-') else {
            let first = self.parse_value(text)?;
            return Ok(first..=if has_step { *self.range.end() } else { first });
        };

        let first = self.parse_value(first)?;
        let last = match self.parse_value(last)? {
            // In a range such as `sat-sun`, Sunday is the end of the week.
            0 if first > 0 && self.range == WEEKDAY.range => 7,
            last => last,
        };
        if first > last {
            let name = self.name;
            return Err(invalid(format!("the {name} range '{text}' ends before it starts")));
        }
        Ok(first..=last)
    }

    fn parse_value(&self, text: &str) -> Result<u64, InvalidCron> {
        let Field { name, range, names } = self;
        let mut named = range.clone().zip(*names);
        let value = named.find(|(_, name)| **name == text).map(|(value, _)| value);

        value.or(text.parse().ok()).filter(|value| range.contains(value)).ok_or_else(|| {
            let (lowest, highest) = range.clone().into_inner();
            invalid(format!("the {name} must be from {lowest} to {highest}, not '{text}'"))
        })
    }

    fn parse_step(&self, text: &str) -> Result<usize, InvalidCron> {
        let name = self.name;
        let highest = self.range.clone().count();
        text.parse().ok().filter(|step| (1..=highest).contains(step)).ok_or_else(|| {
            invalid(format!("the step of the {name} must be from 1 to {highest}, not '{text}'"))
        })
    }
}

/// Returns whether a date has to match only one of the two fields for the day.
///
/// If one field is restricted and the other is a step such as `*/2`, Vixie cron requires both to
/// match, whereas Kubernetes and backup schedules require either. Guessing would be wrong for some
/// users, so such an expression is rejected.
fn matches_either_day(day: &str, weekday: &str) -> Result<bool, InvalidCron> {
    let is_any = |field: &str| matches!(field.split(',').next(), Some("*" | "?"));
    if weekday.starts_with('+') || is_any(day) || is_any(weekday) {
        return Ok(false);
    }
    if !day.starts_with(['*', '?']) && !weekday.starts_with(['*', '?']) {
        return Ok(true);
    }

    let either_day = day.replace(['*', '?'], "1-31");
    let either_weekday = weekday.replace(['*', '?'], "0-7");
    Err(invalid(format!(
        "cron programs disagree on the days '{day}' with the weekdays '{weekday}': write \
         '+{weekday}' if a date must match both, or '{either_day}' and '{either_weekday}' if \
         either is enough"
    )))
}

fn expand_shortcut(text: &str) -> Result<&str, InvalidCron> {
    match text {
        "@hourly" => Ok("0 * * * *"),
        "@daily" | "@midnight" => Ok("0 0 * * *"),
        "@weekly" => Ok("0 0 * * 0"),
        "@monthly" => Ok("0 0 1 * *"),
        "@yearly" | "@annually" => Ok("0 0 1 1 *"),
        _ if text.starts_with('@') => {
            Err(invalid("the shortcuts are @hourly, @daily, @weekly, @monthly and @yearly"))
        }
        _ if text.contains("tz=") => Err(invalid("schedules use UTC, so remove the time zone")),
        _ => Ok(text),
    }
}

fn invalid(reason: impl Into<String>) -> InvalidCron {
    InvalidCron { reason: reason.into() }
}

fn contains(set: u64, value: u64) -> bool {
    set >> value & 1 == 1
}

/// Returns the month and the day of the month of a date in the Gregorian calendar.
fn month_and_day(days_since_epoch: u64) -> (u64, u64) {
    // Count years from 1 March, so that a leap day is the last day of its year. The calendar
    // repeats every 400 years, and the cycle that contains the epoch began on 1 March 1600.
    let day_of_cycle = (days_since_epoch + 135_080) % 146_097;
    let day_of_century = day_of_cycle - 36_524 * (day_of_cycle / 36_524).min(3);
    let day_of_four_years = day_of_century % 1_461;
    let mut day = day_of_four_years - 365 * (day_of_four_years / 365).min(3);

    let mut month = 3;
    for length in [31, 30, 31, 30, 31, 31, 30, 31, 30, 31, 31] {
        if day < length {
            break;
        }
        day -= length;
        month = month % 12 + 1;
    }
    (month, day + 1)
}
