//! A connection to a server, which reconnects when it breaks.

use std::io::{self, ErrorKind};
use std::net::SocketAddr;
use std::time::Duration;

use flin_resp::Value;
use mio::net::TcpStream;
use mio::{Interest, Registry, Token};

use crate::buffer::{Incoming, Outgoing};
use crate::measurements::add_error;
use crate::pipeline::{Pipeline, Request};
use crate::plan::Plan;
use crate::reply::{self, Reply};
use crate::request::encode;
use crate::session::Session;
use crate::workload::Workload;

/// How long a broken connection waits before it reconnects.
const RECONNECT_DELAY: Duration = Duration::from_millis(100);

pub(crate) struct Connection {
    /// The server that it is connected to.
    pub(crate) server: usize,
    /// The server that it should be connected to, once its requests have responses.
    pub(crate) target: usize,
    pub(crate) pipeline: Pipeline,
    token: Token,
    /// `None` while it waits to reconnect.
    socket: Option<Socket>,
    /// When it last lost its socket, began to connect, or began to authenticate.
    since_ns: u64,
}

/// A socket, and all that ends with it.
struct Socket {
    stream: TcpStream,
    state: State,
    /// `None` without TLS.
    session: Option<Box<Session>>,
    incoming: Incoming,
    outgoing: Outgoing,
}

#[derive(PartialEq, Eq)]
enum State {
    /// The server has not accepted the connection yet.
    Connecting,
    /// The password has been sent, or a PING that waits for the TLS handshake.
    Authenticating,
    /// Requests can be sent.
    Ready,
}

/// Why a connection broke.
#[derive(Debug)]
pub(crate) struct ConnectionError {
    kind: &'static str,
    text: String,
}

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
    /// A connection that is not open yet.
    pub(crate) fn new(token: Token, server: usize, pipeline: Pipeline) -> Connection {
        Connection { server, target: server, pipeline, token, socket: None, since_ns: 0 }
    }

    pub(crate) fn is_ready(&self) -> bool {
        self.socket.as_ref().is_some_and(|socket| socket.state == State::Ready)
    }

    /// Starts to connect to its target.
    pub(crate) fn open(&mut self, registry: &Registry, workload: &mut Workload<'_>) {
        self.server = self.target;
        match Socket::open(workload.topology.address(self.server), registry, self.token) {
            Ok(socket) => (self.socket, self.since_ns) = (Some(socket), workload.now_ns()),
            Err(error) => self.disconnect(&error.into(), workload),
        }
    }

    /// Handles an event of the socket, and sends what is due. `closed` says that the server has closed its
    /// side, which is reported only once.
    pub(crate) fn serve(&mut self, closed: bool, workload: &mut Workload<'_>) {
        if let Err(error) = self.advance(closed, workload) {
            self.disconnect(&error, workload);
        }
    }

    /// Sends the requests that are due.
    pub(crate) fn send(&mut self, workload: &mut Workload<'_>) {
        let now_ns = workload.now_ns();
        if let Err(error) = self.send_at(now_ns, workload) {
            self.disconnect(&error, workload);
        }
    }

    /// Requests the topology.
    pub(crate) fn request_topology(&mut self, workload: &mut Workload<'_>) {
        let Some(Socket { outgoing, .. }) = &mut self.socket else { return };
        workload.request_topology(&mut self.pipeline, workload.now_ns(), &mut outgoing.bytes);
        self.send(workload);
    }

    /// Handles what has no event: timeouts, reconnects and a new target server.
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
            // A connection that found no key before may find one now.
            Some(_) => self.send(workload),
        }
    }

    fn advance(
        &mut self,
        mut closed: bool,
        workload: &mut Workload<'_>,
    ) -> Result<(), ConnectionError> {
        let Some(socket) = &mut self.socket else { return Ok(()) };
        if socket.state == State::Connecting {
            if let Some(error) = socket.stream.take_error()? {
                return Err(error.into());
            }
            match socket.stream.peer_addr() {
                Err(error) if error.kind() == ErrorKind::NotConnected => return Ok(()),
                connected => connected?,
            };
            socket.greet(workload.plan, workload.topology.name(self.server))?;
            self.since_ns = workload.now_ns();
        }

        loop {
            let more = match &mut socket.session {
                Some(session) => session.read(&mut socket.stream, &mut socket.incoming)?,
                None => socket.incoming.read_from(&mut socket.stream)?,
            };
            let now_ns = workload.now_ns();
            socket.receive(&mut self.pipeline, |request, reply| {
                workload.complete(request, reply, self.server, now_ns);
            })?;
            // The end of the stream comes after the last responses.
            if !more && !std::mem::take(&mut closed) {
                return self.send_at(now_ns, workload);
            }
        }
    }

    fn send_at(&mut self, now_ns: u64, workload: &mut Workload<'_>) -> Result<(), ConnectionError> {
        let Some(socket) = &mut self.socket else { return Ok(()) };
        if socket.state == State::Ready && self.target == self.server {
            workload.send(&mut self.pipeline, self.server, now_ns, &mut socket.outgoing.bytes);
        }

        match &mut socket.session {
            Some(session) => Ok(session.write(&mut socket.stream, &mut socket.outgoing)?),
            None => Ok(socket.outgoing.write_to(&mut socket.stream)?),
        }
    }

    /// Closes the connection and fails its outstanding requests.
    fn disconnect(&mut self, error: &ConnectionError, workload: &mut Workload<'_>) {
        let address = workload.topology.name(self.server);
        let text = format!("{address}: {}", error.text);
        if self.pipeline.is_empty() {
            add_error(&mut workload.measurements.errors, error.kind, 1, || text.clone());
        }
        while let Some(request) = self.pipeline.end() {
            workload.fail_request(request, error.kind, &text);
        }
        workload.topology_is_stale = true;
        (self.socket, self.since_ns) = (None, workload.now_ns());
    }
}

