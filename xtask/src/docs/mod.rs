//! The manual in `docs/`: builds it as a [site], and runs the [commands] that it shows to
//! newcomers.
//!
//! The links between the pages, and their paths into the code, are checked in `tidy/docs.rs`.

pub(crate) mod commands;
pub(crate) mod links;
pub(crate) mod site;
