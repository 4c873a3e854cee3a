//! A client that reconnects automatically and retries requests that are safe to retry.

use std::ops::ControlFlow;
use std::thread::sleep;
use std::time::{Duration, Instant};

use bytes::Bytes;
use flin_rdb::commands::{Request, reply};
use flin_rdb::{Key, parse_number, request};
use flin_resp::Value;

use crate::connection::Connection;
use crate::endpoint::Endpoint;
use crate::error::{Error, Result};
use crate::source::scan::now_ms;

/// How long to keep retrying while a server is unavailable.
const RETRY_TIMEOUT: Duration = Duration::from_secs(120);
const BACKOFF_MIN: Duration = Duration::from_millis(20);
pub(crate) const BACKOFF_MAX: Duration = Duration::from_secs(1);

/// The number of databases in Flin, which is also the Redis default.
pub(crate) const DATABASES: u64 = 16;
pub(crate) const SCAN_COUNT: usize = 1_000;
/// The maximum assumed clock skew between the nodes of one cluster.
const CLOCK_SKEW_MS: u64 = 1_000;

pub(crate) struct Client {
    pub(crate) endpoint: Endpoint,
    /// The connection and its currently selected database.
    connection: Option<(Connection, u64)>,
    /// Whether any requests were sent but never got a reply.
    has_lost_requests: bool,
    /// Whether new connections send `CLIENT UNORDERED ON`.
    is_unordered: bool,
}

impl Client {
    /// Connects to a server. Fails immediately if the address or password is wrong, or if the
    /// server is a Sentinel.
    pub(crate) fn connect(endpoint: &Endpoint) -> Result<Self> {
        let mut client = Self::lazy(endpoint);
        if let Value::Error(reason) = client.attempt(0, [&request!["PING"]])?.remove(0) {
            return Err(endpoint.refused(reason));
        }

        let server = client.text(request!["INFO", "server"])?;
        // Valkey calls the field `server_mode`.
        match info_field(&server, "redis_mode").or(info_field(&server, "server_mode")) {
            Some("sentinel") => {
                let primaries = client.monitored_primaries()?;
                Err(Error::Sentinel { address: endpoint.address.clone(), primaries })
            }
            _ => Ok(client),
        }
    }

    /// Returns a Sentinel's primaries, formatted as the end of an error message, or an empty string
    /// if it does not report any.
    fn monitored_primaries(&mut self) -> Result<String> {
        let describe = |primary| {
            let map = reply::items(primary)?;
            let text =
                |name| Some(reply::string(reply::field(&map, name)?)?.escape_ascii().to_string());
            Some(format!("{} is at {}:{}", text("name")?, text("ip")?, text("port")?))
        };
        let primaries = reply::list(self.call(0, request!["SENTINEL", "MASTERS"])?, describe);
        let primaries = primaries.unwrap_or_default().join(", ");
        Ok(if primaries.is_empty() { primaries } else { format!(": {primaries}") })
    }

    /// Creates a client that connects on the first request.
    pub(crate) fn lazy(endpoint: &Endpoint) -> Self {
        Self {
            endpoint: endpoint.clone(),
            connection: None,
            has_lost_requests: false,
            is_unordered: false,
        }
    }

    /// Creates a [lazy](Client::lazy) client whose pipelines only need to keep the order of the
    /// requests on each key.
    pub(crate) fn unordered(endpoint: &Endpoint) -> Self {
        Self { is_unordered: true, ..Self::lazy(endpoint) }
    }

    fn open(&mut self) -> Result<Connection> {
        let mut connection = Connection::open(&self.endpoint)?;
        if self.is_unordered {
            // Only the speed depends on this request. A server may reject it, and a proxy may even
            // close the connection.
            let reply = connection.call(&request!["CLIENT", "UNORDERED", "ON"]);
            if matches!(reply, Err(_) | Ok(Value::Error(_))) {
                self.is_unordered = false;
                return Connection::open(&self.endpoint);
            }
        }
        Ok(connection)
    }

