//! Splits and merges Raft groups. Both are a *hand-over* of partitions from one group to another on
//! the same nodes.
//!
//! # The problem
//!
//! The number of groups follows the number of nodes, so a partition has to change its group while
//! clients use it. No row needs to be copied, because both groups have their replicas on the same
//! nodes and share the engine there. The difficulty is that two independent logs must agree on the
//! moment of the change. If both groups served a partition at once, writes would be lost.
//!
//! So the source group stops serving first. The target group begins only after every node has
//! confirmed that.
//!
//! ```text
//!  meta group     start 7 ......................................................... finish 7
//!  source's log           Freeze 7 ................................... Resolve 7
//!  every node                      confirms 7
//!  target's log                               TakeOver 7, or CallOff 7
//!                         |<- the partitions wait ->|
//! ```
//!
//! # An example
//!
//! Group 1 owns the partitions 0 to 63, and is split by the hand-over with the number 7.
//!
//! 1. The meta group creates the empty group 2 on the same nodes, and starts the hand-over of the
//!    partitions 32 to 63.
//! 2. Group 1 commits `Freeze`. A replica that has applied this entry no longer serves these
//!    partitions, and their requests wait.
//! 3. Each node confirms the freeze in the report that it sends to its peers anyway.
//! 4. Group 2 commits `TakeOver`, and serves the partitions. If a confirmation is missing for a
//!    second, it commits `CallOff`.
//! 5. Group 1 commits `Resolve` with that outcome. After a call-off it serves the partitions again.
//!    The meta group records the end.
//!
//! A merge has the same steps. The source hands over all its partitions, and is then dissolved.
//!
//! A leader computes its [next step](steps) from the state of its group and from the reports of
//! other nodes. It remembers nothing else, so a new leader continues where the last one stopped.
//!
//! # Invariants
//!
//! - **Only the target's log decides.** `TakeOver` and `CallOff` are entries of that log, and the
//!   first of them counts.
//! - **Every replica of both groups confirms the freeze before the take-over.** So no leader of the
//!   source still serves the partitions, not even a deposed one with a lease. And every replica of
//!   the target has their last rows.
//! - **A confirmation survives a crash.** A node confirms only when its log on disk says that the
//!   freeze is committed. After a restart it first [applies the freeze
//!   again](crate::executor::replay). It removes no replica before the engine has flushed it.
//! - **On each node, one replica at a time serves a partition**, and the partition's rows never
//!   return to an earlier state ([`local`]).
//! - **Clients see no change.** Ids, versions, locks and positions of backups use the partition's
//!   own index, which continues in the next group.
//!
//! A hand-over moves no data between nodes, and does not begin while one of its nodes is down. The
//! design follows the range merges of CockroachDB, and ADR-0052 has the reasons.

mod driver;
pub(crate) mod local;
mod steps;
