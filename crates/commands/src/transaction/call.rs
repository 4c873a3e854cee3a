//! One command as a client has sent it.

use bytes::Bytes;
use flin_data::database::Database;
use flin_data::keys::hash_of;
use flin_data::slot::slot_of;
use flin_resp::commands::{Command, Flag, Group};

/// A command with the right number of arguments.
#[derive(Clone)]
pub struct Call {
    /// The command.
    pub command: &'static Command,
    /// The database that was selected.
    pub database: Database,
    /// As the client has sent them, the name first.
    pub arguments: Vec<Bytes>,
}

impl Call {
    /// The keys that it names, as they are stored.
    pub(crate) fn keys(&self) -> impl Iterator<Item = Bytes> {
        self.command.keys(&self.arguments).map(|key| self.database.key(key))
    }

    /// Visits the same keys.
    pub(crate) fn each_key(&self, visit: &mut dyn FnMut(&Bytes)) {
        match self.database {
            Database::DEFAULT => self.command.keys(&self.arguments).for_each(visit),
            _ => self.keys().for_each(|key| visit(&key)),
        }
    }

    /// Whether it is sure to change nothing, so that it can be repeated.
    pub(crate) fn only_reads(&self) -> bool {
        self.command.group != Group::Scripting
            && self.command.innermost(&self.arguments).is_some_and(|it| it.has(Flag::ReadOnly))
    }

    pub(crate) fn size_bytes(&self) -> usize {
        self.arguments.iter().map(Bytes::len).sum()
    }

    /// The same number for the calls of one command, or of one script.
    pub(crate) fn kind(&self) -> u64 {
        let script = self.arguments.get(1).filter(|_| self.command.group == Group::Scripting);
        // Executors decline the other renames. If these backed off with them, they would copy what needs no copying.
        let renames_in_place = matches!(self.command.name, "rename" | "renamenx")
            && matches!(&self.arguments[..], [_, from, to] if slot_of(from) == slot_of(to));
        hash_of(script.map_or(self.command.name.as_bytes(), |script| script))
            ^ u64::from(renames_in_place)
    }
}
