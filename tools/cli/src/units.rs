//! Formatting and parsing of sizes, durations and counts.

use bytesize::ByteSize;
use flin_settings::Size;

/// Formats a byte count: `812 B`, `1.5 KiB`, `3.4 GiB`.
pub(crate) fn bytes(count: u64) -> String {
    ByteSize(count).to_string()
}

/// Formats a duration using its two largest units: `45 s`, `2 min 5 s`, `3 h 10 min`, `7 d 0 h`.
pub(crate) fn seconds(count: u64) -> String {
    let days = count / 86_400;
    let hours = count / 3_600 % 24;
    let minutes = count / 60 % 60;
    match (days, hours, minutes, count % 60) {
        (0, 0, 0, seconds) => format!("{seconds} s"),
        (0, 0, minutes, seconds) => format!("{minutes} min {seconds} s"),
        (0, hours, minutes, _) => format!("{hours} h {minutes} min"),
        (days, hours, ..) => format!("{days} d {hours} h"),
    }
}

/// Formats a latency: `250 µs`, `4.2 ms`, `1.5 s`.
pub(crate) fn microseconds(count: u64) -> String {
    match count {
        ..1_000 => format!("{count} µs"),
        1_000..1_000_000 => format!("{:.1} ms", count as f64 / 1e3),
        _ => format!("{:.1} s", count as f64 / 1e6),
    }
}

/// Formats a count with a singular or plural noun: `1 replica`, `3 replicas`.
pub(crate) fn pluralize(count: u64, thing: &str) -> String {
    format!("{count} {thing}{}", if count == 1 { "" } else { "s" })
}

/// Parses a duration such as `500ms`, `10s`, `5m`, `2h` or `7d` into milliseconds. The unit is
/// required, except for 0.
///
/// # Errors
/// Returns a description of the expected format if the text is not a valid duration or overflows 64
/// bits.
pub(crate) fn parse_ms(text: &str) -> Result<u64, String> {
    let digits = text.bytes().take_while(u8::is_ascii_digit).count();
    let (number, unit) = text.split_at(digits);
    let factor = match unit {
        "" if number == "0" => Some(1),
        "ms" => Some(1),
        "s" => Some(1_000),
        "m" => Some(60_000),
        "h" => Some(3_600_000),
        "d" => Some(86_400_000),
        _ => None,
    };
    factor
        .and_then(|factor| number.parse::<u64>().ok()?.checked_mul(factor))
        .ok_or_else(|| "expected a duration, such as 500ms, 10s, 5m, 2h or 7d".to_owned())
}

/// Parses a size such as `1048576`, `1Mi` or `1MiB` (binary), or `1MB` (decimal). The units are the
/// same as in a node's settings.
///
/// # Errors
/// Returns a description of the expected format if the text is not a valid size or overflows 64
/// bits.
pub(crate) fn parse_bytes(text: &str) -> Result<u64, String> {
    Size::parse(text.trim_end())
        .map(|size| size.0)
        .ok_or_else(|| "expected a size, such as 1048576, 512KiB, 64MiB, 1GiB or 1GB".to_owned())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn amounts_are_formatted_compactly() {
        assert_eq!([1_023, 1_024, 3_650_722_202].map(bytes), ["1023 B", "1.0 KiB", "3.4 GiB"]);
        let rows = [(45, "45 s"), (125, "2 min 5 s"), (11_400, "3 h 10 min"), (608_400, "7 d 1 h")];
        for (count, text) in rows {
            assert_eq!(seconds(count), text);
        }
        assert_eq!([pluralize(1, "node"), pluralize(0, "node")], ["1 node", "0 nodes"]);
    }

    #[test]
    fn duration_requires_a_unit() {
        let rows =
            [("0", 0), ("500ms", 500), ("10s", 10_000), ("5m", 300_000), ("7d", 604_800_000)];
        for (text, expected) in rows {
            assert_eq!(parse_ms(text), Ok(expected));
        }
        for text in ["", "10", "s", "1.5h", "-1s", "5 m", "5M", "99999999999999999d"] {
            assert!(parse_ms(text).is_err(), "{text}");
        }
    }

    #[test]
    fn bytes_are_read_with_and_without_a_unit() {
        let rows = [
            ("0", 0),
            ("1048576", 1 << 20),
            ("64MiB", 64 << 20),
            ("2Gi", 2 << 30),
            ("1TiB", 1 << 40),
            ("8GB", 8_000_000_000),
        ];
        for (text, expected) in rows {
            assert_eq!(parse_bytes(text), Ok(expected));
        }
        for text in ["", "MiB", "1.5GiB", "10M", "8gb", "-1", "99999999999Gi"] {
            assert!(parse_bytes(text).is_err(), "{text}");
        }
    }
}