    /// Sends requests once, without retrying. If the database cannot be selected, that error is
    /// returned as the reply to every request.
    pub(crate) fn attempt<'a>(
        &mut self,
        database: u64,
        requests: impl IntoIterator<Item = &'a Request>,
    ) -> Result<Vec<Value>> {
        if std::mem::take(&mut self.has_lost_requests) {
            sleep(self.endpoint.reconnect_delay);
        }

        let database = self.endpoint.selection.target_of(database);
        let (mut connection, selected) = match self.connection.take() {
            Some(open) => open,
            None => (self.open()?, 0),
        };
        let unavailable = |error| self.endpoint.broken(error);
        if selected != database {
            // Send `SELECT` separately. If it failed inside the pipeline, the requests would run
            // against the wrong database.
            let reply = connection.call(&request!["SELECT", database]).map_err(unavailable)?;
            if reply.is_error() {
                if !connection.is_closed() {
                    self.connection = Some((connection, selected));
                }
                return Ok(requests.into_iter().map(|_| reply.clone()).collect());
            }
        }

        let replies = connection.pipeline(requests).map_err(unavailable);
        self.has_lost_requests = replies.is_err();
        if replies.is_ok() && !connection.is_closed() {
            self.connection = Some((connection, database));
        }
        replies
    }

    /// Sends idempotent requests, and retries them until no reply is a transient error.
    pub(crate) fn pipeline(&mut self, database: u64, requests: &[Request]) -> Result<Vec<Value>> {
        retry(|| {
            let replies = self.attempt(database, requests)?;
            match replies.iter().find_map(transient_error) {
                Some(reason) => Err(self.endpoint.unavailable(reason)),
                None => Ok(replies),
            }
        })
    }

    /// Sends requests like [`Client::pipeline`], but fails if any reply is an error.
    pub(crate) fn execute(&mut self, database: u64, requests: &[Request]) -> Result<Vec<Value>> {
        let replies = self.pipeline(database, requests)?;
        match replies.iter().find(|reply| reply.is_error()) {
            Some(Value::Error(reason)) => Err(self.endpoint.refused(reason)),
            _ => Ok(replies),
        }
    }

    /// Sends one idempotent request.
    pub(crate) fn call(&mut self, database: u64, request: Request) -> Result<Value> {
        Ok(self.pipeline(database, &[request])?.remove(0))
    }

    /// Sends one idempotent request that must succeed, and parses its reply.
    pub(crate) fn query<T>(
        &mut self,
        database: u64,
        request: Request,
        parse: impl FnOnce(Value) -> Option<T>,
    ) -> Result<T> {
        let reply = self.execute(database, &[request])?.remove(0);
        parse(reply).ok_or_else(|| self.endpoint.refused("a reply has an unexpected form"))
    }

    pub(crate) fn text(&mut self, request: Request) -> Result<String> {
        Ok(String::from_utf8_lossy(&self.query(0, request, reply::string)?).into_owned())
    }

    /// Returns a field from a section of `INFO`.
    pub(crate) fn info(&mut self, section: &'static str, name: &str) -> Result<Option<String>> {
        Ok(info_field(&self.text(request!["INFO", section])?, name).map(str::to_owned))
    }

    pub(crate) fn is_flin(&mut self) -> Result<bool> {
        Ok(self.info("server", "flin_version")?.is_some())
    }

    pub(crate) fn is_cluster(&mut self) -> Result<bool> {
        Ok(self.info("cluster", "cluster_enabled")?.as_deref() == Some("1"))
    }

    /// Fails if the server is in cluster mode, where it redirects clients.
    pub(crate) fn require_standalone(mut self) -> Result<Self> {
        let address = self.endpoint.address.clone();
        if self.is_cluster()? { Err(Error::ClusterTarget(address)) } else { Ok(self) }
    }

    /// Returns how far the clock of any of the server's nodes may be ahead of the local clock.
    pub(crate) fn clock_lead_ms(&mut self) -> Result<u64> {
        let time_ms = unix_ms(self.call(0, request!["TIME"])?).unwrap_or(0);
        Ok(time_ms.saturating_sub(now_ms()) + CLOCK_SKEW_MS)
    }

    /// Fails if the server lacks a database that was selected by number.
    pub(crate) fn require_databases(&mut self) -> Result {
        let selection = self.endpoint.selection.clone();
        for database in selection.named_databases() {
            if let Value::Error(reason) = self.call(database, request!["PING"])?
                && reason.starts_with("ERR")
            {
                let address = &self.endpoint.address;
                let number = selection.target_of(database);
                let message = format!("{address} has no database {number}: {reason}");
                return Err(Error::Selection(message));
            }
        }
        Ok(())
    }

    /// Returns the selected databases that contain keys.
    pub(crate) fn databases(&mut self) -> Result<Vec<u64>> {
        if !self.is_flin()? {
            let keyspace = self.text(request!["INFO", "keyspace"])?;
            let numbers: Vec<_> = info_databases(&keyspace).collect();
            if !numbers.is_empty() || keyspace.contains("# Keyspace") {
                let inverse = self.endpoint.selection.inverse();
                let selected =
                    numbers.into_iter().filter(|number| inverse.contains_database(*number));
                return Ok(selected.map(|number| inverse.target_of(number)).collect());
            }
        }

        // Fall back to `DBSIZE`. Up to 0.5.0, Flin's `INFO` omits partitions that do not reply, and
        // some proxies have no keyspace section.
        let mut databases = Vec::new();
        for database in self.endpoint.selection.databases() {
            match self.call(database, request!["DBSIZE"])? {
                Value::Integer(0) => {}
                // Proxies have only one database.
                Value::Error(reason) if database > 0 && reason.starts_with("ERR") => break,
                Value::Error(reason) => return Err(self.endpoint.refused(reason)),
                _ => databases.push(database),
            }
        }
        Ok(databases)
    }

    /// Returns one of the selected keys, or `None` if the server has none of them.
    pub(crate) fn any_key(&mut self) -> Result<Option<Key>> {
        let mut found = None;
        self.scan_while(|_, database, mut names| {
            found = names.pop().map(|name| Key { database, name, expiry_ms: None });
            Ok(ControlFlow::Break(()))
        })?;
        Ok(found)
    }

    /// Visits the selected keys, one page at a time.
    pub(crate) fn scan(
        &mut self,
        mut visit: impl FnMut(&mut Self, u64, Vec<Bytes>) -> Result,
    ) -> Result {
        self.scan_while(|client, database, names| {
            visit(client, database, names).map(ControlFlow::Continue)
        })
    }

    /// Visits the non-empty pages of selected keys until `visit` breaks.
    fn scan_while(
        &mut self,
        mut visit: impl FnMut(&mut Self, u64, Vec<Bytes>) -> Result<ControlFlow<()>>,
    ) -> Result {
        let selection = self.endpoint.selection.clone();
        let request = |cursor| scan_request(cursor, selection.patterns());
        self.walk(request, reply::scan_page, |client, database, mut names| {
            names.retain(|name| selection.matches(name));
            if names.is_empty() {
                return Ok(ControlFlow::Continue(()));
            }
            visit(client, database, names)
        })
    }

    /// Visits the pages of a cursor-based command in the selected databases, until `visit` breaks.
    /// `parse` returns the next cursor and the page.
    pub(crate) fn walk<T>(
        &mut self,
        request: impl Fn(Bytes) -> Request,
        parse: impl Fn(Value) -> Option<(Bytes, T)>,
        mut visit: impl FnMut(&mut Self, u64, T) -> Result<ControlFlow<()>>,
    ) -> Result {
        for database in self.databases()? {
            let mut next = Some(Bytes::from("0"));
            while let Some(cursor) = next {
                let (cursor, page) = self.query(database, request(cursor), &parse)?;
                if visit(self, database, page)?.is_break() {
                    return Ok(());
                }
                next = Some(cursor).filter(|cursor| cursor != "0");
            }
        }
        Ok(())
    }
}

