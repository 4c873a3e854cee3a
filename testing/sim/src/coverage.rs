//! Which faults were injected into nodes of which role.

use std::collections::BTreeMap;

use crate::fault::Role;

/// The number of injected faults, by kind and role.
pub type Coverage = BTreeMap<(&'static str, Role), u64>;
