//! The Redis commands: their table, and one function for each (ADR 60).
//!
//! A function parses its [arguments](Args), acts on a [`Tx`], and returns its reply. It knows no
//! node and no Raft group, and works the same alone, in `MULTI` and in a script. Its row of the
//! table stands in the same file of [`redis`]:
//!
//! ```text
//! command("llen", 2, &[ReadOnly, Fast], List)
//!     .handler(llen)
//!     .keys(ONE_KEY, Scope::Key)
//!     .docs(..)
//!
//! fn llen(tx: &mut Tx, args: &mut Args) -> Result {
//!     Ok(plain(tx.read(Read::List { key: args.parse()?, read: ListRead::Length })?))
//! }
//! ```
//!
//! Some commands cannot finish in one transaction: they wait, or loop over shards or partitions.
//! A [dry run](Call::procedure) of the same function tells the client's node what to do for them.

// A test that unwraps fails with the line it stands on, which is all that a test needs.
#![cfg_attr(test, allow(clippy::unwrap_used))]

mod call;
mod command;
pub mod errors;
mod exec;
mod lookups;
pub mod redis;
pub mod reply;
pub mod shards;

pub use call::Call;
pub use command::arguments::{self, Args};
pub use command::environment::{Environment, Interrupt, Messages, Mode, Scheduling};
pub use command::procedure::{self, Operation, Procedure};
pub use command::syntax::{Argument, ArgumentKind};
pub use command::tx::{Effect, Outcome, Result, Stop, Tx};
pub use command::{Command, Flag, Group, Keys, Scope};
pub use exec::{Exec, Step};
pub use lookups::Lookups;
