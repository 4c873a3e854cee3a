//! Code that is kept only for rows in formats 1 and 2 and for log entries below feature level 3. It
//! must not change, because it has to compute the same results as versions 0.1.0 and 0.2.0.

pub(crate) mod list;
pub(crate) mod random;
