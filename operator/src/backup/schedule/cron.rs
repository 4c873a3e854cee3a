//! Evaluates five-field cron expressions in UTC.

use std::cmp::Ordering;

use croner::parser::{CronParser, Seconds};
use croner::{CivilDate, CivilDateTime, CivilTime, CronDateTime, CronError, Resolution, Weekday};
use k8s_openapi::jiff::civil::DateTime;
use k8s_openapi::jiff::tz::Offset;
use k8s_openapi::jiff::{SignedDuration, Timestamp};

/// Returns the first time after `time` that matches `expression`.
pub(super) fn next_after(expression: &str, time: Timestamp) -> Result<Timestamp, CronError> {
    let parser = CronParser::builder().seconds(Seconds::Disallowed).sloppy_ranges(true).build();
    let next = parser
        .parse(expression)?
        .find_next_occurrence(&Utc(Offset::UTC.to_datetime(time)), false)?;
    Offset::UTC.to_timestamp(next.0).map_err(|_| CronError::InvalidTime)
}

/// A UTC time for croner. Its built-in adapter needs a different version of jiff than the
/// Kubernetes types use.
#[derive(Clone)]
struct Utc(DateTime);

impl CronDateTime for Utc {
    fn to_civil(&self) -> CivilDateTime {
        let parts = [self.0.month(), self.0.day(), self.0.hour(), self.0.minute(), self.0.second()];
        let [month, day, hour, minute, second] = parts.map(|part| part as u32);
        CivilDateTime::new(
            CivilDate::from_parts_unchecked(self.0.year().into(), month, day),
            CivilTime::from_parts_unchecked(hour, minute, second),
        )
    }

    fn civil_weekday(&self) -> Weekday {
        Weekday::from_days_from_sunday(self.0.weekday().to_sunday_zero_offset() as u32)
    }

    fn resolve_civil(&self, civil: CivilDateTime) -> Result<Resolution<Self>, CronError> {
        let time = civil.to_string().parse().map_err(|_| CronError::InvalidTime)?;
        Ok(Resolution::Single(Self(time)))
    }

    fn checked_add_seconds(&self, seconds: i64) -> Option<Self> {
        self.0.checked_add(SignedDuration::from_secs(seconds)).ok().map(Self)
    }

    fn cmp_instant(&self, other: &Self) -> Ordering {
        self.0.cmp(&other.0)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn next_time_follows_the_calendar() {
        let sunday = "2026-03-01T03:00:00.5Z".parse().unwrap();
        for (expression, next) in [
            ("0 3 * * *", Some("2026-03-02T03:00:00Z")),
            ("*/15 * * * *", Some("2026-03-01T03:15:00Z")),
            ("30 1 * * FRI", Some("2026-03-06T01:30:00Z")),
            ("@daily", Some("2026-03-02T00:00:00Z")),
            ("0 0 29 2 *", Some("2028-02-29T00:00:00Z")),
            // These mean the same as in a queue's schedule.
            ("0 0 20 * tue", Some("2026-03-03T00:00:00Z")),
            ("0 0 1-31/10 * tue", Some("2026-03-03T00:00:00Z")),
            ("0 0 */10 * +tue", Some("2026-03-31T00:00:00Z")),
            ("0 0 29 2 +*/7", Some("2032-02-29T00:00:00Z")),
            // Queues reject this one, which means the same as in a CronJob.
            ("0 0 */10 * tue", Some("2026-03-03T00:00:00Z")),
            ("0 0 30 2 *", None),
            ("* * * * * *", None),
            ("täglich", None),
        ] {
            let found = next_after(expression, sunday).ok().map(|time| time.to_string());
            assert_eq!(found.as_deref(), next, "{expression}");
        }
    }
}
