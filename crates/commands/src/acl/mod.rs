//! Users and their permissions, expressed as Redis 7 ACL rules. This module performs no I/O and
//! does not read the clock.
//!
//! A [`User`] is built from rules, and has passwords and one or more [`Selector`]s. A request is
//! allowed if a single selector allows its command and all of its keys and channels. Flin extends
//! Redis's rules in four ways: it adds roles such as `role:read`, the categories `@queue` and
//! `@topic`, and the flag `unordered`, and a pattern that matches a queue or topic also covers its
//! shards.
//!
//! Some requests cover many keys without naming any of them. For these requests, a [`User`] also
//! determines which names are visible.

mod catalog;
mod command_rules;
mod error;
mod keys;
mod password;
mod selector;
mod user;

pub use catalog::{CATEGORIES, CommandInfo, categories_of};
pub use error::{Denial, Problem, RULES_BYTES_MAX, RuleError, shown};
pub use keys::{KeyUse, keys_of};
pub use password::PasswordHash;
pub use selector::Selector;
pub use user::User;
