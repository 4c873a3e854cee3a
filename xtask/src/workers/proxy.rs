//! A TCP proxy between a client and a node, which loses replies or goes silent.
//!
//! The proxy searches each chunk of bytes that it reads, and does not parse RESP. That suffices on
//! loopback, where a small write arrives whole.

use std::io::{self, Read as _, Write as _};
use std::net::{Ipv4Addr, Shutdown, TcpListener, TcpStream};
use std::sync::atomic::AtomicBool;
use std::sync::atomic::Ordering::SeqCst;
use std::sync::{Arc, Mutex};
use std::thread;
use std::time::Duration;

use anyhow::{Result, ensure};

const CHUNK_BYTES: usize = 64 * 1024;

/// How long the node must be quiet before a connection that is losing replies is closed. This lets
/// the node execute all pipelined requests first.
const QUIET_PERIOD: Duration = Duration::from_millis(500);

/// A fault that the first occurrence of a text triggers.
#[derive(Debug, Clone, Copy)]
pub(super) enum Fault {
    /// Forwards the request that contains the text, discards the replies, and then closes that
    /// connection.
    LoseReplyTo(&'static str),
    /// Discards the reply that contains the text, and then closes that connection.
    LoseReplyWith(&'static str),
    /// Discards all traffic in both directions, starting with the request that contains the text.
    GoSilentAt(&'static str),
}

/// A running proxy. It stops accepting connections when it is dropped.
pub(super) struct Proxy {
    pub(super) port: u16,
    state: Arc<State>,
}

#[derive(Default)]
struct State {
    fault: Option<Fault>,
    is_triggered: AtomicBool,
    is_silent: AtomicBool,
    is_closed: AtomicBool,
    /// Everything that clients have sent.
    requests: Mutex<Vec<u8>>,
}

struct Connection {
    client: TcpStream,
    node: TcpStream,
    loses_replies: AtomicBool,
}

impl Proxy {
    pub(super) fn start(node_port: u16, fault: Option<Fault>) -> Result<Self> {
        let listener = TcpListener::bind((Ipv4Addr::LOCALHOST, 0))?;
        let port = listener.local_addr()?.port();
        let state = Arc::new(State { fault, ..State::default() });

        let shared = state.clone();
        thread::spawn(move || {
            for client in
                listener.incoming().flatten().take_while(|_| !shared.is_closed.load(SeqCst))
            {
                let state = shared.clone();
                thread::spawn(move || serve(client, node_port, &state));
            }
        });
        Ok(Self { port, state })
    }

    /// Starts or stops discarding all traffic. Connections stay open, as in a network partition.
    pub(super) fn set_silent(&self, is_silent: bool) {
        self.state.is_silent.store(is_silent, SeqCst);
    }

    /// Returns the argument after each occurrence of `option` in the requests so far.
    pub(super) fn values_of(&self, option: &str) -> Vec<String> {
        let requests = self.state.requests.lock().expect("no thread panics with the lock");
        let text = String::from_utf8_lossy(&requests);
        let marker = format!("\r\n{option}\r\n");

        // An argument's length is on the line before the argument.
        let mut values = Vec::new();
        for rest in text.split(marker.as_str()).skip(1) {
            if let Some(value) = rest.lines().nth(1) {
                values.push(value.to_owned());
            }
        }
        values
    }

    /// Fails unless the fault has occurred, because the test would otherwise prove nothing.
    pub(super) fn check_triggered(&self) -> Result<()> {
        ensure!(self.state.is_triggered.load(SeqCst), "{:?} never occurred", self.state.fault);
        Ok(())
    }
}

impl Drop for Proxy {
    fn drop(&mut self) {
        self.state.is_closed.store(true, SeqCst);
        // Wake up the thread that is waiting for a connection.
        TcpStream::connect((Ipv4Addr::LOCALHOST, self.port)).ok();
    }
}

impl State {
    fn record(&self, chunk: &[u8]) {
        self.requests.lock().expect("no thread panics with the lock").extend_from_slice(chunk);
    }

    /// Returns whether `chunk` is the first one that contains `text`.
    fn triggers(&self, chunk: &[u8], text: &str) -> bool {
        !self.is_triggered.load(SeqCst)
            && find(chunk, text).is_some()
            && !self.is_triggered.swap(true, SeqCst)
    }
}

fn serve(client: TcpStream, node_port: u16, state: &State) -> io::Result<()> {
    let node = TcpStream::connect((Ipv4Addr::LOCALHOST, node_port))?;
    client.set_nodelay(true)?;
    node.set_nodelay(true)?;

    let connection = Connection { client, node, loses_replies: AtomicBool::new(false) };
    thread::scope(|scope| {
        scope.spawn(|| {
            connection.forward_requests(state).ok();
            connection.close();
        });
        connection.forward_replies(state).ok();
        connection.close();
    });
    Ok(())
}

impl Connection {
    fn forward_requests(&self, state: &State) -> io::Result<()> {
        let mut buffer = vec![0; CHUNK_BYTES];
        while let length @ 1.. = (&self.client).read(&mut buffer)? {
            let chunk = &mut buffer[..length];
            hide_topology(chunk);
            state.record(chunk);

            match state.fault {
                Some(Fault::LoseReplyTo(text)) if state.triggers(chunk, text) => {
                    self.loses_replies.store(true, SeqCst);
                }
                Some(Fault::GoSilentAt(text)) if state.triggers(chunk, text) => {
                    state.is_silent.store(true, SeqCst);
                }
                _ => {}
            }

            if !state.is_silent.load(SeqCst) {
                (&self.node).write_all(chunk)?;
            }
        }
        Ok(())
    }

    fn forward_replies(&self, state: &State) -> io::Result<()> {
        let mut buffer = vec![0; CHUNK_BYTES];
        while let length @ 1.. = (&self.node).read(&mut buffer)? {
            let chunk = &buffer[..length];
            if let Some(Fault::LoseReplyWith(text)) = state.fault
                && state.triggers(chunk, text)
            {
                self.loses_replies.store(true, SeqCst);
            }

            if self.loses_replies.load(SeqCst) {
                self.node.set_read_timeout(Some(QUIET_PERIOD))?;
            } else if !state.is_silent.load(SeqCst) {
                (&self.client).write_all(chunk)?;
            }
        }
        Ok(())
    }

    fn close(&self) {
        self.client.shutdown(Shutdown::Both).ok();
        self.node.shutdown(Shutdown::Both).ok();
    }
}

/// Turns `CLUSTER SLOTS` into an unknown subcommand. A client that learned the addresses of the
/// nodes would bypass the proxy.
fn hide_topology(request: &mut [u8]) {
    let prefix = "CLUSTER\r\n$5\r\n";
    while let Some(position) = find(request, &format!("{prefix}SLOTS")) {
        request[position + prefix.len()] = b'X';
    }
}

fn find(bytes: &[u8], text: &str) -> Option<usize> {
    bytes.windows(text.len()).position(|window| window == text.as_bytes())
}
