//! Implements the Redis commands as a command table with one handler function per command
//! (docs/internals/command-design.md).
//!
//! A handler parses its [arguments](Args), operates on a [`Tx`], and returns a reply. It knows
//! nothing about nodes or Raft groups, and behaves the same on its own, inside `MULTI` and inside a
//! script. Each handler is defined in the same file under [`redis`] as its table entry:
//!
//! ```text
//! command("llen", 2, &[ReadOnly, Fast], List)
//!     .handler(llen)
//!     .key_spec(ONE_KEY, Scope::Key)
//!     .docs(..)
//!
//! fn llen(tx: &mut Tx, args: &mut Args) -> Result {
//!     Ok(plain(tx.read(Read::List { key: args.parse()?, read: ListRead::Length })?))
//! }
//! ```
//!
//! Some commands cannot finish in one transaction, because they block or loop over shards or
//! partitions. For these commands, a [dry run](Call::procedure) of the same handler tells the
//! client's node what to do.
//!
//! [`acl`] uses the same table to decide whether a user may run a request.

// Tests may unwrap, because the panic reports the failing line and a test needs nothing more.
#![cfg_attr(test, allow(clippy::unwrap_used))]

pub mod acl;
mod call;
mod command;
pub mod errors;
mod exec;
mod lookups;
pub mod redis;
pub mod reply;
pub mod shards;
mod standalone;

pub use call::Call;
pub use command::arguments::{self, Args};
pub use command::environment::{Environment, Messages, Mode, Scheduling};
pub use command::procedure::{self, Operation, Procedure};
pub use command::syntax::{Argument, ArgumentKind};
pub use command::tx::{Effect, HandlerStop, Result, RunReport, Tx};
pub use command::{Command, CommandCategory, Flag, Keys, Scope};
pub use exec::{Exec, Step};
pub use lookups::Lookups;
pub use standalone::Standalone;
