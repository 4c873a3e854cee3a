//! Manages blocked clients, such as those in `BLPOP`: the order in which they are served and how
//! they are woken.

mod handoff;
pub(crate) mod queue;
mod waiter;
