//! A node's settings. Each setting is declared once, in `table.rs`, with its name, type, default,
//! allowed values and description.
//!
//! The table is used in three places:
//!
//! - The node derives its flags, environment variables, configuration file and [`Settings`] from
//!   it.
//! - A FlinCluster's `spec.config` has a field for each setting that is marked `in_spec`.
//! - [`markdown`] generates the documentation in `docs/reference/configuration.md` from it.

mod kind;
mod markdown;
mod rules;
mod spec;
mod table;
mod value;

pub use flin_families::KeyFamilies;
pub use kind::{Kind, LOG_LEVELS, Size};
pub use markdown::markdown;
pub use spec::{Refused, check_spec, field_name, in_spec, min_in_spec};
pub use table::{SETTINGS, Setting, Settings, find, flag_name, variable_name};
pub use value::Value;
