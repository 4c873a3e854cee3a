//! Transactions across arbitrary keys.

use std::time::Duration;

use crate::client::Client;
use crate::error::Result;
use crate::request::{Effect, Request, ms};

/// The Lua script that executes a transaction. A script needs only one request, whereas `WATCH`
/// would need a dedicated connection. Each key comes with an action and an argument. The first loop
/// checks the conditions, and also detects keys of the wrong type before anything is written.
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

/// A set of writes to arbitrary keys that take effect atomically, provided that certain keys have
/// the expected values.
///
/// ```no_run
/// # async fn example(client: flin_client::Client) -> flin_client::Result<()> {
/// let rename = client.transaction().if_equal("name:ada", "7").if_absent("name:grace");
/// let is_renamed = rename.delete("name:ada").set("name:grace", "7").commit().await?;
/// # Ok(()) }
/// ```
#[derive(Clone, Debug)]
#[must_use = "nothing is sent until `commit` is called"]
pub struct Transaction {
    client: Client,
    keys: Vec<Vec<u8>>,
    /// An action and its argument for each key.
    steps: Vec<(&'static str, Vec<u8>)>,
}

impl Client {
    /// Begins a transaction. Transactions require nodes of version 0.2 or later, and a user who is
    /// allowed to run scripts.
    pub fn transaction(&self) -> Transaction {
        Transaction { client: self.clone(), keys: Vec::new(), steps: Vec::new() }
    }
}

impl Transaction {
    /// Commits only if `key` has this value before the transaction.
    pub fn if_equal(self, key: impl AsRef<[u8]>, value: impl AsRef<[u8]>) -> Self {
        self.step("equal", key, value)
    }

    /// Commits only if `key` does not exist before the transaction.
    pub fn if_absent(self, key: impl AsRef<[u8]>) -> Self {
        self.step("absent", key, "")
    }

    /// Sets `key` to `value` with no expiry.
    pub fn set(self, key: impl AsRef<[u8]>, value: impl AsRef<[u8]>) -> Self {
        self.step("SET", key, value)
    }

    /// Sets a time to live on `key`, if the key exists after the preceding steps.
    pub fn expire(self, key: impl AsRef<[u8]>, ttl: Duration) -> Self {
        // Cap the TTL, because nodes reject times that overflow.
        self.step("PEXPIRE", key, ms(ttl).min(u64::MAX / 4).to_string())
    }

    /// Deletes `key`.
    pub fn delete(self, key: impl AsRef<[u8]>) -> Self {
        self.step("DEL", key, "")
    }

    /// Applies the writes in order if all conditions hold. Returns whether the writes were applied.
    ///
    /// # Errors
    /// Returns [`Error::WrongType`](crate::Error::WrongType) if a key holds anything other than a
    /// plain value. Returns [`Error::Unknown`](crate::Error::Unknown) if the reply is lost, or if
    /// the user is allowed to perform only some of the writes.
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
