//! A node with corrupt files repairs itself: it gives up its data and joins as a new node (ADR 56).
//!
//! That is what follows the loss of a disk, so Raft stays safe. The danger is to give up data that
//! is intact, or that the cluster still needs. So a repair needs two pieces of evidence, and both
//! must be fresh:
//!
//! 1. **The corruption is confirmed.** It was seen twice, the second time just now and by this
//!    process ([`flin_membership::fault`], [`scrub`], [`bad_block`]). Other I/O errors are only
//!    retried.
//! 2. **The cluster has proved that it does not need the node,** after the node has stopped
//!    ([`flin_membership::repair`]).
//!
//! ```text
//! finds corruption --> marks its directory, leads nothing, votes on
//!                         |                    |
//!                    clean scrub        corruption confirmed <-- cannot open its data, twice
//!                         |                    |
//!                  clears the mark       stops, asks for the proof --none--> tries its data again
//!                                              |
//!                                     sets its data aside, joins
//! ```
//!
//! A replica that differs from its leader is not repaired: the leader may be the
//! wrong one.

mod bad_block;
mod marks;
mod scrub;
mod set_aside;

pub(crate) use bad_block::{BadBlockWatch, Verdict};
pub(crate) use marks::{load_marks, save_mark, save_marks};
pub(crate) use scrub::{Scrubber, note_corruption};
pub(crate) use set_aside::delete_set_aside;
