//! The data types of Flin, and the state machine of a partition, which every replica applies alike.
//! Nothing here uses a clock, a disk, a network or random numbers of its own.
//!
//! A client's [`operation::Write`] becomes part of a [`command::Command`], which is a partition's
//! share of an entry of the replicated log ([`envelope`]). [`apply`] turns committed commands into
//! one engine batch and one reply per write, [`read`] serves [`operation::Read`] from the engine,
//! and [`keys`] defines the layout of engine keys.
//!
//! Each data type has a folder: `string`, `members` (hashes and sets), `sorted_set`, `list`,
//! `queue`, `stream` and `topic`. Its `operation` declares the reads and writes, and thereby their
//! binary form. `layout` (or a more telling name) has the persisted elements, and `apply` and
//! `read` what the operations do.

pub mod apply;
mod codec;
mod collection;
pub mod command;
pub mod database;
pub mod envelope;
pub mod event;
mod glob;
pub mod handover;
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
