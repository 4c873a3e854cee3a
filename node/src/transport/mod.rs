//! The protocol between nodes: gRPC on the peer port.
//!
//! For each pair of nodes and each direction one stream carries the raft messages of all groups
//! ([`raft`], [`link`]), and another one the requests that one node forwards to the leader on the
//! other ([`forward`]). Each snapshot has its own connection ([`snapshot`]), within the rate limit
//! of the cluster ([`rate_limiter`]). Host names are resolved for every connection
//! ([`connecting`]). Every call carries the cluster id, the ids of both nodes, and the peer secret
//! ([`handshake`]); [`server`] checks and answers them. Only a node that asks to join has no id yet
//! ([`flin_membership::answer`]). With TLS both ends also present certificates ([`dialer`]).

pub(crate) mod connecting;
pub(crate) mod dialer;
pub(crate) mod forward;
pub(crate) mod handshake;
pub(crate) mod inbox;
pub(crate) mod link;
pub(crate) mod opening;
pub(crate) mod outbox;
mod peer;
pub(crate) mod peers;
mod pubsub;
pub(crate) mod raft;
mod rate_limiter;
pub(crate) mod server;
pub(crate) mod snapshot;

use std::time::Duration;

use flin_data::operation::{REPLY_BYTES_MAX, RUN_REPLY_BYTES};

/// The largest gRPC message between nodes. It has to hold the replies to a run of reads, of which
/// the last may have [`REPLY_BYTES_MAX`] after [`RUN_REPLY_BYTES`] of others, and other results of
/// the same batch.
pub(crate) const MESSAGE_BYTES_MAX: usize = REPLY_BYTES_MAX + RUN_REPLY_BYTES + (4 << 20);

/// The flow control windows of HTTP/2: tonic's defaults throttle bulk transfers.
pub(crate) const STREAM_WINDOW_BYTES: u32 = 8 << 20;
/// All streams of a connection together.
pub(crate) const CONNECTION_WINDOW_BYTES: u32 = 16 << 20;

/// How long to wait before reconnecting to a peer.
pub(crate) const RECONNECT_DELAY: Duration = Duration::from_millis(200);

/// How often each end of a connection checks that the other is there.
pub(crate) const KEEP_ALIVE_INTERVAL: Duration = Duration::from_secs(2);
/// How long the other end may take to answer that check.
pub(crate) const KEEP_ALIVE_TIMEOUT: Duration = Duration::from_secs(4);
