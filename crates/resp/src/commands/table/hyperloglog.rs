//! Commands on HyperLogLogs.

use super::*;

#[rustfmt::skip]
pub(super) const COMMANDS: &[Command] = &[

];
