//! Access to keys in the system database, which are replicated like any other key but hidden from
//! clients.

use bytes::Bytes;
use flin_data::database::Database;
use flin_data::operation::{Kind, MembersRead, Read, Reply};

use crate::{HandlerStop, Result, Tx};

/// The name of a key in the system database. These keys are persisted, so their names and contents
/// must remain stable.
#[derive(Clone, Copy)]
pub(super) struct SystemKey(pub(super) &'static str);

impl SystemKey {
    /// Returns whether the transaction may have changed the key, in which case cached copies cannot
    /// be trusted.
    pub(super) fn is_used(self, tx: &mut Tx) -> Result<bool> {
        Ok(tx.transaction()?.has_used(&self.stored_key()))
    }

    /// Executes the command `name` on the key inside the transaction. An error rolls back the whole
    /// request.
    pub(super) fn call(self, tx: &mut Tx, name: &'static str, arguments: &[&[u8]]) -> Result {
        let mut request: Vec<Bytes> = vec![name.into(), self.0.into()];
        request.extend(arguments.iter().copied().map(Bytes::copy_from_slice));

        let selected = std::mem::replace(&mut tx.database, Database::SYSTEM);
        let reply = tx.call_by_name(&request);
        tx.database = selected;
        reply.and_then(
            |value| if value.is_error() { Err(HandlerStop::Rollback(value)) } else { Ok(value) },
        )
    }

    /// Reads the hash stored at the key, without making its partition a participant in the
    /// transaction.
    pub(super) fn read(self, tx: &mut Tx, read: MembersRead) -> Result<Reply> {
        let key = self.stored_key();
        let is_used = tx.transaction()?.has_used(&key);
        let reply = tx.read_committed(Read::Members { key, kind: Kind::Hash, read });
        reply.map_err(|stop| stop.rollback_if_changed(is_used))
    }

    fn stored_key(self) -> Bytes {
        Database::SYSTEM.key(&self.0.into())
    }
}
