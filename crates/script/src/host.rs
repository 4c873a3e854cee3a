//! The interface through which a script accesses the server.

use bytes::Bytes;
use flin_resp::Value;

/// Executes the commands for a single run of a script.
pub trait Host {
    /// Executes `request`, which begins with the command name. If the command fails, its error is
    /// returned as an ordinary reply.
    ///
    /// # Errors
    /// Returns [`Aborted`] to stop the script. The script cannot catch this error.
    fn call(&mut self, request: &[Bytes]) -> Result<Value, Aborted>;

    /// Returns whether a command called `name` exists, ignoring case.
    fn has_command(&self, name: &[u8]) -> bool;

    /// Returns whether the user who is running the script may send `request`.
    fn allows(&self, request: &[Bytes]) -> bool;

    /// Returns the callback that decides whether this run should stop.
    fn stop_check(&self) -> StopCheck;

    /// Returns the callback that grants memory to this run, if the host limits its memory.
    fn memory_check(&self) -> Option<MemoryCheck> {
        None
    }
}

/// A callback that returns whether a script should stop. It is called every few microseconds.
pub type StopCheck = Box<dyn Fn() -> bool>;

/// A callback that returns whether a script may use the given number of bytes. If not, the script
/// is stopped. It is called whenever the script's memory has grown by a megabyte.
pub type MemoryCheck = Box<dyn Fn(usize) -> bool>;

/// The error with which a host stops a script. The host keeps track of the reason.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Aborted;
