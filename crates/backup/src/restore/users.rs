//! Restores the users of a backup.
//!
//! A restore adds users, and changes no user except an unrestricted `default`. It therefore never
//! reinstates a password that was changed in the target, or widens a user's permissions.

use crate::cluster::Target;
use crate::error::{Error, Result};
use crate::format::payload::{DEFAULT_USER, User};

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
    /// Whether `default` received the permissions that it has in the backup.
    pub has_default_permissions: bool,
}

/// Adds the missing users to the target. A rejected user does not prevent the keys from being
/// restored.
pub(super) fn add(users: &[User], target: &dyn Target) -> Result<RestoredUsers> {
    let names = target.user_names()?;
    let mut restored = RestoredUsers::default();
    for user in users.iter().filter(|user| user.name != DEFAULT_USER).cloned() {
        if names.contains(&user.name) {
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

/// Gives `default` its permissions from `users`, unless the target has restricted it already. The
/// caller may be logged in as `default`, so this must be its last request to the target.
pub(super) fn restrict_default(
    users: &[User],
    target: &dyn Target,
    restored: &mut RestoredUsers,
) -> Result<()> {
    let Some(default) = users.iter().find(|user| user.name == DEFAULT_USER) else { return Ok(()) };
    if !target.is_default_user_unrestricted()? {
        restored.existing.push(default.name.clone());
        return Ok(());
    }

    match target.update_user(&default.permissions_update()) {
        Ok(()) => restored.has_default_permissions = true,
        Err(Error::Refused(reason)) => restored.refused.push((default.name.clone(), reason)),
        Err(error) => return Err(error),
    }
    Ok(())
}
