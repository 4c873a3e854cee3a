//! Blocked clients, such as those in `BLPOP`: their order, and how they are woken.

mod handoff;
pub(crate) mod queue;
mod waiter;
