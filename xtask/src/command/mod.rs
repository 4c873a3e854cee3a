//! The xtask subcommands, one per module.

pub(crate) mod bench;
pub(crate) mod clients;
pub(crate) mod console;
pub(crate) mod dev;
pub(crate) mod docs;
pub(crate) mod down;
pub(crate) mod frameworks;
pub(crate) mod fuzz;
pub(crate) mod generate;
pub(crate) mod images;
pub(crate) mod package;
pub(crate) mod record_release;
pub(crate) mod sim;
pub(crate) mod test;
pub(crate) mod tidy;
pub(crate) mod up;
pub(crate) mod with_server;
