//! Fuzzes the cron expressions of queue schedules. An expression must be either rejected with a
//! reason, or have ticks that do not depend on the time from which they are searched.
//!
//! The first line is the expression. The remaining bytes select a time.

#![no_main]

use flin_data::operation::Cron;
use flin_fuzz::input::Input;
use libfuzzer_sys::fuzz_target;

/// A time in the year 2500, before which every expression must have another tick.
const FAR_FUTURE_MS: u64 = 16_730_000_000_000;

fuzz_target!(|data: &[u8]| {
    let mut lines = data.splitn(2, |byte| *byte == b'\n');
    let Ok(text) = str::from_utf8(lines.next().unwrap_or_default()) else { return };
    let mut input = Input::new(lines.next().unwrap_or_default());

    let cron = match text.parse::<Cron>() {
        Ok(cron) => cron,
        Err(error) => return assert!(!error.to_string().is_empty()),
    };

    // A queue shows the stored text, and a client may send that text back.
    let stored = str::from_utf8(cron.text()).expect("the text is UTF-8");
    assert_eq!(stored.parse().as_ref(), Ok(&cron));

    check_next_tick(&cron, input.word() % FAR_FUTURE_MS);
    check_next_tick(&cron, input.number());
});

fn check_next_tick(cron: &Cron, after_ms: u64) {
    let Some(tick_ms) = cron.next_after(after_ms) else {
        return assert!(cron.text().is_empty() || after_ms >= FAR_FUTURE_MS);
    };

    assert!(tick_ms > after_ms && tick_ms.is_multiple_of(1_000));
    assert_eq!(cron.next_after(after_ms.midpoint(tick_ms)), Some(tick_ms));
    assert_eq!(cron.next_after(tick_ms - 1), Some(tick_ms));
}
