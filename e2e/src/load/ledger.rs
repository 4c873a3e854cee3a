//! Tracks which values each key may hold: the last acknowledged version, or any version written
//! during the run whose outcome is unknown.

use flin_check::{History, Outcome, Read, Verdict, Write, check};

use crate::traffic::Tagged;

/// The keys that one worker writes, and the outcomes of those writes.
pub(super) struct Ledger {
    entries: Vec<Entry>,
    /// The number of acknowledged writes, including versions that were later overwritten.
    pub(super) acknowledged: u64,
    /// The number of writes whose outcome is unknown.
    pub(super) maybe: u64,
}

struct Entry {
    key: String,
    next_version: u64,
    acknowledged: Option<u64>,
    maybe: Vec<u64>,
}

/// The result of reading a key at the end of the run.
pub(super) struct FinalRead {
    pub(super) key: String,
    pub(super) value: Option<Vec<u8>>,
}

impl Ledger {
    /// Creates a ledger for these keys.
    pub(super) fn of(keys: impl Iterator<Item = String>) -> Self {
        let fresh = |key| Entry { key, next_version: 0, acknowledged: None, maybe: Vec::new() };
        Self { entries: keys.map(fresh).collect(), acknowledged: 0, maybe: 0 }
    }

    /// Returns the number of keys.
    pub(super) fn len(&self) -> usize {
        self.entries.len()
    }

    /// Returns the name of the key at index `at`.
    pub(super) fn key(&self, at: usize) -> &str {
        &self.entries[at].key
    }

    /// Allocates a new, unused version of a key. Returns the key, the version and the value's tag.
    pub(super) fn next(&mut self, at: usize) -> (&str, u64, String) {
        let entry = &mut self.entries[at];
        let version = entry.next_version;
        entry.next_version += 1;
        (&entry.key, version, tag(&entry.key, version))
    }

    /// Records that a version was acknowledged.
    pub(super) fn acknowledge(&mut self, at: usize, version: u64) {
        self.entries[at].acknowledged = Some(version);
        self.acknowledged += 1;
    }

    /// Records a write with an unknown outcome, which may take effect at any time or never.
    pub(super) fn record_unknown(&mut self, at: usize, version: u64) {
        self.entries[at].maybe.push(version);
        self.maybe += 1;
    }

    /// Checks the `value` that this worker read between two of its writes. The value must be the
    /// last acknowledged version or a version with an unknown outcome. This catches a node that
    /// keeps serving reads after losing leadership.
    ///
    /// # Errors
    /// Returns a message with the unexpected value.
    pub(super) fn expect(
        &self,
        at: usize,
        value: Option<&[u8]>,
        value_bytes: usize,
    ) -> Result<(), String> {
        let entry = &self.entries[at];
        let Some(value) = value else {
            return match entry.acknowledged {
                Some(version) => Err(format!("{} is absent after {version}", entry.key)),
                None => Ok(()),
            };
        };

        let seen = Tagged::recognize(value, value_bytes);
        let mut allowed = entry.acknowledged.iter().chain(&entry.maybe);
        if allowed.any(|version| seen == tag(&entry.key, *version)) {
            return Ok(());
        }

        let last = entry.acknowledged;
        let key = &entry.key;
        Err(format!("{key} holds {seen:?}; the last acknowledged version is {last:?}"))
    }

    /// Checks the final reads, all of which began after the last write in every ledger had
    /// finished. Overwritten versions are left out of the history, so a version that reappears
    /// counts as an altered value.
    ///
    /// # Errors
    /// Fails if the checker cannot evaluate the history.
    pub(super) fn judge(
        ledgers: &[Self],
        seen: Vec<FinalRead>,
        value_bytes: usize,
    ) -> Result<Verdict, String> {
        let mut history = History::default();
        for entry in ledgers.iter().flat_map(|ledger| &ledger.entries) {
            let versions = entry.maybe.iter().map(|version| (*version, Outcome::Unknown));
            let last = entry.acknowledged.map(|version| (version, Outcome::Acknowledged));
            for (version, outcome) in versions.chain(last) {
                let key = entry.key.clone();
                let value = tag(&entry.key, version);
                history.push(Write { key, value: Some(value), from: 0, to: 1, outcome });
            }
        }

        for FinalRead { key, value } in seen {
            let value = value.map(|value| Tagged::recognize(&value, value_bytes));
            history.push(Read { key, value, from: 2, to: 3 });
        }

        check(&history).map_err(|e| e.to_string())
    }
}

fn tag(key: &str, version: u64) -> String {
    format!("{key}.{version}")
}

#[cfg(test)]
mod tests {
    use super::*;

    fn ledger() -> Ledger {
        let mut ledger = Ledger::of(["a".to_owned(), "b".to_owned()].into_iter());
        for (at, is_acknowledged) in [(0, true), (0, true), (0, false), (1, true)] {
            let (_, version, _) = ledger.next(at);
            if is_acknowledged {
                ledger.acknowledge(at, version)
            } else {
                ledger.record_unknown(at, version)
            }
        }
        ledger
    }

    fn judge(a: Option<&str>, b: Option<&str>) -> bool {
        let seen = [("a", a), ("b", b)].map(|(key, tag)| FinalRead {
            key: key.to_owned(),
            value: tag.map(|tag| Tagged::expand(tag, 32)),
        });
        Ledger::judge(&[ledger()], seen.into(), 32).expect("a valid history").is_clean()
    }

    #[test]
    fn acknowledged_and_unknown_versions_are_accepted() {
        assert!(judge(Some("a.1"), Some("b.0")));
        assert!(judge(Some("a.2"), Some("b.0")));
    }

    #[test]
    fn read_returns_the_last_acknowledged_or_an_unknown_version() {
        let ledger = ledger();
        let sees = |tag: &str| ledger.expect(0, Some(&Tagged::expand(tag, 32)), 32).is_ok();
        assert!(sees("a.1") && sees("a.2"));
        assert!(!sees("a.0") && !sees("b.0"));
        assert!(ledger.expect(0, None, 32).is_err());
    }

    #[test]
    fn absent_replaced_and_foreign_values_are_found() {
        assert!(!judge(None, Some("b.0")));
        assert!(!judge(Some("a.0"), Some("b.0")));
        assert!(!judge(Some("a.1"), Some("a.1")));
    }
}
