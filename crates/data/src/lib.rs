//! Flin's data types and the partition state machine, which behaves identically on every replica.
//! Nothing in this crate uses a clock, disk, network or random number generator of its own.
//!
//! A client's [`operation::Write`] becomes part of a [`command::Command`], which is one partition's
//! share of an entry in the replicated log ([`envelope`]). [`apply`] turns committed commands into
//! one engine batch and one reply per write, [`read`] serves [`operation::Read`] from the engine,
//! and [`keys`] defines the layout of engine keys.
//!
//! Each data type has its own directory: `string`, `members` (hashes and sets), `sorted_set`,
//! `list`, `json`, `queue`, `stream` and `topic`. In each directory, `operation` declares the reads
//! and writes, which also defines their binary encoding. `layout` (or a module with a more specific
//! name) defines the persisted elements, and `apply` and `read` implement the operations.

pub mod apply;
mod arena;
mod codec;
mod collection;
pub mod command;
pub mod database;
pub mod digest;
pub mod envelope;
pub mod event;
mod glob;
pub mod handover;
mod json;
mod key_map;
pub mod keys;
mod legacy;
mod limits;
mod list;
mod members;
pub mod operation;
pub mod partitioner;
mod queue;
pub mod read;
pub mod receipt;
mod refusal;
mod reply;
mod reply_form;
pub mod restore;
pub mod slot;
mod sorted_set;
pub mod standby;
mod stream;
mod string;
mod timers;
mod topic;
pub mod transaction;

pub use codec::Malformed;
pub use reply::UnexpectedReply;
pub use reply_form::ReplyForm;
