//! Commands on sorted sets.

use super::*;

#[rustfmt::skip]
pub(super) const COMMANDS: &[Command] = &[

];
