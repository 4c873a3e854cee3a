//! Redis commands on one key without a connection, for the console.

use bytes::Bytes;
use flin_data::database::Database;
use flin_data::operation::{Reply, Write};
use flin_groups::routing::requests::Requests;
use flin_resp::Value;
use flin_resp::commands::{self, Command, Flag, Group};

use crate::keyspace::{Keyspace, OperationError};
use crate::operation::Operation;
use crate::transaction::Call;
use crate::transaction::exec::{Exec, Step, StepReply};
use crate::usage::Lookups;

/// A request that is one operation on one key, and never waits.
pub struct SingleKeyRequest {
    /// The command.
    pub command: &'static Command,
    /// The key as its database stores it.
    pub key: Bytes,
    operation: Option<Operation>,
    replies: Vec<StepReply>,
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
        let step = Step::Call(Call { command, database, arguments: arguments.to_vec() });
        let (mut operations, replies) =
            Exec { steps: vec![step], watched: Vec::new() }.operations()?;
        Some(SingleKeyRequest {
            command,
            key: database.key(name),
            operation: operations.pop(),
            replies,
        })
    }

    /// Returns the reply of the command, which is an error if its arguments are invalid. With a `mark`, a write is made only if the
    /// key still has that version, as after `WATCH`; otherwise there is no reply.
    pub async fn run<R: Requests>(
        self,
        keyspace: &Keyspace<'_, R>,
        mark: Option<u64>,
    ) -> Result<Option<Value>, OperationError> {
        let replies = match (self.operation, mark) {
            (None, _) => Vec::new(),
            (Some(Operation::Read(read)), _) => vec![keyspace.read(&self.key, read).await?],
            (Some(Operation::Write(write)), None) => vec![keyspace.write(&self.key, write).await?],
            (Some(Operation::Write(write)), Some(mark)) => {
                let (marks, writes) = (vec![(self.key.clone(), mark)], vec![write]);
                match keyspace.write(&self.key, Write::IfUnchanged { marks, writes }).await? {
                    Reply::Array(replies) => replies,
                    _ => return Ok(None),
                }
            }
        };
        Ok(match StepReply::collect(self.replies, replies, &mut Lookups::default()) {
            Value::Array(mut values) => values.pop(),
            value => Some(value),
        })
    }
}
