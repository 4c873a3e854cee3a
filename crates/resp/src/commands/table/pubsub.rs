//! Publish and subscribe.

use super::*;

#[rustfmt::skip]
pub(super) const COMMANDS: &[Command] = &[

];
