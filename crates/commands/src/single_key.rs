//! Redis commands on one key without a connection, for the console.

use bytes::Bytes;
use flin_data::database::Database;
use flin_data::operation::{Reply, Write};
use flin_groups::routing::requests::Requests;
use flin_resp::Value;
use flin_resp::commands::{self, Command, Flag, Group};

use crate::errors;
use crate::keyspace::{Keyspace, OperationError};
use crate::operation::Operation;
use crate::redis::single::SingleOperation;
use crate::transaction::Call;

/// A request that is one operation on one key, and never waits.
pub struct SingleKeyRequest {
    /// The command.
    pub command: &'static Command,
    /// The key as its database stores it.
    pub key: Bytes,
    /// Or the reply if the arguments are invalid.
    single: Result<SingleOperation, Value>,
}

impl SingleKeyRequest {
    /// `None` if `arguments`, which begin with the name of a command, are no such request.
    pub fn new(database: Database, arguments: &[Bytes]) -> Option<Self> {
        let command = commands::find(arguments.first()?).filter(|command| {
            // Queues and topics may have several shards.
            !matches!(command.group, Group::Queue | Group::Topic | Group::Scripting | Group::PubSub)
                && !command.has(Flag::Blocking)
                && command.subcommands.is_empty()
                && command.accepts(arguments.len())
        })?;
        let [name] = command.keys(arguments).collect::<Vec<_>>()[..] else { return None };
        let call = Call { command, database, arguments: arguments.to_vec() };
        let single = SingleOperation::of(&call, 1)?;
        Some(SingleKeyRequest { command, key: database.key(name), single })
    }

    /// Returns the reply of the command, which is an error if its arguments are invalid. With a `mark`, a write is made only if the
    /// key still has that version, as after `WATCH`; otherwise there is no reply.
    pub async fn run<R: Requests>(
        self,
        keyspace: &Keyspace<'_, R>,
        mark: Option<u64>,
    ) -> Result<Option<Value>, OperationError> {
        let SingleOperation { operation, format, .. } = match self.single {
            Ok(single) => single,
            Err(invalid) => return Ok(Some(invalid)),
        };
        let reply = match (operation, mark) {
            (Operation::Read(read), _) => keyspace.read(&self.key, read).await?,
            (Operation::Write(write), None) => keyspace.write(&self.key, write).await?,
            (Operation::Write(write), Some(mark)) => {
                let (marks, writes) = (vec![(self.key.clone(), mark)], vec![write]);
                match keyspace.write(&self.key, Write::IfUnchanged { marks, writes }).await? {
                    Reply::Array(mut replies) => replies.pop().unwrap_or(Reply::Nil),
                    _ => return Ok(None),
                }
            }
        };
        Ok(Some(reply.accepted().map_or_else(|it| errors::refused(it, self.command), format)))
    }
}
