//! The settings of a node. Each is declared once, in `table.rs`: name, type, default, allowed
//! values and description.
//!
//! Three places use the table:
//!
//! - the node, for its flags, environment variables, configuration file and [`Settings`],
//! - the FlinCluster, whose `spec.config` has a field for each setting that is marked with
//!   `in_spec`,
//! - the documentation: [`markdown`] returns `docs/reference/configuration.md`.

mod kind;
mod markdown;
mod rules;
mod spec;
mod table;
mod value;

pub use flin_families::KeyFamilies;
pub use kind::{Kind, LOG_LEVELS, Size};
pub use markdown::markdown;
pub use spec::{Refused, check_spec, field_name, in_spec, least_in_spec};
pub use table::{SETTINGS, Setting, Settings, find, flag_name, variable_name};
pub use value::Value;
