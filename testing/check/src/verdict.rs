//! The result of a register check.

use std::collections::BTreeMap;
use std::fmt;

/// The maximum number of anomalies that a verdict's [`fmt::Display`] output lists.
/// [`Verdict::anomalies`] contains all of them.
pub const ANOMALIES_SHOWN: usize = 20;

/// The kinds of anomaly that a key can have.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub enum AnomalyKind {
    /// The key is absent, although a write of a value has settled and no delete can explain the
    /// absence.
    Lost,
    /// A read returned a value that a later settled write had replaced or deleted.
    Stale,
    /// A read returned a value that was never written to this key, though other values were.
    Corrupted,
    /// A read returned a value that cannot exist: the value's write failed or was invoked after the
    /// read, or the key was never written.
    Unexpected,
    /// The key was never read after its last acknowledged write, so the history proves nothing
    /// about it.
    NeverRead,
}

/// An anomaly found on one key.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord)]
pub struct Anomaly {
    /// The key.
    pub key: String,
    /// The kind of anomaly.
    pub kind: AnomalyKind,
    /// The value that was read. It is `None` for an absent key and for [`AnomalyKind::NeverRead`].
    pub value: Option<String>,
    /// When the read was invoked, or 0 for [`AnomalyKind::NeverRead`].
    pub at: u64,
    /// The values that a linearizable register could have returned, where `None` stands for an
    /// absent key. The list is empty for [`AnomalyKind::NeverRead`].
    pub allowed: Vec<Option<String>>,
}

/// Statistics about the checked history.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct Counts {
    /// The number of distinct keys in the history.
    pub keys: u64,
    /// The number of keys with at least one acknowledged write of a value.
    pub keys_acknowledged: u64,
    /// The number of acknowledged writes.
    pub acknowledged: u64,
    /// The number of writes with an unknown outcome.
    pub unknown: u64,
    /// The number of failed writes.
    pub failed: u64,
    /// The number of completed reads.
    pub reads: u64,
}

/// The result of a check.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Verdict {
    /// Statistics about the checked history.
    pub counts: Counts,
    /// Every anomaly, ordered by key and then by time.
    pub anomalies: Vec<Anomaly>,
}

impl Verdict {
    /// Returns whether the check found no anomalies.
    pub fn is_clean(&self) -> bool {
        self.anomalies.is_empty()
    }

    /// Returns the number of anomalies of each kind.
    pub fn counts_by_kind(&self) -> BTreeMap<AnomalyKind, usize> {
        self.anomalies.iter().fold(BTreeMap::new(), |mut counts, anomaly| {
            *counts.entry(anomaly.kind).or_default() += 1;
            counts
        })
    }
}

impl fmt::Display for AnomalyKind {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Self::Lost => "lost",
            Self::Stale => "stale",
            Self::Corrupted => "corrupted",
            Self::Unexpected => "unexpected",
            Self::NeverRead => "never read",
        })
    }
}

impl fmt::Display for Anomaly {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        if self.kind == AnomalyKind::NeverRead {
            return write!(f, "never read: {:?} after its last acknowledged write", self.key);
        }
        write!(
            f,
            "{}: {:?} was {} at {}",
            self.kind,
            self.key,
            DisplayValue(&self.value),
            self.at
        )?;
        let allowed: Vec<_> =
            self.allowed.iter().map(|value| DisplayValue(value).to_string()).collect();
        write!(f, ", could only be {}", allowed.join(" or "))
    }
}

impl fmt::Display for Counts {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(
            f,
            "{} keys ({} acknowledged); writes: {} acknowledged, {} unknown, {} failed; {} reads",
            self.keys,
            self.keys_acknowledged,
            self.acknowledged,
            self.unknown,
            self.failed,
            self.reads
        )
    }
}

impl fmt::Display for Verdict {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}; ", self.counts)?;
        if self.is_clean() {
            return f.write_str("no anomalies");
        }

        let counts: Vec<_> =
            self.counts_by_kind().iter().map(|(kind, n)| format!("{n} {kind}")).collect();
        write!(f, "ANOMALIES: {}", counts.join(", "))?;
        for anomaly in self.anomalies.iter().take(ANOMALIES_SHOWN) {
            write!(f, "\n  {anomaly}")?;
        }
        match self.anomalies.len().checked_sub(ANOMALIES_SHOWN) {
            Some(more) if more > 0 => write!(f, "\n  and {more} more"),
            _ => Ok(()),
        }
    }
}

struct DisplayValue<'a>(&'a Option<String>);

impl fmt::Display for DisplayValue<'_> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self.0 {
            Some(value) => write!(f, "{value:?}"),
            None => f.write_str("absent"),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn lost(n: usize) -> Anomaly {
        Anomaly {
            key: format!("k{n}"),
            kind: AnomalyKind::Lost,
            value: None,
            at: 9,
            allowed: vec![Some("v".into())],
        }
    }

    #[test]
    fn anomaly_names_the_value_read_and_the_allowed_values() {
        assert_eq!(lost(1).to_string(), "lost: \"k1\" was absent at 9, could only be \"v\"");
    }

    #[test]
    fn long_verdict_lists_the_first_anomalies_and_counts_the_rest() {
        let anomalies = (0..ANOMALIES_SHOWN + 3).map(lost).collect();
        let text = Verdict { counts: Counts::default(), anomalies }.to_string();
        assert!(text.contains("ANOMALIES: 23 lost"));
        assert!(text.ends_with("and 3 more"));
    }
}
