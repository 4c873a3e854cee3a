//! The coordinator's side of transactions. See [`flin_data::transaction`] for the participants'
//! side and the protocol's invariant.
//!
//! ```text
//! run on fetched rows -> Prepare in all partitions -> reply to the client -> Finish
//!     -> Forget, with a later step
//! ```
//!
//! After a conflict, the transaction runs again and locks its keys first. If a coordinator fails,
//! [`resolve_abandoned`] finishes its transactions on the participants' leaders.
//!
//! A transaction that copies or computes a large value also locks its keys, and [stages the
//! elements](flin_data::transaction::PagedCopy) before it prepares.

mod coordinator;
mod participants;
mod resolver;
mod source;

pub use coordinator::{Committed, Coordinator, Plan};
pub use resolver::resolve_abandoned;
