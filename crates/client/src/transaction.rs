//! Transactions over any keys.

use std::time::Duration;

use crate::client::Client;
use crate::error::Result;
use crate::request::{Effect, Request, ms};

/// A script takes one request, whereas WATCH would need a connection of its own. Each key has an
/// action and an argument. The first loop also finds keys of other types, before anything is
/// written.
const SCRIPT: &str = "
for i, key in ipairs(KEYS) do
  local action, value = ARGV[2 * i - 1], redis.call('GET', key)
  if action == 'equal' and value ~= ARGV[2 * i] or action == 'absent' and value then return 0 end
end
for i, key in ipairs(KEYS) do
  local action, reply = ARGV[2 * i - 1]
  if action == 'DEL' then reply = redis.pcall(action, key) end
  if action == 'SET' or action == 'PEXPIRE' then reply = redis.pcall(action, key, ARGV[2 * i]) end
  if type(reply) == 'table' and reply.err then
    return redis.error_reply('UNKNOWNOUTCOME only the steps before step ' .. i .. ' were done: ' .. reply.err)
  end
end
return 1";

/// Writes of any keys that take effect together, if some keys have the expected values.
///
/// ```no_run
/// # async fn example(client: flin_client::Client) -> flin_client::Result<()> {
/// let rename = client.transaction().if_equal("name:ada", "7").if_absent("name:grace");
/// let is_renamed = rename.delete("name:ada").set("name:grace", "7").commit().await?;
/// # Ok(()) }
/// ```
#[derive(Clone, Debug)]
#[must_use = "nothing is sent before `commit`"]
pub struct Transaction {
    client: Client,
    keys: Vec<Vec<u8>>,
    /// An action and its argument for each key.
    steps: Vec<(&'static str, Vec<u8>)>,
}

impl Client {
    /// Begins a transaction. It needs nodes of version 0.2, and a user who may run scripts.
    pub fn transaction(&self) -> Transaction {
        Transaction { client: self.clone(), keys: Vec::new(), steps: Vec::new() }
    }
}

impl Transaction {
    /// Commits only if `key` has this value before the transaction.
    pub fn if_equal(self, key: impl AsRef<[u8]>, value: impl AsRef<[u8]>) -> Self {
        self.step("equal", key, value)
    }

    /// Commits only if there is no such key before the transaction.
    pub fn if_absent(self, key: impl AsRef<[u8]>) -> Self {
        self.step("absent", key, "")
    }

    /// Sets `key` to `value`, without expiry.
    pub fn set(self, key: impl AsRef<[u8]>, value: impl AsRef<[u8]>) -> Self {
        self.step("SET", key, value)
    }

    /// Gives `key` a time to live, if it exists after the steps before this one.
    pub fn expire(self, key: impl AsRef<[u8]>, ttl: Duration) -> Self {
        // Nodes refuse times that overflow.
        self.step("PEXPIRE", key, ms(ttl).min(u64::MAX / 4).to_string())
    }

    /// Deletes `key`.
    pub fn delete(self, key: impl AsRef<[u8]>) -> Self {
        self.step("DEL", key, "")
    }

    /// Applies the writes in their order if all conditions hold; returns whether they did.
    ///
    /// # Errors
    /// [`Error::WrongType`](crate::Error::WrongType) if a key holds anything but a value.
    /// [`Error::Unknown`](crate::Error::Unknown) if the reply is lost, and if the user may do only
    /// some of the writes.
    pub async fn commit(self) -> Result<bool> {
        let request = Request::new("EVAL", Effect::NotIdempotent).arg(SCRIPT).arg(self.keys.len());
        self.client.ask(request.arg(self.keys).arg(self.steps)).await
    }

    fn step(
        mut self,
        action: &'static str,
        key: impl AsRef<[u8]>,
        argument: impl AsRef<[u8]>,
    ) -> Self {
        self.keys.push(key.as_ref().to_vec());
        self.steps.push((action, argument.as_ref().to_vec()));
        self
    }
}