/// Builds the `SCAN` for a page of keys. The server can only filter them by a single pattern.
pub(crate) fn scan_request(cursor: Bytes, patterns: &[Bytes]) -> Request {
    match patterns {
        [pattern] => request!["SCAN", cursor, "COUNT", SCAN_COUNT, "MATCH", pattern],
        _ => request!["SCAN", cursor, "COUNT", SCAN_COUNT],
    }
}

/// Parses a `TIME` reply into milliseconds since the Unix epoch.
fn unix_ms(reply: Value) -> Option<u64> {
    let number = |part| parse_number::<u64>(&reply::string(part)?);
    let [seconds, microseconds] = reply::tuple(reply)?;
    Some(number(seconds)? * 1_000 + number(microseconds)? / 1_000)
}

/// Retries `attempt` with exponential backoff while the server is unavailable.
pub(crate) fn retry<T>(mut attempt: impl FnMut() -> Result<T>) -> Result<T> {
    let start = Instant::now();
    let mut pause = BACKOFF_MIN;
    loop {
        match attempt() {
            Err(Error::Unavailable { .. }) if start.elapsed() < RETRY_TIMEOUT => sleep(pause),
            result => return result,
        }
        pause = BACKOFF_MAX.min(pause * 2);
    }
}

/// Returns the error message if the reply is a transient error.
pub(crate) fn transient_error(reply: &Value) -> Option<&str> {
    let Value::Error(reason) = reply else { return None };
    let codes = ["TRYAGAIN ", "CLUSTERDOWN ", "LOADING ", "BUSY ", "UNKNOWNOUTCOME "];
    codes.iter().any(|code| reason.starts_with(code)).then_some(reason)
}

