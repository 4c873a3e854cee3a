//! Tests that the schema enforces its validation rules and that the committed manifests match the
//! Rust types.

mod backups;
mod collections;
mod drift;
mod rules;
