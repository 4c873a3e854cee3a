//! Clients with one request in flight each. They share one thread and parse next to nothing, so that they do not limit Redis.

use std::convert::Infallible;
use std::net::Ipv4Addr;
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering::Relaxed};
use std::time::Duration;

use anyhow::{Context, Result, bail, ensure};
use flin_load::{ClosedLoop, Outcome, Requester, Response};
use redis::{Cmd, cmd};
use tokio::io::{AsyncBufReadExt as _, AsyncReadExt as _, AsyncWriteExt as _, BufReader};
use tokio::net::TcpStream;
use tokio::task::JoinSet;
use tokio::time::{sleep, timeout};

/// How many clients send.
pub(super) const CONNECTIONS: u32 = 64;
const WARM_UP: Duration = Duration::from_millis(500);
/// How long a run may take beside its measured time. A timeout for each request would slow the clients.
const OVERHEAD_MAX: Duration = Duration::from_secs(60);

/// Returns once a write is synced on the primary and on one of its replicas.
const WAITAOF: &[u8] = b"*4\r\n$7\r\nWAITAOF\r\n$1\r\n1\r\n$1\r\n1\r\n$1\r\n0\r\n";
/// The lines of its reply, and of that to `SUBSCRIBE`.
const WAITAOF_LINES: usize = 3;
const SUBSCRIBE_LINES: usize = 6;
/// What a subscriber receives.
const MESSAGE: &[u8] = b"*3\r\n$7\r\nmessage\r\n$1\r\nc\r\n$5\r\nhello\r\n";

/// Sends requests whose replies are one line, and returns how many were answered per second. With `waits_for_replica` each is
/// followed by `WAITAOF`, in the same packet.
pub(super) async fn request(
    port: u16,
    request: fn() -> Cmd,
    waits_for_replica: bool,
    time: Duration,
) -> Result<f64> {
    let sending = send_all(port, request, waits_for_replica, async { sleep(time).await });
    Ok(timeout(time + OVERHEAD_MAX, sending).await.context("no reply")??.per_second())
}

/// Publishes messages, and returns how many a subscriber received per second.
pub(super) async fn publish(port: u16, subscribers: u32, time: Duration) -> Result<f64> {
    let received_bytes = Arc::new(AtomicUsize::new(0));
    let mut receiving = JoinSet::new();
    for _ in 0..subscribers {
        let mut connection = Connection::open(port).await?;
        connection.call(&cmd("SUBSCRIBE").arg("c").get_packed_command(), SUBSCRIBE_LINES).await?;
        receiving.spawn(connection.receive(Arc::clone(&received_bytes)));
    }

    let mut measured_bytes = 0;
    let measured = async {
        received_bytes.store(0, Relaxed);
        sleep(time).await;
        measured_bytes = received_bytes.load(Relaxed);
    };
    let publishing = send_all(port, || Cmd::publish("c", "hello"), false, measured);
    let outcome = tokio::select! {
        outcome = timeout(time + OVERHEAD_MAX, publishing) => outcome.context("no reply")??,
        Some(failed) = receiving.join_next() => match failed?? {},
    };
    Ok((measured_bytes / MESSAGE.len()) as f64 / f64::from(subscribers) / outcome.seconds)
}

/// Sends on all connections, and measures while `measured` runs.
async fn send_all(
    port: u16,
    request: fn() -> Cmd,
    waits_for_replica: bool,
    measured: impl Future<Output = ()>,
) -> Result<Outcome> {
    let (suffix, lines) =
        if waits_for_replica { (WAITAOF, 1 + WAITAOF_LINES) } else { (&[][..], 1) };
    let mut senders = Vec::new();
    for _ in 0..CONNECTIONS {
        senders.push(Sender { connection: Connection::open(port).await?, request, suffix, lines });
    }
    let closed_loop = ClosedLoop { warm_up: WARM_UP, ..ClosedLoop::default() };
    Ok(closed_loop.run_until(senders, measured).await?.0)
}

struct Sender {
    connection: Connection,
    request: fn() -> Cmd,
    /// What is sent after each request.
    suffix: &'static [u8],
    /// The lines of both replies.
    lines: usize,
}

impl Requester for Sender {
    type Error = anyhow::Error;

    async fn request(&mut self) -> Result<Response> {
        let requests = [&(self.request)().get_packed_command(), self.suffix].concat();
        self.connection.call(&requests, self.lines).await.map(|()| Response::Written)
    }
}

struct Connection(BufReader<TcpStream>);

impl Connection {
    async fn open(port: u16) -> Result<Self> {
        let stream = TcpStream::connect((Ipv4Addr::LOCALHOST, port)).await?;
        stream.set_nodelay(true)?;
        Ok(Connection(BufReader::new(stream)))
    }

    /// Sends `requests`, and reads so many `lines` of replies.
    async fn call(&mut self, requests: &[u8], lines: usize) -> Result<()> {
        self.0.write_all(requests).await?;
        let mut line = Vec::new();
        for _ in 0..lines {
            line.clear();
            ensure!(self.0.read_until(b'\n', &mut line).await? > 0, "the connection was closed");
            ensure!(line[0] != b'-', "the reply is {}", line.trim_ascii().escape_ascii());
        }
        Ok(())
    }

    async fn receive(mut self, received_bytes: Arc<AtomicUsize>) -> Result<Infallible> {
        let mut buffer = vec![0; 64 << 10];
        while let bytes @ 1.. = self.0.read(&mut buffer).await? {
            received_bytes.fetch_add(bytes, Relaxed);
        }
        bail!("a subscriber was disconnected")
    }
}

#[cfg(test)]
mod tests {
    use tokio::net::TcpListener;

    use super::*;

    #[tokio::test]
    async fn refused_waitaof_ends_the_run_and_is_not_counted() {
        let listener = TcpListener::bind((Ipv4Addr::LOCALHOST, 0)).await.expect("a free port");
        let port = listener.local_addr().expect("an address").port();
        let (sent, _connection) = tokio::join!(request(port, Cmd::ping, true, WARM_UP), async {
            let (mut stream, _) = listener.accept().await.expect("a client");
            stream.write_all(b"+OK\r\n-ERR unknown command\r\n").await.expect("it reads");
            stream
        });
        assert_eq!(sent.expect_err("no rate").to_string(), "the reply is -ERR unknown command");
    }
}
