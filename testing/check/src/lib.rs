//! Consistency checkers for recorded histories.
//!
//! Clients record every write with its outcome and every read with its result ([`history`], one
//! JSON object per line). [`register::check`] reports each read that a linearizable register could
//! not have returned (a lost, stale, corrupted or unexpected value) and each acknowledged key that
//! was never read afterwards. It handles millions of operations. A write of unknown outcome may or
//! may not be visible until the first read that returns it; from then on it counts as acknowledged.
//!
//! [`linear::check`] is exact and for smaller histories: it searches for one order of all
//! operations on an object (reads, batches, counters, compare-and-set, deletes, values with a TTL)
//! that explains every response, as Knossos and Porcupine do.
//!
//! [`list_append::check`] checks that transactions over several keys are strictly serializable, as
//! Elle does.
//!
//! [`queue::check`] checks message queues: every message is acknowledged once or is a dead letter,
//! no message is leased to two workers at a time, and none is redelivered after its
//! acknowledgement.
//!
//! The checkers are pure: no clock, no randomness, no I/O. Times are those that the recorder wrote
//! down, all from one clock.

pub mod history;
pub mod linear;
pub mod list_append;
pub mod queue;
pub mod register;
pub mod verdict;

pub use history::{History, HistoryError, Outcome, Read, Record, Write};
pub use register::check;
pub use verdict::{Anomaly, AnomalyKind, Counts, Verdict};
