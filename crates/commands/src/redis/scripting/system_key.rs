//! Keys of the system database, which are replicated like all others and hidden from clients.

use bytes::Bytes;
use flin_data::database::Database;
use flin_data::operation::{Kind, MembersRead, Read, Reply};

use crate::{Result, Stop, Tx};

/// The name of such a key. Persisted: keep names and contents stable.
#[derive(Clone, Copy)]
pub(super) struct SystemKey(pub(super) &'static str);

impl SystemKey {
    /// Whether the transaction may have changed it, so that caches say nothing about it.
    pub(super) fn is_used(self, tx: &mut Tx) -> Result<bool> {
        Ok(tx.transaction()?.has_used(&self.stored()))
    }

    /// Executes the command `name` on it in the transaction. An error undoes the whole request.
    pub(super) fn call(self, tx: &mut Tx, name: &'static str, arguments: &[&[u8]]) -> Result {
        let mut request: Vec<Bytes> = vec![name.into(), self.0.into()];
        request.extend(arguments.iter().copied().map(Bytes::copy_from_slice));

        let selected = std::mem::replace(&mut tx.database, Database::SYSTEM);
        let reply = tx.call_by_name(&request);
        tx.database = selected;
        reply.and_then(|it| if it.is_error() { Err(Stop::Rollback(it)) } else { Ok(it) })
    }

    /// Reads its hash, but does not make its partition a participant of the transaction.
    pub(super) fn read(self, tx: &mut Tx, read: MembersRead) -> Result<Reply> {
        let key = self.stored();
        let is_used = tx.transaction()?.has_used(&key);
        let reply = tx.read_committed(Read::Members { key, kind: Kind::Hash, read });
        reply.map_err(|stop| stop.after_steps(is_used))
    }

    fn stored(self) -> Bytes {
        Database::SYSTEM.key(&self.0.into())
    }
}