/// Returns the value of a field in the output of `INFO` or `CLUSTER INFO`.
pub(crate) fn info_field<'a>(info: &'a str, name: &str) -> Option<&'a str> {
    info.lines().find_map(|line| line.strip_prefix(name)?.strip_prefix(':'))
}

/// Returns the databases listed in the output of `INFO`.
pub(crate) fn info_databases(info: &str) -> impl Iterator<Item = u64> {
    info.lines().filter_map(|line| line.strip_prefix("db")?.split_once(':')?.0.parse().ok())
}

/// Builds one `command` request for each key.
pub(crate) fn request_per_key(command: &'static str, names: &[Bytes]) -> Vec<Request> {
    names.iter().map(|name| request![command, name]).collect()
}

/// Returns whether an error means that this user is not allowed to run the command.
pub(crate) fn is_forbidden(reason: &str) -> bool {
    ["NOPERM ", "ERR unknown command"].iter().any(|start| reason.starts_with(start))
}

/// Returns whether an error is specific to one key, as opposed to a full disk or missing
/// permissions.
pub(crate) fn is_key_error(reason: &str) -> bool {
    ["ERR ", "WRONGTYPE ", "NOGROUP ", "BUSYGROUP "].iter().any(|code| reason.starts_with(code))
}

#[cfg(test)]
mod tests {
    use std::io::{Read as _, Write as _};
    use std::net::{Shutdown, TcpListener};

    use flin_tls::Connector;

    use super::*;

    /// Starts a server that answers the first input on each connection with the next of `outputs`,
    /// and then closes that connection.
    fn server(outputs: &'static [&'static str]) -> Endpoint {
        let listener = TcpListener::bind("127.0.0.1:0").unwrap();
        let address = listener.local_addr().unwrap().to_string();
        std::thread::spawn(move || {
            for output in outputs {
                let (mut stream, _) = listener.accept().unwrap();
                stream.read_exact(&mut [0]).unwrap();
                stream.write_all(output.as_bytes()).unwrap();
                stream.shutdown(Shutdown::Write).unwrap();
                stream.read_to_end(&mut Vec::new()).ok();
            }
        });

        Endpoint {
            address,
            user: None,
            password: None,
            connector: Connector::plain(),
            reconnect_delay: Duration::ZERO,
            selection: crate::Selection::default(),
        }
    }

    #[test]
    fn requests_behind_an_error_that_closes_the_connection_fail_with_that_error() {
        let mut client = Client::lazy(&server(&["+OK\r\n-TRYAGAIN later\r\n", "+OK\r\n"]));
        let write = request!["SET", "a", "b"];

        let later = Value::error("TRYAGAIN later");
        assert_eq!(client.attempt(0, [&write; 3]).unwrap(), [Value::OK, later.clone(), later]);
        assert!(!client.has_lost_requests);
        assert_eq!(client.attempt(0, [&write]).unwrap(), [Value::OK]);
    }

    #[test]
    fn server_without_unordered_pipelines_is_still_written_to() {
        for outputs in [&["-ERR unknown subcommand\r\n", "+OK\r\n"], &["", "+OK\r\n"]] {
            let mut client = Client::unordered(&server(outputs));
            assert_eq!(client.attempt(0, [&request!["SET", "a", "b"]]).unwrap(), [Value::OK]);
        }
    }
}
