//! Blocked clients, such as those in `BLPOP`: their order, and how they are woken.

pub(crate) mod handoff;
pub(crate) mod key_notifier;
pub(crate) mod queue;
