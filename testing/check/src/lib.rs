//! Consistency checkers for recorded histories.
//!
//! Clients record every write with its outcome and every read with its result ([`history`], one
//! JSON object per line). [`register::check`] reports each read that a linearizable register could
//! not have returned (a lost, stale, corrupted or unexpected value), and each key that was never
//! read after its last acknowledged write. It scales to millions of operations. A write with an
//! unknown outcome may or may not be visible until a read returns its value. From then on, it
//! counts as acknowledged.
//!
//! [`linear::check`] is an exact checker for smaller histories. Like Knossos and Porcupine, it
//! searches for an order of all operations on an object (reads, batches, counters, compare-and-set,
//! deletes, values with a TTL) that explains every response.
//!
//! [`list_append::check`] checks that multi-key transactions are strictly serializable, as Elle
//! does.
//!
//! [`one_server::check`] checks that the pipelines of many connections take effect in order,
//! exactly once and each command atomically, as on one Redis server.
//!
//! [`queue::check`] checks message queues: every message is either acknowledged once or becomes a
//! dead letter, no message is leased to two workers at the same time, and no message is redelivered
//! after it was acknowledged.
//!
//! [`jobs::check`] checks what job queues add to that: tokens, unique ids, retried takes, time
//! limits, pauses, lease limits and the expiry of dead letters.
//!
//! The checkers are pure functions that use no clock, randomness or I/O. All timestamps come from
//! the recorder, which takes them from a single clock.

pub mod history;
pub mod jobs;
pub mod linear;
pub mod list_append;
pub mod one_server;
pub mod queue;
pub mod register;
pub mod verdict;

pub use history::{History, HistoryError, Outcome, Read, Record, Write};
pub use register::check;
pub use verdict::{Anomaly, AnomalyKind, Counts, Verdict};
