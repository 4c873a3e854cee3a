//! Selects the keys of one application.
//!
//! A migration refers to each database by its number in the source. Only a
//! [`Client`](crate::client::Client) translates that number into the one on its own server.

use std::collections::BTreeMap;

use bytes::Bytes;
use flin_data::read::matches;
use flin_rdb::Event;

use crate::client::DATABASES;
use crate::error::{Error, Result};

/// The keys to copy, and the databases to copy them into. The default selects all keys.
#[derive(Clone, Debug, Default)]
pub struct Selection {
    /// The target of each selected database. If it is empty, all databases keep their numbers.
    databases: BTreeMap<u64, u64>,
    /// A key's name must match one of these glob patterns, unless there are none.
    patterns: Vec<Bytes>,
}

impl Selection {
    /// Selects the keys that match any of `patterns`. `databases` lists the number of each
    /// selected database in the source and in the target.
    ///
    /// # Errors
    /// Returns [`Error::Selection`] if a target is out of range, or if a database appears twice.
    pub fn new(databases: &[(u64, u64)], patterns: Vec<Bytes>) -> Result<Self> {
        let mut targets = BTreeMap::new();
        for &(from, to) in databases {
            require_database(to)?;
            if targets.contains_key(&from) {
                return Err(Error::Selection(format!("database {from} is selected twice")));
            }
            if let Some((other, _)) = targets.iter().find(|(_, target)| **target == to) {
                return Err(Error::Selection(format!(
                    "databases {other} and {from} would both be copied into database {to}\ngive \
                     each of them its own target, as in --db FROM:TO"
                )));
            }
            targets.insert(from, to);
        }
        Ok(Selection { databases: targets, patterns })
    }

    /// Checks that Flin can be the source of the selected databases.
    ///
    /// # Errors
    /// Returns [`Error::Selection`] if a database is out of range.
    pub fn require_flin_source(&self) -> Result {
        self.databases.keys().copied().try_for_each(require_database)
    }

    /// Returns whether all keys are selected.
    pub fn is_everything(&self) -> bool {
        self.databases.is_empty() && self.patterns.is_empty()
    }

    /// Returns whether the source's key `name` in `database` is selected.
    pub fn contains(&self, database: u64, name: &[u8]) -> bool {
        self.contains_database(database) && self.matches(name)
    }

    /// Returns the number that the source's `database` has in the target.
    pub fn target_of(&self, database: u64) -> u64 {
        self.databases.get(&database).copied().unwrap_or(database)
    }

    pub(crate) fn contains_database(&self, database: u64) -> bool {
        self.databases.is_empty() || self.databases.contains_key(&database)
    }

    pub(crate) fn matches(&self, name: &[u8]) -> bool {
        self.patterns.is_empty() || self.patterns.iter().any(|pattern| matches(pattern, name))
    }

    pub(crate) fn patterns(&self) -> &[Bytes] {
        &self.patterns
    }

    /// Returns the databases that were selected by number.
    pub(crate) fn named_databases(&self) -> impl Iterator<Item = u64> {
        self.databases.keys().copied()
    }

    /// Returns the selected databases or, if all are selected, the databases that Flin has.
    pub(crate) fn databases(&self) -> Vec<u64> {
        match self.databases.is_empty() {
            true => (0..DATABASES).collect(),
            false => self.named_databases().collect(),
        }
    }

    /// Returns the selection for the source, where every database has its own number.
    pub(crate) fn in_source(&self) -> Selection {
        let databases = self.named_databases().map(|from| (from, from)).collect();
        Selection { databases, patterns: self.patterns.clone() }
    }

    /// Returns a selection with which the source's keys are read under the target's numbers.
    pub(crate) fn inverse(&self) -> Selection {
        let databases = self.databases.iter().map(|(from, to)| (*to, *from)).collect();
        Selection { databases, patterns: self.patterns.clone() }
    }

    /// Returns the selection of the keys that match one `pattern`.
    pub(crate) fn with_only(&self, pattern: &Bytes) -> Selection {
        Selection { databases: self.databases.clone(), patterns: vec![pattern.clone()] }
    }

    /// Fails if `has_keys` finds no key for one of the patterns, which is probably mistyped.
    pub(crate) fn require_matches(
        &self,
        mut has_keys: impl FnMut(&Bytes) -> Result<bool>,
    ) -> Result {
        for pattern in &self.patterns {
            if !has_keys(pattern)? {
                return Err(Error::Selection(format!(
                    "no key matches \"{}\", so nothing was written\ncheck --match and --db; a \
                     prefix needs a * at its end",
                    pattern.escape_ascii()
                )));
            }
        }
        Ok(())
    }

    /// Wraps `emit` so that it receives no events of unselected keys.
    pub(crate) fn filter(
        &self,
        mut emit: impl FnMut(Event) -> Result,
    ) -> impl FnMut(Event) -> Result {
        let mut is_skipping = false;
        move |event| {
            if let Event::Key(key) = &event {
                is_skipping = !self.contains(key.database, &key.name);
            }
            if !is_skipping {
                return emit(event);
            }
            is_skipping = event != Event::EndOfKey;
            Ok(())
        }
    }
}

fn require_database(number: u64) -> Result {
    if number < DATABASES {
        return Ok(());
    }
    Err(Error::Selection(format!("there is no database {number}: use one from 0 to 15")))
}

#[cfg(test)]
mod tests {
    use flin_rdb::Key;

    use super::*;

    #[test]
    fn each_database_needs_a_target_of_its_own() {
        let error = |databases: &[(u64, u64)]| {
            let error = Selection::new(databases, Vec::new()).err();
            error.map(|error| error.to_string()).unwrap_or_default()
        };
        assert_eq!(error(&[(1, 2), (2, 1), (20, 15)]), "");
        assert!(error(&[(3, 16)]).starts_with("there is no database 16"));
        assert!(error(&[(1, 2), (2, 2)]).starts_with("databases 1 and 2 would both"));
        assert!(error(&[(1, 2), (1, 3)]).starts_with("database 1 is selected twice"));
    }

    #[test]
    fn filter_drops_all_events_of_other_keys() {
        let key = |database, name: &'static str| {
            let key = Key { database, name: name.into(), expiry_ms: None };
            vec![Event::Key(key), Event::Unsupported(name.to_owned()), Event::EndOfKey]
        };
        let library = vec![Event::Library("code".into())];
        let events = [key(1, "a:1"), key(2, "a:2"), library.clone(), key(1, "c"), key(1, "b")];

        let selection = Selection::new(&[(1, 2)], vec!["a:*".into(), "b".into()]).unwrap();
        let mut kept = Vec::new();
        let keep = |event| {
            kept.push(event);
            Ok(())
        };
        events.concat().into_iter().try_for_each(selection.filter(keep)).unwrap();
        assert_eq!(kept, [key(1, "a:1"), library, key(1, "b")].concat());
    }
}
