//! Commands on the bits of strings.

use super::*;

#[rustfmt::skip]
pub(super) const COMMANDS: &[Command] = &[

];
