//! Creates, updates and deletes users.

use super::{Effect, Result};
use crate::{ClusterState, Rejected, StoredUser, USERS_BYTES_MAX};

/// Replaces or deletes the user `name`, provided that it still matches `expected`.
pub(super) fn set(
    cluster: &mut ClusterState,
    name: &str,
    expected: Option<&StoredUser>,
    user: Option<&StoredUser>,
) -> Result {
    if !cluster.formed {
        return Err(Rejected::NotFormed);
    }

    match cluster.users.get(name) {
        current if current == user => return Ok(Effect::Nothing),
        current if current != expected => return Err(Rejected::UserChanged),
        _ => {}
    }

    let Some(user) = user else {
        cluster.users.remove(name);
        return Ok(Effect::Changed);
    };

    let others = cluster.users.iter().filter(|(other, _)| *other != name);
    let bytes: usize = others.map(|(name, user)| size_bytes(name, user)).sum();
    if bytes + size_bytes(name, user) > USERS_BYTES_MAX {
        return Err(Rejected::TooManyUsers);
    }

    cluster.users.insert(name.to_owned(), user.clone());
    Ok(Effect::Changed)
}

fn size_bytes(name: &str, user: &StoredUser) -> usize {
    name.len() + user.managed_by.len() + user.rules.iter().map(|rule| rule.len() + 1).sum::<usize>()
}
