//! Tests the interpreter with an in-memory host. The node's differential tests compare the Lua
//! libraries with Redis's.

mod calls;
mod host;
mod libraries;
mod limits;
mod sandbox;
