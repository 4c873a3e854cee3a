//! Builds the manual in `docs/` as a [site], and runs the [commands] on its getting-started pages.
//!
//! `tidy/docs.rs` checks the links between pages and their references to source files.

pub(crate) mod commands;
pub(crate) mod containers;
pub(crate) mod links;
pub(crate) mod site;
