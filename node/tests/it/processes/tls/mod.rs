//! Tests TLS and secret rotation with real processes.

mod clients;
mod internal;
mod public;
mod rotation;

use std::fs;
use std::path::PathBuf;
use std::time::{Duration, Instant};

use flin_tls::{Authority, CA_FILE, Connector, Mode, Pem, valid_for};
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};

use super::cluster::{Cluster, TIMEOUT};
use super::place::Place;
use super::version::Version;

const DAY: Duration = Duration::from_secs(86_400);

fn authority() -> Authority {
    Authority::generate("test", valid_for(DAY)).expect("a CA")
}

/// Returns a certificate issued by a new CA.
pub(super) fn certificate() -> Pem {
    authority().issue(&["127.0.0.1"], valid_for(DAY)).expect("a certificate")
}

/// Starts a cluster with TLS turned off, in which each node has its own TLS directory and peer
/// secret file.
async fn start(count: usize) -> Cluster {
    // Use a long election timeout. A busy host could otherwise cause an election, and the tests
    // would blame the resulting errors on TLS.
    let settings: &[_] = if count > 1 { &[("election-ticks", "40")] } else { &[] };
    let places = (0..count).map(|_| Place::default()).collect();
    let mut cluster = Cluster::new(Version::Current, places, 6, settings);
    for node in 0..count {
        certificate().write(&cluster.files(node), Mode::Off).expect("files");
        cluster.set(node, "tls-dir", cluster.files(node).display().to_string());
        cluster.set(node, "peer-secret-file", cluster.write_secret(node, "peer-secret", "old"));
    }
    cluster.form().await;
    cluster.ready().await;
    cluster
}

impl Cluster {
    fn files(&self, node: usize) -> PathBuf {
        self.data(node).with_extension("files")
    }

    fn ca_file(&self) -> PathBuf {
        self.files(0).join(CA_FILE)
    }

    fn connector(&self) -> Connector {
        Connector::from_ca_file(&self.ca_file()).expect("a CA file")
    }

    /// Writes a secret to a file for `node` and returns the file's path.
    fn write_secret(&self, node: usize, name: &str, value: &str) -> String {
        let path = self.files(node).join(name);
        fs::write(&path, value).expect("a file");
        path.display().to_string()
    }

    /// Replaces the TLS files of `nodes` and waits until the new files are in effect.
    async fn configure(&self, nodes: &[usize], pem: &Pem, mode: Mode) {
        nodes.iter().for_each(|node| pem.write(&self.files(*node), mode).expect("files"));
        self.wait_for_header(nodes, &format!("flin-tls-mode: {mode}")).await;
        self.wait_for_header(nodes, &format!("flin-tls-fingerprint: {}", pem.fingerprint())).await;
    }

    async fn wait_for_header(&self, nodes: &[usize], header: &str) {
        for node in nodes {
            wait_for_text(header, async || self.http(*node, "/healthz").await).await;
        }
    }

    /// Waits until the first node's metrics contain `text`.
    async fn wait_for_series(&self, connector: &Connector, text: &str) {
        let request = "GET /metrics HTTP/1.1\r\nHost: node\r\nConnection: close\r\n\r\n";
        wait_for_text(text, async || exchange(connector, &self.addresses(0)[2], request).await)
            .await;
    }
}

async fn wait_for_text(expected: &str, get: impl AsyncFn() -> String) {
    let deadline = Instant::now() + TIMEOUT;
    loop {
        let text = get().await;
        if text.contains(expected) {
            return;
        }
        assert!(Instant::now() < deadline, "`{expected}` is not in {text}");
        tokio::time::sleep(Duration::from_millis(50)).await;
    }
}

/// Sends `request` on a new connection. Returns everything that is received until the connection
/// closes, followed by the error message, if any.
async fn exchange(connector: &Connector, address: &str, request: &str) -> String {
    let mut response = Vec::new();
    let work = async {
        let mut stream = connector.connect(address).await?;
        stream.write_all(request.as_bytes()).await?;
        stream.flush().await?;
        stream.read_to_end(&mut response).await
    };
    let error = tokio::time::timeout(TIMEOUT, work).await.expect("the connection ends").err();
    String::from_utf8_lossy(&response).into_owned()
        + &error.map_or(String::new(), |e| e.to_string())
}

#[track_caller]
fn assert_has(text: impl ToString, expected: &str) {
    let text = text.to_string();
    assert!(text.contains(expected), "`{expected}` is not in {text}");
}
