//! Implements queues, whose messages are leased and then acknowledged or returned.

pub(crate) mod apply;
pub(crate) mod cron;
pub(crate) mod inspection;
pub(crate) mod job;
mod layout;
pub(crate) mod operation;
pub(crate) mod read;
pub(crate) mod results;
pub(crate) mod settings;
pub(crate) mod state;
