//! Runs the action of a blocking command: waiting until one of its keys has data.

use flin_data::operation::{Read, Refusal, Reply};
use flin_data::transaction::Abort;
use flin_resp::Value;

use super::procedure::{Operation, Procedure, Source, Wait};
use super::tx::{HandlerStop, Result, Tx};
use crate::reply::key_name;

impl Tx<'_, '_> {
    /// Waits until a source has data. Inside a transaction, the sources are only tried once.
    /// Returns the key name and the reply for each source that was used.
    pub(crate) fn wait(&mut self, wait: Wait) -> Result<Vec<(Value, Reply)>> {
        wait.sources.iter().try_for_each(|source| source.operation.check())?;
        if self.is_attempt {
            return self.attempt(wait);
        }
        if !self.is_dry() {
            return self.take_now(wait.sources, wait.uses_all);
        }

        let names: Vec<_> = wait.sources.iter().map(|source| key_name(&source.key)).collect();
        let found = names.into_iter().zip(self.defer(Procedure::Wait(wait))?);
        Ok(found.filter(|(_, reply)| *reply != Reply::Nil).collect())
    }

    /// Takes the data that is available now. If there is none, or if an operation is rejected, the
    /// request is declined, and its procedure decides what the client gets.
    fn attempt(&mut self, Wait { mut sources, uses_all, .. }: Wait) -> Result<Vec<(Value, Reply)>> {
        // Check with reads first, because even a write that is rolled back costs a log entry.
        let mut first = None;
        for (position, Source { key, awaited, replies_always, .. }) in sources.iter().enumerate() {
            let check = Read::Await { key: key.clone(), what: awaited.clone(), ms: 0 };
            match self.transaction()?.read(check)? {
                Reply::Refused(_) => return Err(Abort::Declined.into()),
                reply if reply == Reply::AVAILABLE || *replies_always => first = Some(position),
                _ => continue,
            }
            break;
        }

        let first = first.ok_or(Abort::Declined)?;
        if !uses_all {
            sources.drain(..first);
        }
        match self.take_now(sources, uses_all) {
            Ok(found) if found.is_empty() => Err(Abort::Declined.into()),
            Err(HandlerStop::Refused(_)) => Err(Abort::Declined.into()),
            result => result,
        }
    }

    /// Tries each source once without waiting. Returns the key name and the reply for each source
    /// that was used.
    pub(crate) fn take_now(
        &mut self,
        sources: Vec<Source>,
        uses_all: bool,
    ) -> Result<Vec<(Value, Reply)>> {
        let mut found = Vec::new();
        for source in sources {
            let reply = match (self.execute(source.operation.clone()), &source.first_page) {
                (Err(HandlerStop::Refused(Refusal::ReplyTooLarge)), Some(page)) => {
                    self.execute(Operation::Read(page.clone()))?
                }
                (result, _) => result?,
            };
            if source.has_data(&reply) {
                found.push((key_name(&source.key), reply));
                if !uses_all {
                    break;
                }
            }
        }
        Ok(found)
    }
}
