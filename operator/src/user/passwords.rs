//! Tracks a user's valid passwords and their rotation.

use flin_crds::PasswordRotation;
use k8s_openapi::jiff::{SignedDuration, Timestamp};
use serde::{Deserialize, Serialize};

/// A user's passwords. They are persisted in the user's Secret, so the fields must not be renamed.
#[derive(Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub(super) struct Passwords {
    pub(super) current: String,
    /// The value of `spec.password.generation` at the last rotation.
    pub(super) generation: i32,
    previous: Option<String>,
    /// When the previous password was replaced, in seconds since the Unix epoch.
    rotated_at: i64,
}

impl Passwords {
    pub(super) fn new(current: String, generation: i32) -> Self {
        Self { current, generation, previous: None, rotated_at: 0 }
    }

    /// Makes `new` the current password, and keeps the old one as the previous password.
    pub(super) fn replace(&mut self, new: String, now: Timestamp) {
        self.previous = Some(std::mem::replace(&mut self.current, new));
        self.rotated_at = now.as_second();
    }

    /// Starts a rotation if the `given` password has changed, and ends a rotation whose grace
    /// period is over.
    pub(super) fn follow(&mut self, spec: &PasswordRotation, given: String, now: Timestamp) {
        self.generation = spec.generation;
        if given != self.current {
            self.replace(given, now);
        }
        self.expire(spec, now);
    }

    /// Ends a rotation whose grace period is over, and starts a rotation to `new` if the spec asks
    /// for one.
    pub(super) fn advance(&mut self, spec: &PasswordRotation, new: String, now: Timestamp) {
        self.expire(spec, now);
        if spec.generation > self.generation && self.previous.is_none() {
            self.generation = spec.generation;
            self.replace(new, now);
            self.expire(spec, now);
        }
    }

    fn expire(&mut self, spec: &PasswordRotation, now: Timestamp) {
        if self.previous_expires_at(spec).is_none_or(|at| at <= now) {
            self.previous = None;
        }
    }

    pub(super) fn previous_expires_at(&self, spec: &PasswordRotation) -> Option<Timestamp> {
        self.previous.as_ref()?;
        let grace = SignedDuration::from_secs(spec.grace_seconds.into());
        Timestamp::from_second(self.rotated_at).ok()?.checked_add(grace).ok()
    }

    pub(super) fn valid(&self) -> Vec<String> {
        self.previous.iter().chain([&self.current]).cloned().collect()
    }
}
