//! JSON documents. A document is stored in its record as compact text.
//!
//! The state machine does not parse JSON. The node that executes a command evaluates its paths and
//! formats its numbers, and logs the result as [splices](operation::Splice) of the text. Replicas
//! therefore compute the same bytes in every version, whichever libraries that version uses.

pub(crate) mod apply;
pub(crate) mod operation;
pub(crate) mod read;
