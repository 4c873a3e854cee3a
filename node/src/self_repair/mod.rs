//! Lets a node with corrupted files repair itself by discarding its data and rejoining as a new
//! node (docs/internals/membership.md).
//!
//! This is equivalent to losing a disk, so Raft remains safe. The risk is discarding data that is
//! intact, or that the cluster still needs. A repair therefore requires two pieces of evidence,
//! both of which must be fresh:
//!
//! 1. **The corruption is confirmed.** It was observed twice, and the second observation was just
//!    made by this process ([`flin_membership::fault`], [`scrub`], [`bad_block`]). Other I/O errors
//!    are only retried.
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
//! A replica that differs from its leader is not repaired, because the leader's copy may be the one
//! that is wrong.

mod bad_block;
mod marks;
mod scrub;
mod set_aside;

pub(crate) use bad_block::{BadBlockWatch, Verdict};
pub(crate) use marks::{load_marks, save_mark, save_marks};
pub(crate) use scrub::{Scrubber, note_corruption};
pub(crate) use set_aside::delete_set_aside;
