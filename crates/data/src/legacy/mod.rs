//! What is kept only for the rows of formats 1 and 2, and for log entries below feature level 3. It
//! must not change: versions 0.1.0 and 0.2.0 compute the same.

pub(crate) mod list;
pub(crate) mod random;
