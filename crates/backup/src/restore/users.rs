//! Restores the users of a backup.
//!
//! A restore only ever adds users. It therefore never locks a user out of the target, including the
//! user who runs the restore, and never reinstates a password that was changed in the target.

use crate::cluster::Target;
use crate::error::{Error, Result};
use crate::format::payload::User;

/// The name of the user that every cluster has.
pub(crate) const DEFAULT_USER: &str = "default";

/// The names of a backup's users, grouped by what the restore did with them.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct RestoredUsers {
    /// The users that the restore created.
    pub added: Vec<String>,
    /// The users that already exist in the target. They keep their passwords and permissions.
    pub existing: Vec<String>,
    /// The users that were skipped because a tool manages them. They are missing until that tool
    /// creates them, since it may have deleted them on purpose after the backup.
    pub managed: Vec<String>,
    /// The users that the target rejected, each with the reason.
    pub refused: Vec<(String, String)>,
}

/// Adds the missing users to the target. A rejected user does not prevent the keys from being
/// restored.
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
