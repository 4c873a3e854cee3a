//! A client connection that reconnects automatically when it breaks.

use std::io::{self, ErrorKind};
use std::time::Duration;

use flin_resp::Value;
use mio::net::TcpStream;
use mio::{Registry, Token};

use crate::measurements::add_error;
use crate::pipeline::Pipeline;
use crate::plan::Plan;
use crate::reply::{self, Reply};
use crate::request::encode;
use crate::socket::Socket;
use crate::workload::Workload;

/// How long a broken connection waits before it reconnects.
const RECONNECT_DELAY: Duration = Duration::from_millis(100);

pub(crate) struct Connection {
    /// The server that this connection is connected to.
    pub(crate) server: usize,
    /// The server to switch to once all outstanding requests have responses.
    pub(crate) target: usize,
    pub(crate) pipeline: Pipeline,
    token: Token,
    /// The socket and its state, or `None` while waiting to reconnect.
    socket: Option<(Socket, State)>,
    /// The time at which the connection last lost its socket, started connecting or started
    /// authenticating.
    since_ns: u64,
}

#[derive(PartialEq, Eq)]
enum State {
    /// The server has not accepted the connection yet.
    Connecting,
    /// Waiting for the reply to the password, or to a `PING` that was sent to complete the TLS
    /// handshake.
    Authenticating,
    /// Waiting for the reply to `CLIENT UNORDERED`.
    OptingOut,
    /// Requests can be sent.
    Ready,
}

/// The reason that a connection broke.
#[derive(Debug)]
pub(crate) struct ConnectionError {
    kind: &'static str,
    text: String,
}

type Result<T> = std::result::Result<T, ConnectionError>;

impl From<io::Error> for ConnectionError {
    fn from(error: io::Error) -> ConnectionError {
        let text = match error.kind() {
            ErrorKind::UnexpectedEof => "the server closed the connection".to_owned(),
            _ => error.to_string(),
        };
        ConnectionError { kind: "connection", text }
    }
}

impl Connection {
    /// Creates a connection without opening it.
    pub(crate) fn new(token: Token, server: usize, pipeline: Pipeline) -> Connection {
        Connection { server, target: server, pipeline, token, socket: None, since_ns: 0 }
    }

    pub(crate) fn is_ready(&self) -> bool {
        matches!(self.socket, Some((_, State::Ready)))
    }

    /// Starts connecting to the target server.
    pub(crate) fn open(&mut self, registry: &Registry, workload: &mut Workload<'_>) {
        self.server = self.target;
        let stream = TcpStream::connect(workload.topology.address(self.server));
        match stream.and_then(|stream| Socket::new(stream, registry, self.token)) {
            Ok(socket) => {
                self.socket = Some((socket, State::Connecting));
                self.since_ns = workload.now_ns();
            }
            Err(error) => self.disconnect(&error.into(), workload),
        }
    }

    /// Handles a socket event, and sends any requests that are due. `closed` indicates that the
    /// server has closed its side, which the poller reports only once.
    pub(crate) fn serve(&mut self, closed: bool, workload: &mut Workload<'_>) {
        if let Err(error) = self.advance(closed, workload) {
            self.disconnect(&error, workload);
        }
    }

    /// Sends the requests that are due.
    pub(crate) fn send(&mut self, workload: &mut Workload<'_>) {
        if let Err(error) = self.send_at(workload.now_ns(), workload) {
            self.disconnect(&error, workload);
        }
    }

    /// Requests the topology.
    pub(crate) fn request_topology(&mut self, workload: &mut Workload<'_>) {
        let Some((socket, _)) = &mut self.socket else { return };
        let request = workload.request_topology(self.server, &mut socket.outgoing.bytes);
        self.pipeline.record_sent_unmeasured(request);
        self.send(workload);
    }

