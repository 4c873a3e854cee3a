//! Tests cron expressions against the calendar of the `jiff` crate.

use flin_data::operation::Cron;
use jiff::tz::TimeZone;
use jiff::{Timestamp, ToSpan};

fn next_after(expression: &str, time: Timestamp) -> Timestamp {
    let cron: Cron = expression.parse().expect("a valid expression");
    let next = cron.next_after(time.as_millisecond() as u64).expect("a tick");
    Timestamp::from_millisecond(next as i64).expect("a time")
}

#[test]
fn next_tick_follows_the_rules_of_unix_cron() {
    let sunday = "2026-03-01T03:00:00.5Z".parse().unwrap();
    for (expression, next) in [
        ("0 3 * * *", "2026-03-02T03:00:00Z"),
        (" */15  *\t* * * ", "2026-03-01T03:15:00Z"),
        ("10/20 * * * * *", "2026-03-01T03:00:10Z"),
        ("5,50 1-23/11 * * *", "2026-03-01T12:05:00Z"),
        ("30 1 * * FRI", "2026-03-06T01:30:00Z"),
        ("0 9 ? * sat-sun", "2026-03-01T09:00:00Z"),
        ("0 1 * * 7", "2026-03-08T01:00:00Z"),
        ("0 0 31 apr-dec *", "2026-05-31T00:00:00Z"),
        // If both days are restricted, either one is enough, unless `+` asks for both.
        ("0 0 20 * tue", "2026-03-03T00:00:00Z"),
        ("0 0 1-31/10 * tue", "2026-03-03T00:00:00Z"),
        ("0 0 */10 * +tue", "2026-03-31T00:00:00Z"),
        ("0 0 */10 * *", "2026-03-11T00:00:00Z"),
        ("0 0 29 2 +*/7", "2032-02-29T00:00:00Z"),
        ("@hourly", "2026-03-01T04:00:00Z"),
        ("@Weekly", "2026-03-08T00:00:00Z"),
        ("@yearly", "2027-01-01T00:00:00Z"),
    ] {
        assert_eq!(next_after(expression, sunday).to_string(), next, "{expression}");
    }
}

#[test]
fn months_have_the_right_lengths_for_centuries() {
    let mut month = Timestamp::UNIX_EPOCH.to_zoned(TimeZone::UTC);
    while month.year() < 2410 {
        let next = next_after("@monthly", month.timestamp());
        month += 1.month();
        assert_eq!(next, month.timestamp());
    }
}

#[test]
fn invalid_expression_is_rejected_with_the_reason() {
    for (expression, reason) in [
        ("* * * *", "but found 4"),
        ("60 * * * *", "the minute must be from 0 to 59, not '60'"),
        ("0 0 0 * *", "the day of the month must be from 1 to 31, not '0'"),
        ("0 0 * * montag", "the day of the week must be from 0 to 7, not 'montag'"),
        ("1,,2 * * * *", "not ''"),
        ("*/0 * * * *", "the step of the minute must be from 1 to 60, not '0'"),
        ("*/90 * * * *", "the step of the minute must be from 1 to 60, not '90'"),
        ("0 22-2 * * *", "the hour range '22-2' ends before it starts"),
        ("0 0 30 2 *", "none of its months has such a day"),
        ("0 3 */2 * mon", "write '+mon' if a date must match both, or '1-31/2' and 'mon' if"),
        ("0 3 13 * */2", "write '+*/2' if a date must match both, or '13' and '0-7/2' if"),
        ("@every 5m", "the shortcuts are @hourly"),
        ("CRON_TZ=Europe/Berlin 0 3 * * *", "schedules use UTC"),
    ] {
        let error = expression.parse::<Cron>().unwrap_err().to_string();
        assert!(error.starts_with("invalid schedule: ") && error.contains(reason), "{error}");
    }
}
