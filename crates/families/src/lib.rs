//! Defines key families, which are key name patterns whose matching keys share a partition
//! (docs/internals/placement.md).
//!
//! A family is a prefix pattern in which a single `*` stands for a name. With the family `bull:*:`,
//! the keys `bull:mails:wait` and `bull:mails:17` both have the prefix `bull:mails:`, and only that
//! prefix is hashed.

use std::fmt;
use std::str::FromStr;
use std::sync::Arc;

use serde::{Deserialize, Serialize};

/// The maximum number of families. It is low because every key in every request is compared with
/// each family.
pub const FAMILIES_MAX: usize = 16;

/// The maximum length of a pattern, in bytes.
pub const PATTERN_BYTES_MAX: usize = 64;

/// The text form of an empty list.
const NONE: &str = "none";

/// A validated list of families, in which no key can match more than one family. It is cheap to
/// clone.
///
/// Its text form is a comma-separated list of patterns, or `none`.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(try_from = "Vec<String>", into = "Vec<String>")]
pub struct KeyFamilies(Arc<[Family]>);

/// The text before and after the `*` of a pattern.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
struct Family {
    start: String,
    end: String,
}

/// The reason why a list of families is invalid.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum InvalidFamilies {
    /// A pattern is malformed.
    #[error("the key family {pattern:?} {problem}, as in \"bull:*:\"")]
    Malformed {
        /// The malformed pattern.
        pattern: String,
        /// The requirement that the pattern violates.
        problem: &'static str,
    },
    /// Some key would match both patterns.
    #[error("the key families {0:?} and {1:?} overlap, because a key could match both: remove one")]
    Overlap(String, String),
    /// The list is too long.
    #[error("a cluster can have at most {FAMILIES_MAX} key families, not {0}")]
    TooMany(usize),
}

impl KeyFamilies {
    /// Creates the families from a list of patterns, whose order does not matter.
    ///
    /// # Errors
    /// Returns the first rule that the list violates.
    pub fn new(patterns: &[impl AsRef<str>]) -> Result<Self, InvalidFamilies> {
        if patterns.len() > FAMILIES_MAX {
            return Err(InvalidFamilies::TooMany(patterns.len()));
        }

        let families = patterns.iter().map(|pattern| Family::parse(pattern.as_ref()));
        let mut families = families.collect::<Result<Vec<_>, _>>()?;
        families.sort();

        // A name can be any text, so only the text before the `*` can tell two families apart.
        match families.windows(2).find(|pair| pair[1].start.starts_with(&pair[0].start)) {
            Some(pair) => Err(InvalidFamilies::Overlap(pair[0].pattern(), pair[1].pattern())),
            None => Ok(KeyFamilies(families.into())),
        }
    }

    /// Returns the default families for a new cluster. Each BullMQ queue gets one partition. RQ and
    /// arq get one for each kind of key, such as `rq:job:` and `arq:result:`.
    pub fn default_for_new_cluster() -> Self {
        KeyFamilies::new(&["arq:*:", "bull:*:", "rq:*:"]).expect("the patterns are valid")
    }

    /// Returns whether the list has no families.
    pub fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    /// Returns the patterns in sorted order.
    pub fn patterns(&self) -> Vec<String> {
        self.0.iter().map(Family::pattern).collect()
    }

    /// Returns the prefix of `name` that matches a family, if any. The `*` matches as few bytes as
    /// possible, but at least one. This rule must never change, because the partitions of stored
    /// keys depend on it.
    pub fn matched_prefix<'n>(&self, name: &'n [u8]) -> Option<&'n [u8]> {
        let family = self.0.iter().find(|family| name.starts_with(family.start.as_bytes()))?;
        let end = family.end.as_bytes();
        let skipped = family.start.len() + 1;
        let offset = name.get(skipped..)?.windows(end.len()).position(|window| window == end)?;
        Some(&name[..skipped + offset + end.len()])
    }
}

impl Family {
    fn parse(pattern: &str) -> Result<Self, InvalidFamilies> {
        let malformed =
            |problem| InvalidFamilies::Malformed { pattern: pattern.to_owned(), problem };
        let is_reserved = |c: char| c.is_whitespace() || c.is_control() || "{},".contains(c);

        if pattern.len() > PATTERN_BYTES_MAX {
            return Err(malformed("must have at most 64 bytes"));
        }
        if pattern.contains(is_reserved) {
            return Err(malformed("must have no braces, commas, spaces or control characters"));
        }

        match pattern.split_once('*').filter(|(_, end)| !end.contains('*')) {
            None => Err(malformed("must have exactly one `*`, which stands for a name")),
            Some((_, "")) => Err(malformed("must have text after the `*` that ends the name")),
            Some((start, end)) => Ok(Family { start: start.to_owned(), end: end.to_owned() }),
        }
    }

