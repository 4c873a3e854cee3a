//! Formats numbers and lists for a status. Replica and byte counts use the same format as the
//! `flin` command.

use std::borrow::Borrow;

use bytesize::ByteSize;

/// The maximum number of names that a message lists.
const NAMES_MAX: usize = 5;

/// Converts a count to the `i32` that Kubernetes stores, saturating on overflow.
pub(crate) fn saturating_i32(count: impl TryInto<i32>) -> i32 {
    count.try_into().unwrap_or(i32::MAX)
}

/// Converts a large count to the `i64` that Kubernetes stores, saturating on overflow.
pub(crate) fn saturating_i64(count: u64) -> i64 {
    count.try_into().unwrap_or(i64::MAX)
}

/// Joins the first few names for a message, and says how many more there are.
pub(crate) fn join_names(names: &[impl Borrow<str>]) -> String {
    let first = names[..names.len().min(NAMES_MAX)].join(", ");
    match names.len().saturating_sub(NAMES_MAX) {
        0 => first,
        others => format!("{first} and {others} more"),
    }
}

/// Formats a replica count and size, as in `65 replicas (1.0 GiB)`. Omits the size if it is 0 or
/// unknown.
pub(crate) fn replicas(count: u64, bytes: u64) -> String {
    let ending = if count == 1 { "" } else { "s" };
    let size = if bytes == 0 { String::new() } else { format!(" ({})", self::bytes(bytes)) };
    format!("{count} replica{ending}{size}")
}

/// Formats a byte count, as in `812 B`, `716.9 KiB` or `3.4 GiB`.
pub(crate) fn bytes(count: u64) -> String {
    ByteSize(count).to_string()
}

/// Formats a byte count with two significant digits, for messages that must not change on every
/// client write.
pub(crate) fn approximate_bytes(count: u64) -> String {
    if count < 1_024 {
        return bytes(count);
    }

    let unit = 1_u64 << (count.ilog2() / 10 * 10);
    let amount = count as f64 / unit as f64;
    if amount < 10.0 {
        return bytes(count);
    }
    let step = if amount < 100.0 { 1.0 } else { 10.0 };
    let rounded = (amount / step).round() * step * unit as f64;
    format!("{:.0}", ByteSize(rounded as u64).display())
}

/// Formats a byte count exactly as a Kubernetes quantity, such as `10Gi`.
pub(crate) fn quantity(bytes: u64) -> String {
    let units = [("Ti", 1 << 40), ("Gi", 1 << 30), ("G", 1_000_000_000), ("Mi", 1 << 20)];
    let unit = units.into_iter().find(|(_, size)| bytes.is_multiple_of(*size));
    unit.map_or_else(|| bytes.to_string(), |(name, size)| format!("{}{name}", bytes / size))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn approximate_byte_counts_have_two_digits() {
        let shown = [0, 999, 1_536, 15_000, 123_456_789, u64::MAX].map(approximate_bytes);
        assert_eq!(shown, ["0 B", "999 B", "1.5 KiB", "15 KiB", "120 MiB", "16 EiB"]);
    }

    #[test]
    fn replicas_are_counted_with_their_bytes_where_these_are_known() {
        let shown = [(0, 0), (1, 0), (65, 734_106)].map(|(count, bytes)| replicas(count, bytes));
        assert_eq!(shown, ["0 replicas", "1 replica", "65 replicas (716.9 KiB)"]);
    }
}
