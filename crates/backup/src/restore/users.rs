//! Brings the users of a backup back.
//!
//! A restore only adds users. So it locks no user out of the target, not even its own caller, and
//! it does not make a password valid again that was changed there.

use crate::cluster::Target;
use crate::error::{Error, Result};
use crate::format::payload::User;

/// Every cluster has this user.
pub(crate) const DEFAULT_USER: &str = "default";

/// What a restore has done with the users of its backup, by their names.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct RestoredUsers {
    /// Those that it has created.
    pub added: Vec<String>,
    /// Those that the target has already, and that keep their passwords and rights.
    pub existing: Vec<String>,
    /// Those that are missing until their manager creates them. It may have deleted them since.
    pub managed: Vec<String>,
    /// Those that the target does not accept, each with its reason.
    pub refused: Vec<(String, String)>,
}

/// A user that the target refuses does not hold the keys back.
pub(super) fn add(users: Vec<User>, target: &dyn Target) -> Result<RestoredUsers> {
    let names = target.user_names()?;
    let mut restored = RestoredUsers::default();
    for user in users {
        if user.name == DEFAULT_USER || names.contains(&user.name) {
            restored.existing.push(user.name);
        } else if !user.managed_by.is_empty() {
            restored.managed.push(user.name);
        } else {
            match target.put_user(&user) {
                Ok(()) => restored.added.push(user.name),
                Err(Error::Refused(reason)) => restored.refused.push((user.name, reason)),
                Err(error) => return Err(error),
            }
        }
    }
    Ok(restored)
}
