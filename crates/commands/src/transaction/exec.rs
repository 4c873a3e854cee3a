//! The requests that MULTI has queued.

use bytes::Bytes;
use flin_data::operation::{Read, Reply};
use flin_resp::Value;

use super::atomic::{Atomic, Stop};
use super::call::Call;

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
    pub(crate) fn calls(&self) -> impl Iterator<Item = &Call> {
        self.steps
            .iter()
            .filter_map(|step| if let Step::Call(call) = step { Some(call) } else { None })
    }

    /// The reply, if no key has to be looked at for it.
    pub(crate) fn known_reply(&self) -> Option<Value> {
        let known =
            |step: &Step| if let Step::Known(reply) = step { Some(reply.clone()) } else { None };
        let is_known = self.watched.is_empty() && self.calls().next().is_none();
        is_known.then(|| Value::Array(self.steps.iter().filter_map(known).collect()))
    }

    /// Executes the requests as a part of a transaction.
    pub(crate) fn run(&self, atomic: &mut Atomic<'_, '_>) -> Result<Value, Stop> {
        for (key, mark) in &self.watched {
            if atomic.read(Read::Mark { key: key.clone() })? != Reply::Int(mark.cast_signed()) {
                return Ok(Value::NullArray);
            }
        }
        let run = |step: &Step| match step {
            Step::Known(reply) => Ok(reply.clone()),
            Step::Call(call) => atomic.run(call),
        };
        self.steps.iter().map(run).collect::<Result<_, _>>().map(Value::Array)
    }
}
