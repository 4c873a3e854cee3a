//! Splits and merges Raft groups. Both operations are a *handover* of partitions from one group to
//! another group on the same nodes.
//!
//! # The problem
//!
//! The number of groups grows and shrinks with the number of nodes, so a partition must be able to
//! change groups while clients are using it. No rows need to be copied, because both groups have
//! their replicas on the same nodes and share each node's engine. The difficulty is that two
//! independent logs must agree on the moment of the change. If both groups served a partition
//! concurrently, writes would be lost.
//!
//! The source group therefore stops serving first, and the target group starts only after every
//! node has confirmed that the source has stopped.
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
//! Group 1 owns partitions 0 to 63, and handover 7 splits it.
//!
//! 1. The meta group creates an empty group 2 on the same nodes, and starts the handover of
//!    partitions 32 to 63.
//! 2. Group 1 commits `Freeze`. Once a replica has applied this entry, it stops serving these
//!    partitions, and requests for them wait.
//! 3. Each node confirms the freeze in the regular report that it sends to its peers.
//! 4. Group 2 commits `TakeOver` and starts serving the partitions. If a confirmation is still
//!    missing after one second, it commits `CallOff` instead.
//! 5. Group 1 commits `Resolve` with that outcome. If the handover was called off, it resumes
//!    serving the partitions. The meta group records that the handover has finished.
//!
//! A merge follows the same steps. The source hands over all its partitions and is then dissolved.
//!
//! A leader computes its [next step](steps) from its group's state and the other nodes' reports. It
//! keeps no other state, so a new leader continues where the previous one stopped.
//!
//! # Invariants
//!
//! - **Only the target's log decides.** `TakeOver` and `CallOff` are entries in that log, and
//!   whichever comes first wins.
//! - **Every replica of both groups confirms the freeze before the takeover.** This guarantees that
//!   no leader of the source still serves the partitions, not even a deposed leader with a lease,
//!   and that every replica of the target has the partitions' latest rows.
//! - **A confirmation survives a crash.** A node confirms only once its on-disk log says that the
//!   freeze is committed. After a restart, it first [reapplies the
//!   freeze](crate::executor::replay). It never removes a replica before the engine has flushed
//!   that replica's state.
//! - **On each node, only one replica at a time serves a partition**, and the partition's rows
//!   never revert to an earlier state ([`local`]).
//! - **Clients see no change.** Ids, versions, locks and backup positions use the partition's own
//!   index, which continues in the new group.
//!
//! A handover moves no data between nodes, and does not start while any of its nodes is down. The
//! design follows CockroachDB's range merges. docs/internals/placement.md explains the reasoning.

mod driver;
pub(crate) mod local;
mod steps;
