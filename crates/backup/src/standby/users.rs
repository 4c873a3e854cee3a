//! Mirrors the source's users to a standby.
//!
//! As in a restore, `default` and managed users are left unchanged. The follower's own user is also
//! left unchanged, because the follower needs it to keep running.

use crate::cluster::StandbyTarget;
use crate::error::{Error, Result};
use crate::format::payload::{User, Users};
use crate::restore::DEFAULT_USER;

pub(super) struct UserMirror {
    own_user: Option<String>,
    /// The users that were most recently mirrored to the standby.
    mirrored: Option<Users>,
    /// The mirrored users that the standby rejected, each with the reason.
    pub refused: Vec<(String, String)>,
}

impl UserMirror {
    pub fn new(own_user: Option<String>) -> Self {
        UserMirror { own_user, mirrored: None, refused: Vec::new() }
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

        (self.mirrored, self.refused) = (Some(wanted.clone()), refused);
        Ok(())
    }
}
