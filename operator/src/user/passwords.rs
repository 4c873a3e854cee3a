//! The valid passwords of a user, and their rotation.

use flin_crds::PasswordRotation;
use k8s_openapi::jiff::{SignedDuration, Timestamp};
use serde::{Deserialize, Serialize};

/// The passwords of a user. They are stored in its Secret: keep the names of the fields.
#[derive(Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub(super) struct Passwords {
    pub(super) current: String,
    /// `spec.password.generation` of the last rotation.
    pub(super) generation: i32,
    previous: Option<String>,
    /// When the previous password was replaced, in seconds since 1970.
    rotated_at: i64,
}

impl Passwords {
    pub(super) fn new(current: String, generation: i32) -> Self {
        Self { current, generation, previous: None, rotated_at: 0 }
    }

    /// Makes `new` the current password, and the current one the previous.
    pub(super) fn replace(&mut self, new: String, now: Timestamp) {
        self.previous = Some(std::mem::replace(&mut self.current, new));
        self.rotated_at = now.as_second();
    }

    /// Ends a rotation whose time is over, and begins one if the `given` password has changed.
    pub(super) fn follow(&mut self, spec: &PasswordRotation, given: String, now: Timestamp) {
        self.generation = spec.generation;
        if given != self.current {
            self.replace(given, now);
        }
        self.expire(spec, now);
    }

    /// Ends a rotation whose time is over, and begins one with `new` if the spec asks for it.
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
