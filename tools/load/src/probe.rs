//! Server checks before a run, so that a wrong address or password is reported immediately.

use std::io::{self, Read, Write};
use std::net::TcpStream;
use std::time::Duration;

use bytes::BytesMut;
use flin_resp::{ReplyDecoder, Value};
use rustls::ClientConnection;

use crate::error::LoadError;
use crate::plan::Plan;
use crate::request::encode;
use crate::topology::Topology;

/// The timeout for connecting to a server, and for each response.
const TIMEOUT: Duration = Duration::from_secs(5);

/// Connects to every server or, in cluster mode, fetches the topology from the first server.
///
/// # Errors
/// Fails if a connection is unusable, or with [`LoadError::NoCluster`] if the topology is
/// unavailable.
pub(crate) fn probe(plan: &Plan) -> Result<Topology, LoadError> {
    let mut topology = Topology::without_slots(&plan.servers)
        .map_err(|(address, source)| LoadError::Connect { address, source })?;

    for server in 0..topology.servers() {
        let mut connection = BlockingConnection::open(&topology, server, plan)?;
        if plan.cluster {
            let answer = connection.request(&["CLUSTER", "SLOTS"])?;
            let message = match topology.update_from_slots(&answer, server) {
                Ok(()) if topology.leaders().is_empty() => "no slot has a leader".into(),
                Ok(()) => break,
                Err(message) => message,
            };
            return Err(LoadError::NoCluster { address: connection.address, message });
        }
    }
    Ok(topology)
}

/// A connection that waits for each response.
struct BlockingConnection {
    address: String,
    stream: TcpStream,
    tls: Option<ClientConnection>,
    input: BytesMut,
}

impl BlockingConnection {
    fn open(topology: &Topology, server: usize, plan: &Plan) -> Result<Self, LoadError> {
        let address = topology.name(server).to_owned();
        let failed = |source| LoadError::Connect { address: address.clone(), source };
        let tls = plan.connector.session(&address).map_err(failed)?;
        let stream = TcpStream::connect_timeout(&topology.address(server), TIMEOUT)
            .and_then(|stream| stream.set_read_timeout(Some(TIMEOUT)).map(|()| stream))
            .map_err(failed)?;
        let mut connection = BlockingConnection { address, stream, tls, input: BytesMut::new() };

        for request in plan.auth().into_iter().chain([vec!["PING"]]) {
            if let Value::Error(message) = connection.request(&request)? {
                let address = connection.address;
                return Err(LoadError::Refused { address, message: message.into_owned() });
            }
        }
        Ok(connection)
    }

    fn request(&mut self, request: &[&str]) -> Result<Value, LoadError> {
        let BlockingConnection { address, stream, tls, input } = self;
        let response = match tls {
            Some(tls) => exchange(&mut rustls::Stream::new(tls, stream), input, request),
            None => exchange(stream, input, request),
        };
        response.map_err(|source| {
            let address = address.clone();
            let source = flin_tls::explain(&source).unwrap_or(source);
            match source.kind() {
                io::ErrorKind::Other => LoadError::NotResp { address, message: source.to_string() },
                _ => LoadError::Connect { address, source },
            }
        })
    }
}

fn exchange(
    stream: &mut (impl Read + Write),
    input: &mut BytesMut,
    request: &[&str],
) -> io::Result<Value> {
    let mut out = Vec::new();
    encode(request, &mut out);
    stream.write_all(&out)?;

    loop {
        if let Some(response) = ReplyDecoder::default().decode(input).map_err(io::Error::other)? {
            return Ok(response);
        }
        let mut piece = [0; 4096];
        match stream.read(&mut piece)? {
            0 => return Err(io::ErrorKind::UnexpectedEof.into()),
            count => input.extend_from_slice(&piece[..count]),
        }
    }
}
