//! A connection to a server, which reconnects when it breaks.

use std::io::{self, ErrorKind};
use std::time::Duration;

use flin_resp::Value;
use mio::net::TcpStream;
use mio::{Interest, Registry, Token};

use crate::buffer::{Incoming, Outgoing};
use crate::measurements::add_error;
use crate::pipeline::Pipeline;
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
    state: State,
    /// When it entered this state.
    since_ns: u64,
    /// `None` without TLS.
    session: Option<Box<Session>>,
    incoming: Incoming,
    outgoing: Outgoing,
}

enum State {
    /// Waiting to reconnect.
    Disconnected,
    /// The server has not accepted the connection yet.
    Connecting(TcpStream),
    /// The password has been sent, or a PING that waits for the TLS handshake.
    Authenticating(TcpStream),
    /// Requests can be sent.
    Ready(TcpStream),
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
        Connection {
            server,
            target: server,
            pipeline,
            token,
            state: State::Disconnected,
            since_ns: 0,
            session: None,
            incoming: Incoming::new(),
            outgoing: Outgoing::default(),
        }
    }

    pub(crate) fn is_ready(&self) -> bool {
        matches!(self.state, State::Ready(_))
    }

    /// Starts to connect.
    pub(crate) fn open(&mut self, registry: &Registry, workload: &mut Workload<'_>) {
        let opened =
            TcpStream::connect(workload.topology.address(self.server)).and_then(|mut stream| {
                registry.register(
                    &mut stream,
                    self.token,
                    Interest::READABLE | Interest::WRITABLE,
                )?;
                Ok(stream)
            });
        match opened {
            Ok(stream) => self.enter(State::Connecting(stream), workload),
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
        workload.request_topology(&mut self.pipeline, workload.now_ns(), &mut self.outgoing.bytes);
        self.send(workload);
    }

    /// Handles what has no event: timeouts, reconnects and a new target server.
    pub(crate) fn maintain(&mut self, registry: &Registry, workload: &mut Workload<'_>) {
        let now_ns = workload.now_ns();
        let timeout_ns = workload.plan.timeout.as_nanos() as u64;
        let since_ns = match self.state {
            State::Ready(_) => self.pipeline.oldest_sent_ns().unwrap_or(now_ns),
            _ => self.since_ns,
        };
        let waited_ns = now_ns.saturating_sub(since_ns);
        match self.state {
            State::Disconnected if waited_ns > RECONNECT_DELAY.as_nanos() as u64 => {
                self.server = self.target;
                self.open(registry, workload);
            }
            State::Disconnected => {}
            _ if waited_ns > timeout_ns => {
                let text = format!("no response in {} ms", timeout_ns / 1_000_000);
                self.disconnect(&ConnectionError { kind: "timeout", text }, workload);
            }
            State::Ready(_) if self.target != self.server && self.pipeline.is_empty() => {
                self.server = self.target;
                self.open(registry, workload);
            }
            // A connection that found no key before may find one now.
            _ => self.send(workload),
        }
    }

    fn advance(
        &mut self,
        mut closed: bool,
        workload: &mut Workload<'_>,
    ) -> Result<(), ConnectionError> {
        if let State::Connecting(stream) = &self.state {
            if let Some(error) = stream.take_error()? {
                return Err(error.into());
            }
            match stream.peer_addr() {
                Err(error) if error.kind() == ErrorKind::NotConnected => return Ok(()),
                connected => connected?,
            };
            stream.set_nodelay(true)?;
            let tls = workload.plan.connector.session(workload.topology.name(self.server))?;
            self.session = tls.map(|tls| Box::new(Session::new(tls)));
            self.authenticate(workload);
        }
        loop {
            let (State::Authenticating(stream) | State::Ready(stream)) = &mut self.state else {
                return Ok(());
            };
            let more = match &mut self.session {
                Some(session) => session.read(stream, &mut self.incoming)?,
                None => self.incoming.read_from(stream)?,
            };
            let now_ns = workload.now_ns();
            self.receive(now_ns, workload)?;
            // The end of the stream comes after the last responses.
            if !more && !std::mem::take(&mut closed) {
                return self.send_at(now_ns, workload);
            }
        }
    }

    fn authenticate(&mut self, workload: &Workload<'_>) {
        let State::Connecting(stream) = std::mem::replace(&mut self.state, State::Disconnected)
        else {
            return;
        };
        let next = match workload.plan.auth().or(self.session.is_some().then(|| vec!["PING"])) {
            Some(request) => {
                encode(&request, &mut self.outgoing.bytes);
                State::Authenticating(stream)
            }
            None => State::Ready(stream),
        };
        self.enter(next, workload);
    }

    /// Handles every complete response.
    fn receive(&mut self, now_ns: u64, workload: &mut Workload<'_>) -> Result<(), ConnectionError> {
        let protocol_error = |text: String| ConnectionError { kind: "protocol", text };
        while let Some((reply, bytes)) = reply::first(self.incoming.unread())
            .map_err(|error| protocol_error(error.to_string()))?
        {
            if let State::Authenticating(_) = self.state {
                if let Reply::Other(Value::Error(text)) = reply {
                    return Err(ConnectionError { kind: "refused", text: text.into_owned() });
                }
                if let State::Authenticating(stream) =
                    std::mem::replace(&mut self.state, State::Disconnected)
                {
                    self.state = State::Ready(stream);
                }
            } else if let Some(request) = self.pipeline.end() {
                workload.complete(request, reply, self.server, now_ns);
            } else {
                return Err(protocol_error(format!("{reply:?} belongs to no request")));
            }
            self.incoming.consume(bytes);
        }
        Ok(())
    }

    fn send_at(&mut self, now_ns: u64, workload: &mut Workload<'_>) -> Result<(), ConnectionError> {
        if self.is_ready() && self.target == self.server {
            workload.send(&mut self.pipeline, self.server, now_ns, &mut self.outgoing.bytes);
        }
        if let State::Authenticating(stream) | State::Ready(stream) = &mut self.state {
            match &mut self.session {
                Some(session) => session.write(stream, &mut self.outgoing)?,
                None => self.outgoing.write_to(stream)?,
            }
        }
        Ok(())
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
        self.enter(State::Disconnected, workload);
    }

    fn enter(&mut self, state: State, workload: &Workload<'_>) {
        if matches!(state, State::Disconnected | State::Connecting(_)) {
            self.incoming.clear();
            self.outgoing.clear();
        }
        (self.state, self.since_ns) = (state, workload.now_ns());
    }
}
