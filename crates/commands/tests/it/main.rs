//! Tests that run commands without a server.

mod acl;
mod golden;
mod json_model;
#[path = "../../examples/commands/page.rs"]
mod page;
mod rows;
mod table;
