//! What a script needs from the server.

use bytes::Bytes;
use flin_resp::Value;

/// Executes the commands of one run of a script.
pub trait Host {
    /// Executes `request`, which begins with the name of a command. The error of a command is a
    /// reply like any other.
    ///
    /// # Errors
    /// [`Aborted`] ends the script, which cannot catch that.
    fn call(&mut self, request: &[Bytes]) -> Result<Value, Aborted>;

    /// Whether a command is called `name`, in any case of letters.
    fn has_command(&self, name: &[u8]) -> bool;

    /// Whether the user who runs the script may send `request`.
    fn allows(&self, request: &[Bytes]) -> bool;

    /// The check for this run.
    fn stop_check(&self) -> StopCheck;
}

/// Returns whether a script should stop. It is called every few microseconds.
pub type StopCheck = Box<dyn Fn() -> bool>;

/// The host ends the script, and remembers why.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Aborted;
