//! The replica's side of Redis replication, which receives a snapshot and then every write.

use std::io::{self, ErrorKind, Read};
use std::time::{Duration, Instant};

use flin_rdb::commands::Request;
use flin_rdb::{Event, read_file, request};
use flin_resp::RequestDecoder;

use crate::client::retry;
use crate::connection::{Connection, REDIS_LIMITS, TIMEOUT};
use crate::endpoint::Endpoint;
use crate::error::{Error, Result};

/// How long [`Replica::next_writes`] waits for the first write.
const POLL_TIMEOUT: Duration = Duration::from_millis(100);
/// The maximum number of requests between two acknowledgements. The source drops a replica that
/// stops acknowledging.
const REQUESTS_MAX: usize = 1_000;
const BUFFER_HINT: &str = "its log says why; `client-output-buffer-limit replica` may be too low";

pub(crate) struct Replica {
    source: Endpoint,
    connection: Connection,
    replication_id: String,
    /// The replication offset after the last request that was returned.
    pub(crate) offset: u64,
    decoder: RequestDecoder,
    /// The number of bytes of the next request that the decoder has already consumed.
    partial_bytes: usize,
    heard_at: Instant,
}

impl Replica {
    /// Requests a snapshot and, if `follows` is true, all writes after it.
    pub(crate) fn start(source: &Endpoint, follows: bool) -> Result<Self> {
        let mut connection = Connection::open(source)?;
        // Proxies close the connection instead of replying with an error.
        let reply = handshake(&mut connection, follows, &request!["PSYNC", "?", "-1"])
            .unwrap_or_else(|error| error.to_string());

        let position = reply.strip_prefix("+FULLRESYNC ").and_then(|rest| rest.split_once(' '));
        let Some((id, Ok(offset))) = position.map(|(id, offset)| (id, offset.parse())) else {
            let reason = reply.trim_start_matches('-');
            // Do not fall back to a scan in these cases, because it would succeed but find stale
            // data or none.
            let lacks_data = ["NOMASTERLINK ", "MASTERDOWN ", "LOADING "];
            if lacks_data.iter().any(|code| reason.starts_with(code)) {
                return Err(source.incomplete(reason));
            }
            return Err(Error::NoReplication(reason.to_owned()));
        };

        Ok(Self {
            source: source.clone(),
            connection,
            replication_id: id.to_owned(),
            offset,
            decoder: RequestDecoder::new(REDIS_LIMITS),
            partial_bytes: 0,
            heard_at: Instant::now(),
        })
    }

    pub(crate) fn read_snapshot(&mut self, emit: impl FnMut(Event) -> Result) -> Result {
        let broken = |error| self.source.unavailable(format!("{error}\n{BUFFER_HINT}"));
        let header = line(&mut self.connection).map_err(broken)?;
        if !header.starts_with('$') {
            return Err(Error::NoReplication(header));
        }

        let emit = self.source.selection.filter(emit);
        read_file(&mut self.connection, emit).map_err(|error| match error {
            Error::Rdb(flin_rdb::Error::Io(error)) => broken(error),
            Error::Rdb(flin_rdb::Error::NotRdb | flin_rdb::Error::Version(_)) => {
                Error::NoReplication(
                    "its snapshots have a newer format than Redis 8.8 and Valkey 9.1".to_owned(),
                )
            }
            other => other,
        })?;

        // A diskless snapshot ends with a delimiter instead of starting with a length.
        let delimiter = header.strip_prefix("$EOF:").unwrap_or_default();
        self.heard_at = Instant::now();
        self.connection.read_exact(&mut vec![0; delimiter.len()]).map_err(broken)
    }

    /// Acknowledges the earlier requests, and returns the requests that have arrived since.
    pub(crate) fn next_writes(&mut self) -> Result<Vec<Request>> {
        let acknowledged = self.connection.send(&request!["REPLCONF", "ACK", self.offset]);
        let buffered = self.decode()?;
        if !buffered.is_empty() {
            return Ok(buffered);
        }

        match acknowledged.and_then(|()| self.connection.receive(POLL_TIMEOUT)) {
            Ok(()) => self.heard_at = Instant::now(),
            Err(error)
                if error.kind() == ErrorKind::TimedOut && self.heard_at.elapsed() < TIMEOUT => {}
            Err(_) => retry(|| self.resume())?,
        }
        self.decode()
    }

    fn decode(&mut self) -> Result<Vec<Request>> {
        let input = self.connection.input();
        let mut requests = Vec::new();
        while requests.len() < REQUESTS_MAX {
            let before = input.len();
            let request =
                self.decoder.decode(input).map_err(|error| Error::Diverged(error.to_string()))?;
            self.partial_bytes += before - input.len();
            let Some(request) = request else { break };
            self.offset += std::mem::take(&mut self.partial_bytes) as u64;
            requests.push(request);
        }
        Ok(requests)
    }

    /// Resumes replication on a new connection, from the source's backlog.
    fn resume(&mut self) -> Result {
        self.connection = Connection::open(&self.source)?;
        let psync =
            request!["PSYNC", bytes::Bytes::from(self.replication_id.clone()), self.offset + 1];
        let reply = handshake(&mut self.connection, true, &psync)
            .map_err(|error| self.source.unavailable(error))?;

        match reply.strip_prefix("+CONTINUE").map(str::trim) {
            Some("") => {}
            Some(new_id) => new_id.clone_into(&mut self.replication_id),
            None if reply.starts_with('-') => return Err(self.source.unavailable(reply)),
            None => {
                let reason = "it dropped the connection and no longer has the missed writes";
                return Err(Error::Diverged(format!("{reason} ({BUFFER_HINT})")));
            }
        }

        self.decoder = RequestDecoder::new(REDIS_LIMITS);
        self.partial_bytes = 0;
        self.heard_at = Instant::now();
        Ok(())
    }
}

/// Performs the replication handshake, and returns the reply to `psync`. Replication works even if
/// the server rejects the preceding options.
fn handshake(connection: &mut Connection, follows: bool, psync: &Request) -> io::Result<String> {
    connection.call(&request!["REPLCONF", "capa", "eof", "capa", "psync2"])?;
    // Without this option, Valkey writes an older format, which fails if any fields have an expiry.
    connection.call(&request!["REPLCONF", "version", "9.0.0"])?;
    if !follows {
        connection.call(&request!["REPLCONF", "rdb-only", "1"])?;
    }
    connection.send(psync)?;
    line(connection)
}

/// Reads the next non-empty line. The source sends empty lines while it prepares a snapshot.
fn line(connection: &mut Connection) -> io::Result<String> {
    let mut line = String::new();
    let mut byte = [0];
    while line.len() < REDIS_LIMITS.inline_bytes_max {
        connection.read_exact(&mut byte)?;
        match byte {
            [b'\n'] if !line.is_empty() => break,
            [b'\n' | b'\r'] => {}
            [other] => line.push(other.into()),
        }
    }
    Ok(line)
}
