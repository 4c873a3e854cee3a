//! Records slow requests, and the busiest users, commands and keys. Only a request's command, its
//! script's name and its keys are recorded, because other arguments may be passwords or values.

pub(super) mod activity;
pub(super) mod observer;
pub(super) mod redaction;
pub(super) mod report;
pub(super) mod slow_log;
