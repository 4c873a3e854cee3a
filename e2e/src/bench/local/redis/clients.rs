//! Clients with one request in flight each. They share one thread and parse next to nothing, so that they do not limit Redis.

use std::cell::Cell;
use std::convert::Infallible;
use std::net::Ipv4Addr;
use std::time::Duration;

use anyhow::{Result, bail, ensure};
use futures::stream::{FuturesUnordered, StreamExt as _};
use redis::{Cmd, cmd};
use tokio::io::{AsyncBufReadExt as _, AsyncReadExt as _, AsyncWriteExt as _, BufReader};
use tokio::net::TcpStream;
use tokio::time::{Instant, sleep};

/// How many clients send.
pub(super) const CONNECTIONS: u32 = 64;
const WARM_UP: Duration = Duration::from_millis(500);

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
    let answered = Cell::new(0);
    rate(send_all(port, request, waits_for_replica, &answered), &answered, time).await
}

/// Publishes messages, and returns how many a subscriber received per second.
pub(super) async fn publish(port: u16, subscribers: u32, time: Duration) -> Result<f64> {
    let (published, received_bytes) = (Cell::new(0), Cell::new(0));
    let mut receiving = FuturesUnordered::new();
    for _ in 0..subscribers {
        let mut connection = Connection::open(port).await?;
        connection.call(&cmd("SUBSCRIBE").arg("c").get_packed_command(), SUBSCRIBE_LINES).await?;
        receiving.push(connection.receive(&received_bytes));
    }
    let load = async {
        tokio::select! {
            failed = send_all(port, || Cmd::publish("c", "hello"), false, &published) => failed,
            Some(failed) = receiving.next() => failed,
        }
    };
    Ok(rate(load, &received_bytes, time).await? / MESSAGE.len() as f64 / f64::from(subscribers))
}

/// How fast `count` grows while `load` runs.
async fn rate(
    load: impl Future<Output = Result<Infallible>>,
    count: &Cell<usize>,
    time: Duration,
) -> Result<f64> {
    let measured = async {
        sleep(WARM_UP).await;
        let (began, before) = (Instant::now(), count.get());
        sleep(time).await;
        (count.get() - before) as f64 / began.elapsed().as_secs_f64()
    };
    tokio::select! {
        Err(error) = load => Err(error),
        rate = measured => Ok(rate),
    }
}

async fn send_all(
    port: u16,
    request: fn() -> Cmd,
    waits_for_replica: bool,
    answered: &Cell<usize>,
) -> Result<Infallible> {
    let (suffix, lines) =
        if waits_for_replica { (WAITAOF, 1 + WAITAOF_LINES) } else { (&[][..], 1) };
    let send = async |_| {
        let mut connection = Connection::open(port).await?;
        loop {
            connection.call(&[&request().get_packed_command(), suffix].concat(), lines).await?;
            answered.update(|count| count + 1);
        }
    };
    FuturesUnordered::from_iter((0..CONNECTIONS).map(send)).select_next_some().await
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

    async fn receive(mut self, received_bytes: &Cell<usize>) -> Result<Infallible> {
        let mut buffer = vec![0; 64 << 10];
        while let bytes @ 1.. = self.0.read(&mut buffer).await? {
            received_bytes.update(|sum| sum + bytes);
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
        let answered = Cell::new(0);
        let (sent, _connection) = tokio::join!(send_all(port, Cmd::ping, true, &answered), async {
            let (mut stream, _) = listener.accept().await.expect("a client");
            stream.write_all(b"+OK\r\n-ERR unknown command\r\n").await.expect("it reads");
            stream
        });
        let Err(error) = sent;
        assert_eq!(
            (error.to_string().as_str(), answered.get()),
            ("the reply is -ERR unknown command", 0)
        );
    }
}
