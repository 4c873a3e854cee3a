//! The commands without a server.

mod golden;
mod rows;
mod table;
