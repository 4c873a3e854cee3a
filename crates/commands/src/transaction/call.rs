//! One command of a transaction.

use bytes::Bytes;
use flin_data::database::Database;
use flin_data::keys::hash_of;
use flin_data::slot::slot_of;
use flin_resp::commands::{Command, Group};

/// A command with the right number of arguments.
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

    /// The same number for the calls of one command, or of one script.
    pub(super) fn kind(&self) -> u64 {
        let script = self.arguments.get(1).filter(|_| self.command.group == Group::Scripting);
        // Executors decline the other renames. If these backed off with them, they would copy what needs no copying.
        let renames_in_place = matches!(self.command.name, "rename" | "renamenx")
            && matches!(&self.arguments[..], [_, from, to] if slot_of(from) == slot_of(to));
        hash_of(script.map_or(self.command.name.as_bytes(), |script| script))
            ^ u64::from(renames_in_place)
    }
}
