//! Decodes committed log entries into the form that the state machines apply.

use std::error::Error;

use bytes::Bytes;
use flin_data::Malformed;
use flin_data::command::{Command, Committed, Content};
use flin_data::envelope::Envelope;
use flin_replica::configuration_change;
use flin_storage::ids::{GroupId, LogIndex};
use flin_storage::log::{Entry, EntryKind};
use flin_storage::membership::Configuration;

use crate::error::{Fatal, Result};

/// A decoder that reads a group's entries in order and tracks the group's configuration.
pub(super) struct EntryDecoder {
    group: GroupId,
    current: Configuration,
    /// The index of each configuration change, and the configuration that results from it.
    pub(super) configurations: Vec<(LogIndex, Configuration)>,
}

impl EntryDecoder {
    /// Creates a decoder that starts from the configuration in effect before the first entry.
    pub(super) fn new(group: GroupId, current: &Configuration) -> Self {
        EntryDecoder { group, current: current.clone(), configurations: Vec::new() }
    }

    /// Decodes the next committed entry, using `decode` for the group's commands.
    ///
    /// # Errors
    /// Returns [`Fatal::Entry`] if this version cannot read the entry. Skipping it would make this
    /// replica diverge from the others.
    pub(super) fn decode<C>(
        &mut self,
        Entry { index, term, kind, data }: Entry,
        decode: impl FnOnce(Bytes) -> Result<C, Malformed>,
    ) -> Result<Committed<C>> {
        let group = self.group;
        let unreadable = |error: &dyn Error| Fatal::Entry { group, index, what: error.to_string() };
        let content = match kind {
            EntryKind::Configuration => {
                let change = configuration_change(&data).map_err(|error| unreadable(&error))?;
                // Every replica ignores an invalid change in the same way.
                if let Ok(next) = self.current.after(&change) {
                    self.current = next;
                }
                self.configurations.push((index, self.current.clone()));
                Content::Configuration(self.current.clone())
            }
            // A new leader's first entry.
            EntryKind::Command if data.is_empty() => Content::Nothing,
            EntryKind::Command => {
                Content::Command(decode(data).map_err(|error| unreadable(&error))?)
            }
        };
        Ok(Committed { index, term, content })
    }
}

/// A command of a group that owns partitions.
pub(super) enum Logged {
    /// A command without an envelope, as logged below feature level 3.
    Bare(Command),
    Envelope(Envelope),
}

impl Logged {
    pub(super) fn decode(data: Bytes) -> Result<Logged, Malformed> {
        match Envelope::is_envelope(&data) {
            true => Envelope::decode(data).map(Logged::Envelope),
            false => Command::decode(data).map(Logged::Bare),
        }
    }
}
