//! The client of Flin for tokio: keys, queues, streams and topics of a cluster, with types.
//!
//! ```rust
//! # use flin_client::{Client, Result, Take};
//! # async fn run(url: &str) -> Result<()> {
//! let client = Client::connect(url).await?; // redis://:password@host:6380
//! client.set("greeting", "hello").await?;
//! assert_eq!(client.get("greeting").await?.as_deref(), Some(&b"hello"[..]));
//!
//! let mails = client.queue("mails");
//! mails.push("welcome ada").await?;
//! while let Some(mail) = mails.take(Take::default()).await? {
//!     println!("sending {:?}", mail.payload);
//!     mail.ack().await?; // without it the mail is there again after 30 seconds
//! }
//! # Ok(())
//! # }
//! ```
//!
//! A [`Client`] is cheap to clone, keeps few connections, reconnects by itself, and sends requests
//! to the leader of a key if it can reach it. The folder `examples` has a worker and a consumer
//! group.
//!
//! # Errors
//!
//! The client retries for ten seconds, but only requests that were not executed or can be repeated.
//! So [`Error::TryLater`] means that nothing has changed. After [`Error::Unknown`] a write was sent
//! and its answer is lost: read before you write again.
//!
//! # Traces
//!
//! Every request is a [`tracing`] span of level `DEBUG` with OpenTelemetry's fields for the command
//! and an error. To have them in your traces, use the layer of `tracing-opentelemetry` with
//! `flin_client=debug` in its filter.
//!
//! # Futures that are dropped
//!
//! Every future may be dropped at any time, by `select!` or a timeout. A request that was sent is
//! executed all the same, so the outcome of a dropped write is unknown.

mod address;
mod batch;
mod client;
mod cluster;
mod consumer;
mod error;
mod keys;
mod node;
mod queue;
mod request;
mod stream;
mod topic;
mod transaction;
mod worker;

pub use bytes::Bytes;
pub use client::Client;
pub use consumer::{Consumer, Delivery, Membership, Start};
pub use error::{Error, Result};
pub use keys::{Condition, Set};
pub use queue::{Lengths, Message, Push, Queue, QueueSettings, Take};
pub use stream::{Entry, EntryId, Stream};
pub use topic::{Once, Place, Retention, Topic};
pub use transaction::Transaction;
pub use worker::Worker;

/// Why no lock of this crate is poisoned.
const POISON: &str = "nothing panics while it holds this lock";
