//! Tracks which faults were injected into nodes with which roles.

use std::collections::BTreeMap;

use crate::fault::Role;

/// The number of injected faults, by kind and role.
pub type Coverage = BTreeMap<(&'static str, Role), u64>;
