//! Flin's client library for tokio: a typed API for a cluster's keys, queues, streams and topics.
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
//!     mail.ack().await?; // otherwise the mail is redelivered after 30 seconds
//! }
//! # Ok(())
//! # }
//! ```
//!
//! A [`Client`] is cheap to clone, keeps only a few connections open and reconnects automatically.
//! It sends each request to the key's leader if that node is reachable. The `examples` directory
//! contains a worker and a consumer group.
//!
//! # Errors
//!
//! The client retries a request for up to ten seconds, but only if the request was not executed or
//! is safe to repeat. [`Error::TryLater`] therefore means that nothing has changed.
//! [`Error::Unknown`] means that a write was sent but its reply was lost, so read the data before
//! you write again. A request ends after 30 seconds at the latest, in addition to any time that it
//! was asked to wait. [`Client::with_timeout`] changes both limits.
//!
//! # Traces
//!
//! Every request creates a `DEBUG`-level [`tracing`] span, with OpenTelemetry's fields for the
//! command and for any error. To include these spans in your traces, use the
//! `tracing-opentelemetry` layer with `flin_client=debug` in its filter.
//!
//! # Cancellation
//!
//! Any future may be dropped at any time, for example by `select!` or a timeout. A request that has
//! already been sent is still executed, so the outcome of a dropped write is unknown.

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
pub use queue::{
    Added, BatchError, ExtendedSettings, Found, Lengths, Message, MessageState, NewMessage,
    Outcome, Push, Queue, QueueSettings, Take,
};
pub use stream::{Entry, EntryId, Stream};
pub use topic::{Once, Place, Retention, Topic};
pub use transaction::Transaction;
pub use worker::{Cancellation, JobError, Worker};

/// The `expect` message that explains why no lock in this crate can be poisoned.
const POISON: &str = "nothing panics while it holds this lock";
