//! Manages the connections to a single node.

use std::io;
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

/// The timeout for establishing a connection.
const CONNECT_TIMEOUT: Duration = Duration::from_secs(2);
/// The timeout for a reply, on top of the wait time of a blocking request. A node spends up to 5 s
/// looking for a leader and up to 10 s waiting for a quorum.
const REPLY_TIMEOUT: Duration = Duration::from_secs(20);
/// How long to avoid an unreachable node while other nodes are available.
const UNREACHABLE_COOLDOWN: Duration = Duration::from_secs(30);
/// The maximum number of idle connections that are kept for blocking requests.
const IDLE_MAX: usize = 100;

/// The connections to one node.
pub(crate) struct Node {
    pub(crate) address: Address,
    /// The connection shared by all non-blocking requests.
    shared: tokio::sync::Mutex<Shared>,
    /// Idle connections for blocking requests. Each blocking request gets its own connection,
    /// because it would delay other requests on a shared one.
    idle: Mutex<Vec<Connection>>,
    unreachable_since: Mutex<Option<Instant>>,
}

/// The reason that a request received no reply.
pub(crate) enum Failure {
    /// The request was not sent.
    NotSent(RedisError),
    /// The request was sent, or may have been sent.
    NoAnswer(RedisError),
}

impl Failure {
    pub(crate) fn timed_out() -> Failure {
        Failure::NoAnswer(io::Error::from(io::ErrorKind::TimedOut).into())
    }
}

#[derive(Default)]
struct Shared {
    connection: Option<Connection>,
    /// The start time and error of the last connection attempt, if it failed.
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
        // With RESP3, the client is notified immediately when a connection is lost, so it does not
        // send requests on a dead connection.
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

    /// Returns true unless the node was recently found to be unreachable.
    pub(crate) fn is_reachable(&self) -> bool {
        let since = self.unreachable_since.lock().expect(POISON);
        since.is_none_or(|since| since.elapsed() > UNREACHABLE_COOLDOWN)
    }

    /// Sends a request and waits for its reply, which may be an error reply.
    ///
    /// The node still executes the request if this future is dropped.
    pub(crate) async fn send(&self, request: &Request) -> Result<Value, Failure> {
        let waits = !request.wait.is_zero();
        let connection =
            if waits { self.dedicated_connection().await } else { self.shared().await };
        let mut connection = connection.map_err(Failure::NotSent)?;

        connection.requests.set_response_timeout(REPLY_TIMEOUT + request.wait);
        match connection.requests.send_packed_command(&request.command).await {
            Ok(answer) => {
                // The node closes the connection after these errors.
                if let Value::ServerError(error) = &answer
                    && matches!(error.code(), "TRYAGAIN" | "UNKNOWNOUTCOME")
                {
                    connection.is_lost.store(true, Ordering::Relaxed);
                }

                let mut idle = self.idle.lock().expect(POISON);
                if waits && idle.len() < IDLE_MAX {
                    idle.push(connection);
                }
                Ok(answer)
            }
            Err(error) => {
                // The connection may still work after a timeout, but it cannot be reused because
                // its next reply would belong to this request.
                connection.is_lost.store(true, Ordering::Relaxed);
                Err(Failure::NoAnswer(error))
            }
        }
    }

    /// Forces the next request to open a new connection. In-flight requests keep their connection.
    pub(crate) fn disconnect(&self) {
        if let Ok(mut shared) = self.shared.try_lock() {
            shared.connection = None;
        }
    }

    async fn shared(&self) -> RedisResult<Connection> {
        let requested_at = Instant::now();
        let mut shared = self.shared.lock().await;
        if let Some(connection) = shared.connection.as_ref().filter(|found| found.is_alive()) {
            return Ok(connection.clone());
        }

        match &shared.failure {
            // If an attempt to connect began after this request arrived and has failed, share its
            // error instead of trying again.
            Some((began, error)) if *began >= requested_at => return Err(error.clone()),
            _ => {}
        }

        // Treat the node as unreachable until it is connected, so that other requests use a
        // different node in the meantime.
        *self.unreachable_since.lock().expect(POISON) = Some(Instant::now());
        let began = Instant::now();
        let connected = self.connect().await;
        shared.failure = connected.as_ref().err().map(|error| (began, error.clone()));
        shared.connection = connected.as_ref().ok().cloned();
        connected
    }

    async fn dedicated_connection(&self) -> RedisResult<Connection> {
        let idle = {
            let mut idle = self.idle.lock().expect(POISON);
            idle.retain(Connection::is_alive);
            idle.pop()
        };
        match idle {
            Some(connection) => Ok(connection),
            None => self.connect().await,
        }
    }

    async fn connect(&self) -> RedisResult<Connection> {
        let is_lost = Arc::new(AtomicBool::new(false));
        let lost_flag = is_lost.clone();
        let on_push = move |push: PushInfo| {
            if push.kind == PushKind::Disconnection {
                lost_flag.store(true, Ordering::Relaxed);
            }
            Ok::<_, ()>(())
        };

        let config = AsyncConnectionConfig::new()
            .set_connection_timeout(Some(CONNECT_TIMEOUT))
            .set_push_sender(on_push);
        let connected =
            self.address.client()?.get_multiplexed_async_connection_with_config(&config).await;
        *self.unreachable_since.lock().expect(POISON) = connected.is_err().then(Instant::now);
        Ok(Connection { requests: connected?, is_lost })
    }
}

impl Connection {
    fn is_alive(&self) -> bool {
        !self.is_lost.load(Ordering::Relaxed)
    }
}
