//! Detects slow requests and hot keys. Only a request's command name and keys are recorded, because
//! other arguments may be passwords or values.

pub(super) mod hot_keys;
pub(super) mod redaction;
pub(super) mod report;
pub(super) mod sampler;
pub(super) mod slow_log;
