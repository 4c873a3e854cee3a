//! Which requests are slow and which keys are hot. Of a request only the command's name and keys
//! are kept: other arguments may be passwords or values.

pub(super) mod hot_keys;
pub(super) mod redaction;
pub(super) mod report;
pub(super) mod sampler;
pub(super) mod slow_log;
