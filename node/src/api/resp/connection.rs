//! Handles one client connection: reads, decodes and executes requests and sends the replies, until
//! either side closes the connection.
//!
//! A connection's memory usage is bounded. A single request is limited by [`flin_resp::Limits`],
//! and a pipeline by the constants below. No further requests are executed until the client has
//! accepted the pipeline's replies, and requests are only read ahead while memory is available. The
//! total for all connections is limited by
//! [`ClientMemory`](flin_dispatch::client_memory::ClientMemory). A request that does not fit waits
//! for memory. If it is rejected, port 6380 closes the connection, as it does after every
//! `TRYAGAIN`, and port 6384 discards the rest of the request as it arrives.

mod answer;
mod cluster_shard;
mod dispatch;
mod input;
mod monitor;
mod output;
mod pause;
mod postponed;
mod pubsub;
mod tracking;

use std::pin::pin;
use std::sync::Arc;
use std::time::Duration;
use std::{io, mem};

use bytes::{Bytes, BytesMut};
use flin_commands::{Mode, errors};
use flin_dispatch::client_memory::{MemoryReservation, progress_timeout};
use flin_dispatch::pipeline::{History, Pipeline};
use flin_groups::routing::requests::Requests;
use flin_groups::snapshot::ProgressTimeout;
use flin_proto::peer::Publication;
use flin_resp::RequestDecoder;
use rustix::net::sockopt;
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::task::coop;
use tokio::time::{Instant, sleep, timeout};
use tokio_util::sync::CancellationToken;

use self::cluster_shard::KnownShard;
use self::postponed::{Postponed, Request};
use super::bursts;
use super::clients::{ConnectionInfo, connection_id};
use super::commands::DeferredReply;
use super::session::Session;
use super::{INPUT_BYTES_MIN, Port};
use crate::api::listener::Socket;

/// The maximum number of requests in one pipeline.
const PIPELINE_REQUESTS_MAX: usize = 1_024;
/// A pipeline preallocates space for as many requests as the previous pipeline had, up to this
/// limit.
const RESERVED_REQUESTS_MAX: usize = 64;
/// A pipeline stops accepting requests once it holds this many bytes of arguments.
const PIPELINE_BYTES_MAX: usize = 4 << 20;
/// The initial limit on reads per pipeline. Value sizes are not known in advance, so the limit
/// grows while replies are small and shrinks when they are large.
const READS_MIN: usize = 8;
/// Encoded replies are flushed when they reach this size, and at the end of the pipeline.
const FLUSH_THRESHOLD_BYTES: usize = 256 << 10;
/// How long a client that is being disconnected may keep sending.
const LINGER_TIME: Duration = Duration::from_secs(1);
/// How long a stopping node waits for a client's next request. A busy client has already sent that
/// request, so the node replies to it and then closes the connection.
const LAST_REQUEST_TIMEOUT: Duration = Duration::from_millis(200);

/// Serves one client until it disconnects or violates the protocol, or until `close` is cancelled.
pub(super) async fn run(port: Arc<Port>, stream: Socket, close: CancellationToken) {
    let stats = port.options.stats.clone();
    let peer = stream.origin().address;
    let id = connection_id(port.services.router().topology().node, stats.connection_opened());
    let local = stream.tcp().local_addr().unwrap_or(port.address);
    let info = Arc::new(ConnectionInfo::new(id, peer, local, close));
    port.connections.insert(info.clone());

    let mut connection = Connection {
        session: Session::new(info, &port.options),
        decoder: RequestDecoder::new(port.options.limits),
        input: BytesMut::new(),
        output: BytesMut::new(),
        postponed: Postponed::default(),
        muted: Vec::new(),
        may_block: false,
        history: History::default(),
        known_shard: KnownShard::new(&port.services.router().topology()),
        publications: Vec::new(),
        has_changed_subscriptions: false,
        after_exec: Vec::new(),
        is_paused: false,
        reads_max: READS_MIN,
        last_pipeline_len: 0,
        reservation: port.options.memory.reservation_above(INPUT_BYTES_MIN as u64),
        has_large_request: false,
        backlog: None,
        progress_timeout: progress_timeout(port.options.stall),
        stream,
        port: &port,
    };
    if let Err(error) = connection.serve().await {
        tracing::debug!(%peer, %error, "connection broke");
    }

    port.connections.remove(id);
    stats.connection_closed();
}

