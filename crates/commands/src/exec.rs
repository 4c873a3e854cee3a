//! The requests that MULTI has queued.

use bytes::Bytes;
use flin_data::operation::{Read, Reply};
use flin_resp::Value;

use crate::{Call, Result, Tx};

/// The requests between MULTI and EXEC.
#[derive(Clone)]
pub struct Exec {
    /// The requests.
    pub steps: Vec<Step>,
    /// Keys with their versions when they were first watched.
    pub watched: Vec<(Bytes, u64)>,
}

/// One of these requests.
#[derive(Clone)]
pub enum Step {
    /// The reply to one that is not about keys.
    Known(Value),
    /// One that runs in the transaction.
    Call(Call),
}

impl Exec {
    /// Those that run in the transaction.
    pub fn calls(&self) -> impl Iterator<Item = &Call> {
        self.steps
            .iter()
            .filter_map(|step| if let Step::Call(call) = step { Some(call) } else { None })
    }

    /// The reply, if no key has to be looked at for it.
    pub fn known_reply(&self) -> Option<Value> {
        let known =
            |step: &Step| if let Step::Known(reply) = step { Some(reply.clone()) } else { None };
        let is_known = self.watched.is_empty() && self.calls().next().is_none();
        is_known.then(|| Value::Array(self.steps.iter().filter_map(known).collect()))
    }

    /// Executes the requests as a part of a transaction.
    pub fn run(&self, tx: &mut Tx<'_, '_>) -> Result {
        for (key, version) in &self.watched {
            match tx.read(Read::Mark { key: key.clone() }) {
                Ok(found) if found == Reply::Int(version.cast_signed()) => {}
                Ok(_) => return Ok(Value::NullArray),
                Err(stop) => return stop.into_reply("exec"),
            }
        }

        let run = |step: &Step| match step {
            Step::Known(reply) => Ok(reply.clone()),
            Step::Call(call) => call.run(tx),
        };
        self.steps.iter().map(run).collect::<Result<_>>().map(Value::Array)
    }
}
