//! Keys of the system database, which are replicated like all others and hidden from clients.

use bytes::Bytes;
use flin_data::database::Database;
use flin_data::slot::partition_of_key;
use flin_resp::Value;
use flin_resp::commands::{self, Command};

use crate::operation::Operation;
use crate::redis::{Plan, in_database, plan};
use crate::transaction::atomic::{Atomic, Stop};

/// The name of such a key. Persisted: keep names and contents stable.
#[derive(Clone, Copy)]
pub(super) struct SystemKey(pub(super) &'static str);

impl SystemKey {
    /// Whether the transaction may have changed it, so that caches say nothing about it.
    pub(super) fn is_used(self, atomic: &Atomic<'_, '_>) -> bool {
        atomic.transaction.has_used(&Database::SYSTEM.key(&self.0.into()))
    }

    /// Executes the command `name` on it in the transaction. An error undoes the whole request.
    pub(super) fn call(
        self,
        atomic: &mut Atomic<'_, '_>,
        name: &'static str,
        arguments: &[&[u8]],
    ) -> Result<Value, Stop> {
        let (command, request) = self.request(name, arguments);
        let selected = std::mem::replace(&mut atomic.database, Database::SYSTEM);
        let reply = atomic.call(command, &request);
        atomic.database = selected;
        reply
            .and_then(|reply| if reply.is_error() { Err(Stop::Rollback(reply)) } else { Ok(reply) })
    }

    /// Like [`SystemKey::call`] for a read, but does not make its partition a participant of the transaction.
    pub(super) fn read(
        self,
        atomic: &mut Atomic<'_, '_>,
        name: &'static str,
        arguments: &[&[u8]],
    ) -> Result<Value, Stop> {
        let (command, request) = self.request(name, arguments);
        let request = in_database(command, &request, Database::SYSTEM);
        let partitions = atomic.transaction.partitions();
        match plan(command, &request, partitions, Database::SYSTEM)? {
            Plan::One(Operation::Read(read), format) if !self.is_used(atomic) => {
                let reply = atomic
                    .transaction
                    .read_committed(partition_of_key(&request[1], partitions), read)?;
                Ok(format(reply.accepted()?, command))
            }
            _ => self.call(atomic, name, arguments),
        }
    }

    fn request(self, name: &'static str, arguments: &[&[u8]]) -> (&'static Command, Vec<Bytes>) {
        let mut request = vec![name.into(), self.0.into()];
        request.extend(arguments.iter().copied().map(Bytes::copy_from_slice));
        (commands::find(name.as_bytes()).expect("the command is in the table"), request)
    }
}
