//! Mirrors the source's users to a standby.
//!
//! As in a restore, managed users are left unchanged. The follower's own user is also left
//! unchanged, because the follower needs it to keep running. `default` receives its permissions
//! only at the promotion, because any follower or promotion may log in as `default` until then.

use crate::cluster::StandbyTarget;
use crate::error::{Error, Result};
use crate::format::payload::{DEFAULT_USER, User, Users};

pub(super) struct UserMirror {
    own_user: Option<String>,
    /// The users that were most recently mirrored to the standby.
    mirrored: Option<Users>,
    /// The source's `default` user, if its permissions have yet to be copied.
    pending_default: Option<User>,
    /// The mirrored users that the standby rejected, each with the reason.
    pub refused: Vec<(String, String)>,
}

impl UserMirror {
    pub fn new(own_user: Option<String>) -> Self {
        UserMirror { own_user, mirrored: None, pending_default: None, refused: Vec::new() }
    }

    /// Creates, updates and deletes users in `target` until they match the source's users. A
    /// rejected user does not prevent the keys from being replicated.
    pub fn mirror(&mut self, of_source: Option<&Users>, target: &dyn StandbyTarget) -> Result<()> {
        let Some(wanted) = of_source.filter(|source| Some(*source) != self.mirrored.as_ref())
        else {
            return Ok(());
        };

        let existing = target.users()?.unwrap_or_default();
        let mut refused = Vec::new();
        let may_change = |user: &&User| {
            let is_managed = |other: &User| other.name == user.name && !other.managed_by.is_empty();
            user.name != DEFAULT_USER
                && Some(&user.name) != self.own_user.as_ref()
                && !existing.iter().chain(&wanted.users).any(is_managed)
        };

        for user in existing.iter().filter(may_change) {
            if wanted.users.iter().all(|other| other.name != user.name) {
                target.delete_user(&user.name)?;
            }
        }
        for user in wanted.users.iter().filter(|user| !existing.contains(user)).filter(may_change) {
            match target.put_user(user) {
                Err(Error::Refused(reason)) => refused.push((user.name.clone(), reason)),
                put => put?,
            }
        }

        self.mirrored = Some(wanted.clone());
        self.refused = refused;
        Ok(())
    }

    /// Copies the permissions of the source's `default` user. If the follower is logged in as
    /// `default`, that is left to [`UserMirror::copy_pending_default`].
    pub fn copy_default(
        &mut self,
        of_source: Option<&Users>,
        target: &dyn StandbyTarget,
    ) -> Result<()> {
        let mut users = of_source.iter().flat_map(|source| &source.users);
        self.pending_default = users.find(|user| user.name == DEFAULT_USER).cloned();
        if self.own_user.is_some() { self.copy_pending_default(target) } else { Ok(()) }
    }

    /// Repeats [`UserMirror::copy_default`] for a cluster that is open already, in case its
    /// promotion was interrupted. A `default` user that has ever been changed is left as it is.
    pub fn recover_default(
        &mut self,
        of_source: Option<&Users>,
        target: &dyn StandbyTarget,
    ) -> Result<()> {
        if target.users()?.iter().flatten().any(|user| user.name == DEFAULT_USER) {
            return Ok(());
        }
        self.copy_default(of_source, target)
    }

    pub fn copy_pending_default(&mut self, target: &dyn StandbyTarget) -> Result<()> {
        let Some(default) = &self.pending_default else { return Ok(()) };
        match target.update_user(&default.permissions_update()) {
            Err(Error::Refused(reason)) => self.refused.push((default.name.clone(), reason)),
            updated => updated?,
        }
        self.pending_default = None;
        Ok(())
    }
}