    /// Handles the work that no socket event triggers: timeouts, reconnects and switching to a new
    /// target server.
    pub(crate) fn maintain(&mut self, registry: &Registry, workload: &mut Workload<'_>) {
        let now_ns = workload.now_ns();
        let timeout_ns = workload.plan.timeout.as_nanos() as u64;
        let since_ns = match self.is_ready() {
            true => self.pipeline.oldest_sent_ns().unwrap_or(now_ns),
            false => self.since_ns,
        };
        let waited_ns = now_ns.saturating_sub(since_ns);
        let may_move = self.is_ready() && self.pipeline.is_empty();

        match self.socket {
            None if waited_ns > RECONNECT_DELAY.as_nanos() as u64 => self.open(registry, workload),
            None => {}
            Some(_) if waited_ns > timeout_ns => {
                let text = format!("no response in {} ms", timeout_ns / 1_000_000);
                self.disconnect(&ConnectionError { kind: "timeout", text }, workload);
            }
            Some(_) if may_move && self.target != self.server => self.open(registry, workload),
            // A connection that previously found no key to use may find one now.
            Some(_) => self.send(workload),
        }
    }

    fn advance(&mut self, mut closed: bool, workload: &mut Workload<'_>) -> Result<()> {
        let Some((socket, state)) = &mut self.socket else { return Ok(()) };
        if *state == State::Connecting {
            if let Some(error) = socket.stream.take_error()? {
                return Err(error.into());
            }
            match socket.stream.peer_addr() {
                Err(error) if error.kind() == ErrorKind::NotConnected => return Ok(()),
                connected => connected?,
            };
            *state = greet(socket, workload.plan, workload.topology.name(self.server))?;
            self.since_ns = workload.now_ns();
        }

        loop {
            let more = socket.read()?;
            let now_ns = workload.now_ns();
            while let Some((reply, bytes)) =
                reply::first(socket.incoming.unread()).map_err(protocol_error)?
            {
                if *state == State::Authenticating {
                    if let Reply::Other(Value::Error(text)) = reply {
                        return Err(ConnectionError { kind: "refused", text: text.into_owned() });
                    }
                    *state = opt_out(workload.plan, &mut socket.outgoing.bytes);
                } else if *state == State::OptingOut {
                    *state = State::Ready;
                } else if let Some(request) = self.pipeline.pop_oldest() {
                    workload.complete(request, reply, now_ns);
                } else {
                    return Err(protocol_error(format!("{reply:?} does not match any request")));
                }
                socket.incoming.consume(bytes);
            }

            // If the server has closed its side, read once more to find the end of the stream,
            // which follows the last responses.
            if !more && !std::mem::take(&mut closed) {
                return self.send_at(now_ns, workload);
            }
        }
    }

    fn send_at(&mut self, now_ns: u64, workload: &mut Workload<'_>) -> Result<()> {
        let Some((socket, state)) = &mut self.socket else { return Ok(()) };
        if *state == State::Ready && self.target == self.server {
            workload.send(&mut self.pipeline, self.server, now_ns, &mut socket.outgoing.bytes);
        }
        Ok(socket.write()?)
    }

    /// Closes the connection and fails its outstanding requests.
    fn disconnect(&mut self, error: &ConnectionError, workload: &mut Workload<'_>) {
        let address = workload.topology.name(self.server);
        let text = format!("{address}: {}", error.text);
        if self.pipeline.is_empty() {
            add_error(&mut workload.measurements.errors, error.kind, 1, || text.clone());
        }
        while let Some(request) = self.pipeline.pop_oldest() {
            workload.fail_request(request, error.kind, &text);
        }
        workload.topology_is_stale = true;
        self.socket = None;
        self.since_ns = workload.now_ns();
    }
}

/// Starts TLS and authentication after the server `name` has accepted the socket. Returns the next
/// state.
fn greet(socket: &mut Socket, plan: &Plan, name: &str) -> io::Result<State> {
    socket.stream.set_nodelay(true)?;
    let mut request = plan.auth();
    if let Some(tls) = plan.connector.session(name)? {
        socket.begin_tls(tls);
        request.get_or_insert_with(|| vec!["PING"]);
    }

    let Some(request) = request else { return Ok(opt_out(plan, &mut socket.outgoing.bytes)) };
    encode(&request, &mut socket.outgoing.bytes);
    Ok(State::Authenticating)
}

/// Requests unordered pipelines if the plan asks for them. Returns the next state.
fn opt_out(plan: &Plan, output: &mut Vec<u8>) -> State {
    if !plan.unordered {
        return State::Ready;
    }
    encode(&["CLIENT", "UNORDERED", "ON"], output);
    State::OptingOut
}

fn protocol_error(text: impl ToString) -> ConnectionError {
    ConnectionError { kind: "protocol", text: text.to_string() }
}