impl Socket {
    /// Starts to connect.
    fn open(address: SocketAddr, registry: &Registry, token: Token) -> io::Result<Socket> {
        let mut stream = TcpStream::connect(address)?;
        registry.register(&mut stream, token, Interest::READABLE | Interest::WRITABLE)?;
        let (incoming, outgoing) = (Incoming::new(), Outgoing::default());
        Ok(Socket { stream, state: State::Connecting, session: None, incoming, outgoing })
    }

    /// Begins TLS and authentication, once the server with this `name` has accepted the socket.
    fn greet(&mut self, plan: &Plan, name: &str) -> io::Result<()> {
        self.stream.set_nodelay(true)?;
        self.session = plan.connector.session(name)?.map(|tls| Box::new(Session::new(tls)));

        self.state = State::Ready;
        if let Some(request) = plan.auth().or(self.session.is_some().then(|| vec!["PING"])) {
            encode(&request, &mut self.outgoing.bytes);
            self.state = State::Authenticating;
        }
        Ok(())
    }

    /// Passes every complete response to `complete`, with its request from `pipeline`.
    fn receive(
        &mut self,
        pipeline: &mut Pipeline,
        mut complete: impl FnMut(Request, Reply<'_>),
    ) -> Result<(), ConnectionError> {
        let protocol_error = |text: String| ConnectionError { kind: "protocol", text };
        while let Some((reply, bytes)) = reply::first(self.incoming.unread())
            .map_err(|error| protocol_error(error.to_string()))?
        {
            if self.state == State::Authenticating {
                if let Reply::Other(Value::Error(text)) = reply {
                    return Err(ConnectionError { kind: "refused", text: text.into_owned() });
                }
                self.state = State::Ready;
            } else if let Some(request) = pipeline.end() {
                complete(request, reply);
            } else {
                return Err(protocol_error(format!("{reply:?} belongs to no request")));
            }
            self.incoming.consume(bytes);
        }
        Ok(())
    }
}
