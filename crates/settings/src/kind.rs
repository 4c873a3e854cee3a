//! Setting types and their allowed values.

use std::fmt;

use flin_families::KeyFamilies;

use crate::Value;

/// The type of a setting and its allowed values.
#[derive(Clone, Copy, Debug, derive_more::Display)]
#[expect(missing_docs, reason = "`min` and `max` are the lowest and the highest allowed value")]
pub enum Kind {
    /// A non-empty string.
    #[display("a string")]
    Text,
    /// A string, which is empty if the setting is unset.
    #[display("a string, or empty for none")]
    OptionalText,
    /// A non-empty path.
    #[display("a path")]
    Path,
    /// A path, which is empty if the setting is unset.
    #[display("a path, or empty for none")]
    OptionalPath,
    /// An IP address and port to listen on.
    #[display("an IP address and port")]
    Address,
    /// A host and port to connect to, which is empty if the setting is unset.
    #[display("a host and port (`host:port`), or empty for none")]
    OptionalHostPort,
    /// `true` or `false`.
    #[display("true or false")]
    Flag,
    /// A number within inclusive bounds.
    #[display("a number from {min} to {max}")]
    Number { min: u64, max: u64 },
    /// A size in bytes, within inclusive bounds.
    #[display("a size from {} to {}", Size(*min), Size(*max))]
    Bytes { min: u64, max: u64 },
    /// A size in bytes, within inclusive bounds. If it is empty, the node derives the size from
    /// other settings.
    #[display("a size from {} to {}, or empty", Size(*min), Size(*max))]
    OptionalBytes { min: u64, max: u64 },
    /// One of the given words.
    #[display("{}", _0.join(" or "))]
    OneOf(&'static [&'static str]),
    /// A log level, or a list of per-module levels.
    #[display("one of {}, {LOG_OFF}, or a list like info,flin_node=debug", LOG_LEVELS.join(", "))]
    LogFilter,
    /// A list of key families, which is empty if the setting is unset.
    #[display("patterns like `bull:*:` separated by commas, or `none`, or empty")]
    OptionalKeyFamilies,
}

/// The log levels, from least to most verbose.
pub const LOG_LEVELS: [&str; 5] = ["error", "warn", "info", "debug", "trace"];

/// The word that disables logging when it is used in place of a log level.
const LOG_OFF: &str = "off";

/// The binary units. Kubernetes writes them without the `B`.
const UNITS: [(&str, u64); 4] =
    [("TiB", 1 << 40), ("GiB", 1 << 30), ("MiB", 1 << 20), ("KiB", 1 << 10)];

/// The decimal units. `gb` and `G` are deliberately not accepted, because Redis and Java interpret
/// them as binary units.
const DECIMAL_UNITS: [(&str, u64); 6] = [
    ("TB", 1_000_000_000_000),
    ("GB", 1_000_000_000),
    ("MB", 1_000_000),
    ("KB", 1_000),
    ("kB", 1_000),
    ("B", 1),
];

const UNKNOWN_UNIT: &str = "must be a whole number of bytes, or have one of the units KiB, MiB, \
    GiB, TiB (powers of 1024) or kB, MB, GB, TB (powers of 1000)";

impl Kind {
    /// Parses a setting's value from text.
    ///
    /// # Errors
    /// Returns a message that describes the allowed values, such as "must be a number from 1 to
    /// 10".
    pub fn parse(self, text: &str) -> Result<Value, String> {
        let as_text = || Value::Text(text.to_owned());
        let value = match self {
            Kind::Text | Kind::Path if text.is_empty() => None,
            Kind::Text | Kind::OptionalText => Some(as_text()),
            Kind::Path | Kind::OptionalPath => Some(Value::Path(text.into())),
            Kind::Address => text.parse().ok().map(Value::Address),
            Kind::OptionalHostPort => (text.is_empty() || is_host_port(text)).then(as_text),
            Kind::Flag => text.parse().ok().map(Value::Flag),
            Kind::Number { min, max } => number_in_range(number(text), min, max),
            Kind::OptionalBytes { .. } if text.is_empty() => Some(as_text()),
            Kind::Bytes { min, max } | Kind::OptionalBytes { min, max } => {
                let Size(bytes) = Size::parse(text).ok_or(UNKNOWN_UNIT)?;
                number_in_range(Some(bytes), min, max)
            }
            Kind::OneOf(words) => words.contains(&text).then(as_text),
            Kind::LogFilter => text.split(',').all(is_directive).then(as_text),
            Kind::OptionalKeyFamilies if text.is_empty() => Some(as_text()),
            Kind::OptionalKeyFamilies => {
                text.parse::<KeyFamilies>().map_err(|error| format!("is invalid: {error}"))?;
                Some(as_text())
            }
        };
        value.ok_or_else(|| format!("must be {self}"))
    }

