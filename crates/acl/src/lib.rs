//! Users and their rights, in the ACL rules of Redis 7. No clock, no input or output.
//!
//! Rules build a [`User`]: its passwords and one or more [`Selector`]s. A request is allowed if one
//! selector allows its command and all its keys and channels. Flin adds three things to Redis'
//! rules: roles such as `role:read`, the categories `@queue` and `@topic`, and that a pattern which
//! matches a queue or topic also covers its shards.
//!
//! For requests that name no keys and cover many, a [`User`] also says which names it may see.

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