struct Connection<'a> {
    port: &'a Arc<Port>,
    stream: Socket,
    session: Session,
    decoder: RequestDecoder,
    input: BytesMut,
    output: BytesMut,
    reads_max: usize,
    last_pipeline_len: usize,
    postponed: Postponed,
    /// The messages to publish after the pipeline has run, each with the index of its reply.
    publications: Vec<(usize, Publication)>,
    has_changed_subscriptions: bool,
    /// The cluster-wide commands in the EXEC that ends the pipeline, each with its index in the
    /// EXEC reply.
    after_exec: Vec<(usize, DeferredReply)>,
    /// Whether the first postponed request is delayed by CLIENT PAUSE.
    is_paused: bool,
    /// The indexes of the replies that CLIENT REPLY suppresses, in ascending order.
    muted: Vec<usize>,
    /// Whether the pipeline begins with a blocking command.
    may_block: bool,
    history: History,
    known_shard: KnownShard,
    /// The memory reserved for the request that is being received or answered, and for the queued
    /// transaction.
    reservation: MemoryReservation,
    /// Whether an incomplete request holds memory.
    has_large_request: bool,
    /// The memory reserved for an input buffer that has grown to hold a long pipeline.
    backlog: Option<MemoryReservation>,
    /// The time left for the rest of a request to arrive.
    progress_timeout: ProgressTimeout,
}

/// How a connection proceeds after a request.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Flow {
    Continue,
    /// The request may have to wait, so it is processed on its own after the preceding requests
    /// have been answered.
    Barrier,
    /// The pending replies are sent, and then the connection is closed.
    Close,
    /// The connection is closed without sending anything else.
    Drop,
}