    /// Returns the minimum and maximum allowed values of a number or size.
    pub fn bounds(self) -> Option<(u64, u64)> {
        match self {
            Kind::Number { min, max }
            | Kind::Bytes { min, max }
            | Kind::OptionalBytes { min, max } => Some((min, max)),
            _ => None,
        }
    }

    /// Returns whether the value is a size in bytes, which may be written with a unit.
    pub fn is_size(self) -> bool {
        matches!(self, Kind::Bytes { .. } | Kind::OptionalBytes { .. })
    }
}

/// A size in bytes. It is displayed with the largest unit that divides it evenly.
pub struct Size(pub u64);

impl Size {
    /// Parses a size such as `1048576`, `1Mi`, `1MiB` or `1MB`. Returns `None` if the text is not a
    /// size or the size does not fit in 64 bits.
    pub fn parse(text: &str) -> Option<Size> {
        let digits = text.trim_end_matches(|c: char| c.is_ascii_alphabetic());
        let count = number(digits.trim_end())?;
        let unit = unit_bytes(&text[digits.len()..])?;
        count.checked_mul(unit).map(Size)
    }
}

impl fmt::Display for Size {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match UNITS.iter().find(|(_, unit)| self.0 >= *unit && self.0.is_multiple_of(*unit)) {
            Some((name, unit)) => write!(f, "{}{name}", self.0 / unit),
            None => self.0.fmt(f),
        }
    }
}

fn number(text: &str) -> Option<u64> {
    text.replace('_', "").parse().ok()
}

fn unit_bytes(given: &str) -> Option<u64> {
    if given.is_empty() {
        return Some(1);
    }
    let binary =
        UNITS.iter().find(|unit| unit.0 == given || unit.0.strip_suffix('B') == Some(given));
    binary.or_else(|| DECIMAL_UNITS.iter().find(|unit| unit.0 == given)).map(|unit| unit.1)
}

fn number_in_range(number: Option<u64>, min: u64, max: u64) -> Option<Value> {
    number.filter(|n| (min..=max).contains(n)).map(Value::Number)
}

/// Checks a `host:port` address in the same way as the cluster metadata, which stores the members'
/// addresses.
fn is_host_port(text: &str) -> bool {
    text.rsplit_once(':').is_some_and(|(host, port)| {
        !host.is_empty() && port.parse::<u16>().is_ok_and(|port| port != 0)
    })
}

/// Checks one log filter directive. `EnvFilter` cannot do this, because it would interpret a
/// misspelt level as a module name.
fn is_directive(text: &str) -> bool {
    let level = text.rsplit_once('=').map_or(text, |(_, level)| level);
    level == LOG_OFF || LOG_LEVELS.contains(&level)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn sizes_may_carry_a_unit() {
        let kind = Kind::Bytes { min: 0, max: u64::MAX };
        for (text, bytes) in [
            ("17", 17),
            ("64KiB", 64 << 10),
            ("16 MiB", 16 << 20),
            ("2GiB", 2 << 30),
            ("8Gi", 8 << 30),
            ("8GB", 8_000_000_000),
        ] {
            assert_eq!(kind.parse(text), Ok(Value::Number(bytes)), "{text}");
        }
        for text in ["", "MiB", "-1", "1.5GiB", "16M", "99999999999TiB"] {
            assert!(kind.parse(text).is_err(), "{text}");
        }
    }

    #[test]
    fn unknown_unit_is_rejected_with_the_known_ones() {
        let words = Kind::Bytes { min: 0, max: u64::MAX }.parse("8gb").unwrap_err();
        assert!(words.contains("units KiB, MiB, GiB"), "{words}");
    }

    #[test]
    fn rejection_names_the_limits() {
        let kind = Kind::Number { min: 1, max: 10 };
        assert_eq!(kind.parse("11"), Err("must be a number from 1 to 10".to_owned()));
        let kind = Kind::Bytes { min: 1 << 20, max: 1 << 30 };
        assert_eq!(kind.parse("17"), Err("must be a size from 1MiB to 1GiB".to_owned()));
    }

    #[test]
    fn connect_address_needs_host_and_port() {
        for good in ["", "demo-0.demo-nodes:6383", "10.0.0.7:6383", "[::1]:6383"] {
            assert!(Kind::OptionalHostPort.parse(good).is_ok(), "{good}");
        }
        for bad in ["demo-0", ":6383", "demo-0:", "demo-0:0", "demo-0:70000"] {
            assert!(Kind::OptionalHostPort.parse(bad).is_err(), "{bad}");
        }
    }

    #[test]
    fn misspelt_log_level_is_rejected() {
        assert!(Kind::LogFilter.parse("info,flin_node::groups=debug").is_ok());
        assert!(Kind::LogFilter.parse("inof").is_err());
        assert!(Kind::LogFilter.parse("info,flin_node=loud").is_err());
    }
}
