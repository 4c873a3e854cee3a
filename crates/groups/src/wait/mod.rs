//! Manages blocked clients, such as those in `BLPOP`: the order in which they are served and how
//! they are woken.

mod blocked_clients;
mod pop_order;
mod queue;
pub(crate) mod table;
mod waiter;