impl Connection<'_> {
    async fn serve(&mut self) -> io::Result<()> {
        let close = self.session.info.close.clone();
        let shutdown = &self.port.shutdown;
        let mut closed = pin!(async {
            close.cancelled().await;
            if shutdown.is_cancelled() {
                sleep(LAST_REQUEST_TIMEOUT).await;
            }
        });

        loop {
            // Wait for input or pub/sub messages. The progress timeout only applies while a partial
            // request holds memory.
            let waiting_since = self.has_large_request.then(Instant::now);
            let progress_timeout = self.progress_timeout.left();
            tokio::select! {
                biased;
                () = &mut closed => return Ok(()),
                received = input::receive(&mut self.stream, &mut self.input, &self.decoder) => {
                    let received = received?;
                    if received == 0 {
                        return Ok(());
                    }
                    self.count_input(received);
                    if let Some(since) = waiting_since {
                        self.progress_timeout.waited(since.elapsed());
                        self.progress_timeout.sent(received as u64);
                        self.progress_timeout.acknowledged(received as u64);
                    }
                }
                () = async { sleep(progress_timeout).await }, if waiting_since.is_some() => {
                    return Err(self.record_slow_client("it has not finished sending its request"));
                }
                () = pubsub::messages(&self.session) => {
                    if let Some(since) = waiting_since {
                        self.progress_timeout.waited(since.elapsed());
                    }
                }
            }

            self.receive_backlog();
            self.send_messages().await?;

            while self.has_requests() {
                let began = Instant::now();
                self.session.info.received(began);
                let (mut pipeline, flow) = self.decode();
                if flow == Flow::Drop {
                    return Ok(());
                }

                let has_requests = !pipeline.is_empty();
                let has_reads = pipeline.reads() > 0;
                let may_block = self.may_block;
                if has_requests {
                    self.answer(&mut pipeline, began).await?;
                }
                if has_reads {
                    bursts::yield_if_busy().await;
                }

                // More requests may be on their way. None of them may run behind a failure, or
                // behind a blocking command that has stopped waiting before its time.
                let has_failed =
                    pipeline.failure().is_some() || (may_block && close.is_cancelled());
                self.history = pipeline.into_history();
                let is_last = flow == Flow::Close || has_failed || self.is_closing();
                if is_last {
                    // Cork the socket so that the last replies and the FIN go out in one packet. A
                    // client that has read the replies then knows that it must not send another
                    // request.
                    sockopt::set_tcp_cork(self.stream.tcp(), true)?;
                }
                self.send().await?;
                if has_requests {
                    self.port.options.stats.record_pipeline_latency(began.elapsed());
                }
                if is_last {
                    return self.close_gracefully().await;
                }

                if mem::take(&mut self.is_paused) {
                    if !Box::pin(self.wait_out_pause()).await? {
                        return Ok(());
                    }
                } else if !has_requests {
                    break;
                }

                // Reads served from memory never yield, so a long backlog of them would monopolize
                // the thread.
                coop::consume_budget().await;
            }

            if !self.reserve_request_memory().await? && self.port.options.mode == Mode::Proxy {
                return self.close_gracefully().await;
            }
            self.release_input();
        }
    }

    /// Returns whether to close the connection now. A stopping node first answers all requests that
    /// it has received.
    fn is_closing(&self) -> bool {
        self.session.info.close.is_cancelled()
            && (!self.port.shutdown.is_cancelled() || !self.has_requests())
    }

    /// Returns whether the connection has received anything that it has not answered yet.
    fn has_requests(&self) -> bool {
        !self.input.is_empty() || self.postponed.first().is_some() || self.decoder.has_failed()
    }

    /// Decodes requests from the input until no complete request is left or a pipeline limit is
    /// reached.
    fn decode(&mut self) -> (Pipeline, Flow) {
        let options = &self.port.options;
        let history = mem::take(&mut self.history);
        let mut pipeline = Pipeline::new(options.mode, self.port.services.clone(), history);
        if !self.session.renew(&options.auth, pipeline.topology()) {
            return (pipeline, Flow::Drop);
        }
        pipeline.reserve(self.last_pipeline_len.min(RESERVED_REQUESTS_MAX));

        let mut bytes = 0;
        while pipeline.len() < PIPELINE_REQUESTS_MAX
            && pipeline.reads() < self.reads_max
            && bytes < PIPELINE_BYTES_MAX
            && !pipeline.is_closed()
            && self.after_exec.is_empty()
            && !self.session.tracking.as_ref().is_some_and(|tracking| tracking.is_starting)
        {
            self.decoder.set_limits(self.session.limits(options));
            let next = match self.postponed.pop() {
                Some(request) => Ok(Some(request)),
                None => self.decoder.decode(&mut self.input).map(|next| next.map(Request::new)),
            };

            match next {
                Ok(None) => break,
                Ok(Some(mut request)) => {
                    bytes += request.arguments.iter().map(Bytes::len).sum::<usize>();
                    let is_client_command = request.arguments[0].eq_ignore_ascii_case(b"client");
                    match self.take(&mut pipeline, &mut request) {
                        Flow::Continue if self.end_request(is_client_command) => {
                            self.muted.push(pipeline.len() - 1)
                        }
                        Flow::Continue => {}
                        Flow::Barrier => {
                            self.postponed.put_back(request);
                            break;
                        }
                        flow => return (pipeline, flow),
                    }
                }
                // The decoder repeats its error once the attempt has been answered.
                Err(_) if pipeline.first_attempt().is_some() => break,
                Err(error) => {
                    options.stats.protocol_errors.inc();
                    tracing::info!(
                        peer = %self.session.info.peer,
                        %error,
                        "a client violated the protocol"
                    );
                    pipeline.push_reply(None, self.session.protocol, errors::protocol(&error));
                    if self.session.login.is_none() || !self.decoder.skip() {
                        return (pipeline, Flow::Close);
                    }

                    // EXEC must not commit the other requests of a transaction without this one.
                    self.session.transaction.abort();
                    if self.end_request(false) {
                        self.muted.push(pipeline.len() - 1);
                    }
                }
            }
        }
        (pipeline, Flow::Continue)
    }

    /// Closes the connection after the last reply. Further input is read and discarded for a short
    /// time, because closing a socket with unread input resets the connection and the client would
    /// never see the reply.
    async fn close_gracefully(&mut self) -> io::Result<()> {
        timeout(LINGER_TIME, self.stream.shutdown()).await??;
        let discard = async {
            loop {
                self.input.clear();
                self.input.reserve(INPUT_BYTES_MIN);
                if !matches!(self.stream.read_buf(&mut self.input).await, Ok(1..)) {
                    return;
                }
            }
        };
        let _ = timeout(LINGER_TIME, discard).await;
        Ok(())
    }

    /// Records that a client is being disconnected for being too slow, and returns the error that
    /// closes the connection.
    fn record_slow_client(&self, reason: &'static str) -> io::Error {
        tracing::info!(peer = %self.session.info.peer, reason, "disconnected a client");
        self.port.options.memory.record_slow_client();
        io::ErrorKind::TimedOut.into()
    }
}