    fn pattern(&self) -> String {
        format!("{}*{}", self.start, self.end)
    }
}

impl FromStr for KeyFamilies {
    type Err = InvalidFamilies;

    fn from_str(text: &str) -> Result<Self, InvalidFamilies> {
        if text == NONE {
            return Ok(KeyFamilies::default());
        }

        let patterns: Vec<_> = text.split(',').map(str::trim).collect();
        KeyFamilies::new(&patterns)
    }
}

impl fmt::Display for KeyFamilies {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        if self.is_empty() {
            out.write_str(NONE)
        } else {
            out.write_str(&self.patterns().join(","))
        }
    }
}

impl TryFrom<Vec<String>> for KeyFamilies {
    type Error = InvalidFamilies;

    fn try_from(patterns: Vec<String>) -> Result<Self, InvalidFamilies> {
        KeyFamilies::new(&patterns)
    }
}

impl From<KeyFamilies> for Vec<String> {
    fn from(families: KeyFamilies) -> Self {
        families.patterns()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn name_ends_at_the_first_terminator_and_is_not_empty() {
        let families: KeyFamilies = "bull:*:, app/*/q/".parse().unwrap();
        for (name, prefix) in [
            ("bull:mails:wait", Some("bull:mails:")),
            ("bull:mails:17:lock", Some("bull:mails:")),
            ("bull:mails:", Some("bull:mails:")),
            ("bull:::x", Some("bull:::")),
            ("app/a/b/q/1", Some("app/a/b/q/")),
            ("bull:mails", None),
            ("bull::", None),
            ("bull:", None),
            ("my:bull:mails:wait", None),
            ("", None),
        ] {
            let matched = families.matched_prefix(name.as_bytes());
            assert_eq!(matched, prefix.map(str::as_bytes), "{name}");
        }
    }

    #[test]
    fn invalid_list_is_rejected_with_its_reason() {
        let many: Vec<_> = ('a'..='q').map(|letter| format!("{letter}*:")).collect();
        for (text, reason) in [
            ("bull:", "exactly one `*`"),
            ("a*b*:", "exactly one `*`"),
            ("bull:*:,", "exactly one `*`"),
            ("bull:*", "text after the `*`"),
            ("{bull}:*:", "no braces"),
            ("my jobs:*:", "no braces"),
            (&format!("{}*:", "a".repeat(63)), "at most 64 bytes"),
            ("bull:*:,bull:*:", "overlap"),
            ("bull:eu:*:,jobs:*:,bull:*/", "overlap"),
            ("*:,jobs:*:", "overlap"),
            (&many.join(","), "at most 16"),
        ] {
            let error = text.parse::<KeyFamilies>().unwrap_err().to_string();
            assert!(error.contains(reason), "{text}: {error}");
        }
    }

    #[test]
    fn text_form_is_sorted_and_has_a_keyword_for_the_empty_list() {
        for (text, canonical) in [("none", "none"), ("rq:*:,bull:*:", "bull:*:,rq:*:")] {
            assert_eq!(text.parse::<KeyFamilies>().unwrap().to_string(), canonical);
        }
    }

    #[test]
    fn default_families_cover_the_keys_that_contain_a_job_id() {
        let families = KeyFamilies::default_for_new_cluster();
        for (name, prefix) in [
            ("bull:mails:17", "bull:mails:"),
            ("rq:job:5f1c", "rq:job:"),
            ("rq:job:5f1c:dependents", "rq:job:"),
            ("rq:execution:5f1c:9a", "rq:execution:"),
            ("rq:results:5f1c", "rq:results:"),
            ("arq:job:5f1c", "arq:job:"),
            ("arq:in-progress:5f1c", "arq:in-progress:"),
            ("arq:retry:5f1c", "arq:retry:"),
            ("arq:result:5f1c", "arq:result:"),
        ] {
            assert_eq!(families.matched_prefix(name.as_bytes()), Some(prefix.as_bytes()));
        }
    }
}
