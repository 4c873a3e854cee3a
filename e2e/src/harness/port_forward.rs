//! Connects to a node from outside Kubernetes, like `kubectl port-forward`.

use std::convert::Infallible;
use std::time::Duration;

use anyhow::{Context, Result, ensure};
use flin_bench::client::{Connection, Credentials, Stream, wrap_in_tls};
use k8s_openapi::api::core::v1::Pod;
use tokio::io::{AsyncBufReadExt, AsyncReadExt, AsyncWriteExt, BufReader, copy_bidirectional};
use tokio::net::TcpListener;
use tokio::task::JoinSet;
use tokio::time::timeout;

use super::namespace::TestNamespace;

const PORT_RESP: u16 = 6380;
const PORT_HTTP: u16 = 6382;
/// The timeout for connecting and sending one request.
const TIMEOUT: Duration = Duration::from_secs(30);

impl TestNamespace {
    /// Opens a Redis connection to a pod.
    ///
    /// # Errors
    /// Fails if the connection is refused, or if the certificate or password is rejected.
    pub(crate) async fn connect(&self, pod: &str, credentials: &Credentials) -> Result<Connection> {
        let connect = async {
            let stream = self.forward(pod, PORT_RESP, credentials).await?;
            Connection::log_in(stream, credentials).await.map_err(anyhow::Error::msg)
        };
        timeout(TIMEOUT, connect).await?
    }

    /// Forwards the connections accepted by `listener` to a pod's Redis port.
    ///
    /// # Errors
    /// Fails if the port cannot be forwarded.
    pub(crate) async fn relay(&self, listener: &TcpListener, pod: &str) -> Result<Infallible> {
        let mut connections = JoinSet::new();
        loop {
            let (mut client, _) = listener.accept().await?;
            let mut forwarder = self.api::<Pod>().portforward(pod, &[PORT_RESP]).await?;
            let mut node =
                forwarder.take_stream(PORT_RESP).context("the port was not forwarded")?;
            connections.spawn(async move { copy_bidirectional(&mut client, &mut node).await });
        }
    }

    /// Fetches a pod's `/metrics` page.
    ///
    /// # Errors
    /// Fails if the pod does not respond or rejects the request.
    pub(crate) async fn scrape(&self, pod: &str, credentials: &Credentials) -> Result<String> {
        let scrape = async {
            let mut stream = self.forward(pod, PORT_HTTP, credentials).await?;
            let headers =
                format!("host: localhost\r\nauthorization: {}", credentials.authorization());
            stream
                .write_all(format!("GET /metrics HTTP/1.1\r\n{headers}\r\n\r\n").as_bytes())
                .await?;
            stream.flush().await?;
            read_response(BufReader::new(stream)).await
        };
        timeout(TIMEOUT, scrape).await?
    }

    async fn forward(
        &self,
        pod: &str,
        port: u16,
        credentials: &Credentials,
    ) -> Result<Box<dyn Stream>> {
        let mut forwarder = self.api::<Pod>().portforward(pod, &[port]).await?;
        let stream = forwarder.take_stream(port).context("the port was not forwarded")?;
        wrap_in_tls(stream, "localhost", credentials.ca.as_deref()).await
    }
}

async fn read_response(mut stream: BufReader<Box<dyn Stream>>) -> Result<String> {
    let mut head = String::new();
    while !head.ends_with("\r\n\r\n") {
        ensure!(stream.read_line(&mut head).await? > 0, "the response ends after {head:?}");
    }
    ensure!(head.starts_with("HTTP/1.1 200"), "the response is {head:?}");

    let length = head.lines().find_map(|line| line.strip_prefix("content-length: "));
    let mut body = vec![0; length.context("the response has no length")?.parse()?];
    stream.read_exact(&mut body).await?;
    Ok(String::from_utf8(body)?)
}
