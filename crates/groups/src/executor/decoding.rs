//! Decodes committed log entries into what the state machines apply.

use bytes::Bytes;
use flin_data::Malformed;
use flin_data::command::{Command, Committed, Content};
use flin_data::envelope::Envelope;
use flin_replica::configuration_change;
use flin_storage::ids::{GroupId, LogIndex};
use flin_storage::log::{Entry, EntryKind};
use flin_storage::membership::{Configuration, ConfigurationChange};

use crate::error::Fatal;

/// The configurations of a group that a number of entries lead to.
pub(crate) struct AppliedConfigurations {
    current: Configuration,
    /// The index of each configuration change, with the configuration from there on.
    pub(crate) applied: Vec<(LogIndex, Configuration)>,
}

impl AppliedConfigurations {
    /// Begins with the configuration before the first entry.
    pub(crate) fn after(current: &Configuration) -> Self {
        AppliedConfigurations { current: current.clone(), applied: Vec::new() }
    }

    /// Applies a change, and returns the configuration from `index` on. A change that is not possible changes
    /// nothing, on all replicas alike.
    fn apply(&mut self, index: LogIndex, change: &ConfigurationChange) -> Configuration {
        if let Ok(next) = self.current.after(change) {
            self.current = next;
        }
        self.applied.push((index, self.current.clone()));
        self.current.clone()
    }
}

/// Decodes a committed entry; `decode` decodes the commands of its group.
///
/// # Errors
/// [`Fatal::Entry`] if this version cannot read it: skipping it would let this replica diverge from the others.
pub(crate) fn decode_entry<C>(
    group: GroupId,
    entry: Entry,
    configurations: &mut AppliedConfigurations,
    decode: impl FnOnce(Bytes) -> Result<Content<C>, String>,
) -> Result<Committed<C>, Fatal> {
    let (index, term) = (entry.index, entry.term);
    let unreadable = |what| Fatal::Entry { group, index, what };
    let content = match entry.kind {
        EntryKind::Configuration => {
            let change =
                configuration_change(&entry.data).map_err(|error| unreadable(error.to_string()))?;
            Content::Configuration(configurations.apply(index, &change))
        }
        // A new leader's first entry.
        EntryKind::Command if entry.data.is_empty() => Content::Nothing,
        EntryKind::Command => decode(entry.data).map_err(unreadable)?,
    };
    Ok(Committed { index, term, content })
}

/// A command of a group that owns partitions.
pub(super) enum Logged {
    /// Below feature level 3.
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
