//! Hands partitions from one raft group to another on the same nodes. That is how groups are split and merged.
//!
//! No row is copied: each node has the rows already, and only the replica that may change them becomes another. To split, the
//! meta group creates an empty group as the target. To merge, the source gives up all its partitions and is dissolved.
//!
//! ```text
//!  meta group     start 7 ......................................................... finish 7
//!  source's log           Freeze 7 ................................... Resolve 7
//!  every node                      confirms 7
//!  target's log                               TakeOver 7, or CallOff 7
//!                         |<- the partitions wait ->|
//! ```
//!
//! The two logs decide who owns a partition, and the meta state follows. Leaders learn of each other's steps from the reports
//! that nodes send anyway, and derive the [next step](steps) from these alone, so a new leader goes on where the last one stopped.
//! The design is that of CockroachDB's merges (`docs/tech-notes/range-merges.md`); ADR-0052 has the reasons.
//!
//! Invariants:
//! - **Only the target's log decides.** A take-over and a call-off are entries of one log, and the first of them counts.
//! - **Every replica of both groups has confirmed the freeze before the take-over.** So no leader of the source, not even a deposed
//!   one with a lease, serves the partitions any more, and every replica of the target has their last rows.
//! - **A confirmation survives a crash.** The log knows durably that the freeze is committed, a node
//!   [applies it again](crate::executor::replay) before anything else, and no replica is removed before the engine has it.
//! - **On a node one replica at a time serves a partition**, and its rows never go back to an earlier state ([`local`]).
//! - **A hand-over changes nothing that clients can see.** Ids, versions, locks and positions of backups are made of the partition's
//!   own index, which goes on in the next group.

mod driver;
pub(crate) mod local;
mod steps;
