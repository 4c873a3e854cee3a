//! Manages blocked clients, such as those in `BLPOP`: the order in which they are served and how
//! they are woken.

mod blocked_clients;
mod pop_order;
pub(crate) mod queue;
mod waiter;
