//! The protocol between nodes, which is gRPC on the peer port.
//!
//! For each pair of nodes and each direction, one stream carries the Raft messages of all groups
//! ([`raft`]), and another carries the requests that one node forwards to a leader on the other
//! node ([`forward`]). Both streams move their messages to a [`link`] if they can. Each snapshot
//! uses its own connection ([`snapshot`]), subject to the cluster's rate limit ([`rate_limiter`]).
//! Host names are resolved again for every connection ([`connecting`]).
//!
//! Every call carries the cluster id and the ids of both nodes ([`handshake`]), and [`server`]
//! checks and answers the calls. The only caller without an id is a node that is asking to join
//! ([`flin_membership::answer`]). Nodes authenticate each other with the peer secret ([`secret`]).
//! With TLS, both ends also present certificates ([`dialer`]).

mod carrier;
pub(crate) mod connecting;
pub(crate) mod dialer;
pub(crate) mod forward;
mod forward_server;
mod founding;
mod frames;
pub(crate) mod handshake;
pub(crate) mod inbox;
pub(crate) mod link;
pub(crate) mod opening;
pub(crate) mod outbox;
mod peer;
pub(crate) mod peers;
mod pubsub;
pub(crate) mod raft;
mod raft_link;
mod rate_limiter;
mod secret;
pub(crate) mod server;
pub(crate) mod snapshot;
mod twin;

use std::time::Duration;

use flin_data::operation::{REPLY_BYTES_MAX, RUN_REPLY_BYTES};

/// The maximum size of a gRPC message between nodes. A message must be large enough for the replies
/// to a sequence of reads (up to [`RUN_REPLY_BYTES`], followed by a final reply of up to
/// [`REPLY_BYTES_MAX`]), plus other results from the same batch.
pub(crate) const MESSAGE_BYTES_MAX: usize = REPLY_BYTES_MAX + RUN_REPLY_BYTES + (4 << 20);

/// The HTTP/2 flow control window for one stream. Tonic's defaults would throttle bulk transfers.
pub(crate) const STREAM_WINDOW_BYTES: u32 = 8 << 20;
/// The HTTP/2 flow control window for all streams of a connection combined.
pub(crate) const CONNECTION_WINDOW_BYTES: u32 = 16 << 20;

/// How long to wait before reconnecting to a peer.
pub(crate) const RECONNECT_DELAY: Duration = Duration::from_millis(200);

/// How often each end of a connection checks that the other end is alive.
pub(crate) const KEEP_ALIVE_INTERVAL: Duration = Duration::from_secs(2);
/// How long the other end may take to answer a keep-alive check.
pub(crate) const KEEP_ALIVE_TIMEOUT: Duration = Duration::from_secs(4);
