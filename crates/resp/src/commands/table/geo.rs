//! Commands on geospatial indexes.

use super::*;

#[rustfmt::skip]
pub(super) const COMMANDS: &[Command] = &[

];
