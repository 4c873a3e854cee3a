//! Executes the requests that a client has queued with `MULTI`.

use bytes::Bytes;
use flin_data::operation::{Read, Reply};
use flin_resp::Value;

use crate::{Call, Result, Tx};

/// The requests between `MULTI` and `EXEC`.
#[derive(Clone)]
pub struct Exec {
    /// The queued requests, in order.
    pub steps: Vec<Step>,
    /// The watched keys, each with the version that it had when it was first watched.
    pub watched: Vec<(Bytes, u64)>,
}

/// A request that was queued with `MULTI`.
#[derive(Clone)]
pub enum Step {
    /// A request that accesses no keys, so its reply is already known.
    Known(Value),
    /// A request that runs in the transaction.
    Call(Call),
}

impl Exec {
    /// Returns the calls that run in the transaction.
    pub fn calls(&self) -> impl Iterator<Item = &Call> {
        self.steps
            .iter()
            .filter_map(|step| if let Step::Call(call) = step { Some(call) } else { None })
    }

    /// Returns the reply to `EXEC` if it can be built without accessing any keys.
    pub fn known_reply(&self) -> Option<Value> {
        let known =
            |step: &Step| if let Step::Known(reply) = step { Some(reply.clone()) } else { None };
        let is_known = self.watched.is_empty() && self.calls().next().is_none();
        is_known.then(|| Value::Array(self.steps.iter().filter_map(known).collect()))
    }

    /// Executes the requests inside a transaction. Returns a null array if a watched key has
    /// changed.
    pub fn run(&self, tx: &mut Tx<'_, '_>) -> Result {
        for (key, version) in &self.watched {
            match tx.read(Read::VersionSince { key: key.clone(), version: *version }) {
                Ok(found) if found == Reply::Int(version.cast_signed()) => {}
                Ok(_) => return Ok(Value::NullArray),
                Err(stop) => return stop.into_reply("exec"),
            }
        }

        let run = |step: &Step| match step {
            Step::Known(reply) => Ok(reply.clone()),
            Step::Call(call) => {
                let reply = tx.transiently(|tx| call.run(tx))?;
                tx.hold(reply.memory_bytes())?;
                Ok(reply)
            }
        };
        self.steps.iter().map(run).collect::<Result<_>>().map(Value::Array)
    }
}
