//! Tests that run commands without a server.

mod acl;
mod golden;
#[path = "../../examples/commands/page.rs"]
mod page;
mod rows;
mod table;
