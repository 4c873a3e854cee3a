//! One node, and the connections to it.

use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Mutex};
use std::time::{Duration, Instant};

use redis::aio::MultiplexedConnection;
use redis::io::tcp::TcpSettings;
use redis::io::tcp::socket2::TcpKeepalive;
use redis::{
    AsyncConnectionConfig, ProtocolVersion, PushInfo, PushKind, RedisError, RedisResult, Value,
};

use crate::POISON;
use crate::address::Address;
use crate::request::Request;

/// How long it may take to connect.
const CONNECT_TIME_MAX: Duration = Duration::from_secs(2);
/// How long an answer may take, beside the time of a blocking request. A node looks for a leader
/// for 5 s and waits for a majority for 10 s.
const ANSWER_TIME_MAX: Duration = Duration::from_secs(20);
/// How long an unreachable node is not used while there are others.
const UNREACHABLE_TIME: Duration = Duration::from_secs(30);
/// How many idle connections are kept for blocking requests.
const IDLE_MAX: usize = 100;

/// The connections to one node.
pub(crate) struct Node {
    pub(crate) address: Address,
    /// One connection for all requests that do not block.
    shared: tokio::sync::Mutex<Shared>,
    /// Connections for blocking requests, one for each: it would delay others on the same
    /// connection.
    idle: Mutex<Vec<Connection>>,
    unreachable_since: Mutex<Option<Instant>>,
}

/// Why there is no answer.
pub(crate) enum Failure {
    /// The request was not sent.
    NotSent(RedisError),
    /// It was sent, or may have been.
    NoAnswer(RedisError),
}

#[derive(Default)]
struct Shared {
    connection: Option<Connection>,
    /// When the last failed attempt to connect began, and its error.
    failure: Option<(Instant, RedisError)>,
}

#[derive(Clone)]
struct Connection {
    requests: MultiplexedConnection,
    is_lost: Arc<AtomicBool>,
}

impl Node {
    pub(crate) fn new(mut address: Address) -> Node {
        let keepalive = TcpKeepalive::new().with_time(Duration::from_secs(10));
        let keepalive = keepalive.with_interval(Duration::from_secs(3)).with_retries(3);
        // With RESP3 the client hears at once of a lost connection, and sends no request into it.
        let settings = address.info.redis_settings().clone().set_protocol(ProtocolVersion::RESP3);
        let tcp = TcpSettings::default().set_nodelay(true).set_keepalive(keepalive);
        address.info = address.info.set_redis_settings(settings).set_tcp_settings(tcp);
        Node {
            address,
            shared: tokio::sync::Mutex::default(),
            idle: Mutex::default(),
            unreachable_since: Mutex::default(),
        }
    }

    /// Whether it was reachable lately, or it is time to try again.
    pub(crate) fn is_reachable(&self) -> bool {
        let since = self.unreachable_since.lock().expect(POISON);
        since.is_none_or(|since| since.elapsed() > UNREACHABLE_TIME)
    }

    /// Sends a request and waits for its answer, which may be an error reply.
    ///
    /// If this future is dropped, the node executes the request all the same.
    pub(crate) async fn send(&self, request: &Request) -> Result<Value, Failure> {
        let waits = !request.wait.is_zero();
        let connection = if waits { self.own().await } else { self.shared().await };
        let mut connection = connection.map_err(Failure::NotSent)?;
        connection.requests.set_response_timeout(ANSWER_TIME_MAX + request.wait);
        match connection.requests.send_packed_command(&request.command).await {
            Ok(answer) => {
                let mut idle = self.idle.lock().expect(POISON);
                if waits && idle.len() < IDLE_MAX {
                    idle.push(connection);
                }
                Ok(answer)
            }
            Err(error) => {
                // After a timeout the connection may still work, but the next reply on it is for
                // this request.
                connection.is_lost.store(true, Ordering::Relaxed);
                Err(Failure::NoAnswer(error))
            }
        }
    }

    /// Makes the next request open a new connection. Requests in progress keep theirs.
    pub(crate) fn disconnect(&self) {
        if let Ok(mut shared) = self.shared.try_lock() {
            shared.connection = None;
        }
    }

    async fn shared(&self) -> RedisResult<Connection> {
        let asked = Instant::now();
        let mut shared = self.shared.lock().await;
        if let Some(connection) = shared.connection.as_ref().filter(|found| found.is_good()) {
            return Ok(connection.clone());
        }
        match &shared.failure {
            // A request that waited for a failed attempt of another one does not start a second
            // attempt.
            Some((began, error)) if *began >= asked => return Err(error.clone()),
            _ => {}
        }
        // It counts as unreachable until it is connected, so that other requests use another node
        // meanwhile.
        *self.unreachable_since.lock().expect(POISON) = Some(Instant::now());
        let began = Instant::now();
        let connected = self.connect().await;
        shared.failure = connected.as_ref().err().map(|error| (began, error.clone()));
        shared.connection = connected.as_ref().ok().cloned();
        connected
    }

    async fn own(&self) -> RedisResult<Connection> {
        let idle = {
            let mut idle = self.idle.lock().expect(POISON);
            idle.retain(Connection::is_good);
            idle.pop()
        };
        match idle {
            Some(connection) => Ok(connection),
            None => self.connect().await,
        }
    }

    async fn connect(&self) -> RedisResult<Connection> {
        let is_lost = Arc::new(AtomicBool::new(false));
        let told = is_lost.clone();
        let hear = move |push: PushInfo| {
            if push.kind == PushKind::Disconnection {
                told.store(true, Ordering::Relaxed);
            }
            Ok::<_, ()>(())
        };
        let config = AsyncConnectionConfig::new()
            .set_connection_timeout(Some(CONNECT_TIME_MAX))
            .set_push_sender(hear);
        let connected =
            self.address.client()?.get_multiplexed_async_connection_with_config(&config).await;
        *self.unreachable_since.lock().expect(POISON) = connected.is_err().then(Instant::now);
        Ok(Connection { requests: connected?, is_lost })
    }
}

impl Connection {
    fn is_good(&self) -> bool {
        !self.is_lost.load(Ordering::Relaxed)
    }
}
