//! A cluster of three real nodes that the tests share.

use std::env;
use std::net::TcpListener;
use std::path::PathBuf;
use std::process::{Child, Command, Stdio};
use std::sync::{Arc, Weak};
use std::time::{Duration, Instant};

use flin_client::Client;
use rustix::process::{Pid, Signal, kill_process};
use tempfile::TempDir;
use tokio::sync::Mutex;

/// How long the nodes may take to form a cluster.
const START_TIME: Duration = Duration::from_secs(60);

/// A running cluster. It shuts down when the last test that uses it finishes.
pub struct Cluster {
    pub url: String,
    process: Child,
    _data: TempDir,
}

static RUNNING: Mutex<Weak<Cluster>> = Mutex::const_new(Weak::new());

impl Cluster {
    /// Returns the shared cluster, starting it if necessary, and a client connected to it.
    pub async fn client() -> (Arc<Cluster>, Client) {
        let mut running = RUNNING.lock().await;
        let cluster = match running.upgrade() {
            Some(cluster) => cluster,
            None => Arc::new(Cluster::start().await),
        };
        *running = Arc::downgrade(&cluster);
        let client = Client::connect(&cluster.url).await.unwrap();
        (cluster, client)
    }

    async fn start() -> Cluster {
        let data = tempfile::tempdir().unwrap();
        let port = free_ports();
        let process = Command::new(program())
            .args(["dev", "--nodes", "3", "--base-port", &port.to_string(), "--data"])
            .arg(data.path().join("nodes"))
            .stdout(Stdio::null())
            .spawn()
            .expect("flin-node starts: build it with `cargo build`, or set FLIN_NODE");
        let url = format!("redis://127.0.0.1:{port},127.0.0.1:{}", port + 10);
        let cluster = Cluster { url, process, _data: data };

        let began = Instant::now();
        loop {
            let ready = match Client::connect(&cluster.url).await {
                Ok(client) => client.set("ready", "yes").await,
                Err(error) => Err(error),
            };
            match ready {
                Ok(()) => return cluster,
                Err(error) => assert!(began.elapsed() < START_TIME, "{error}"),
            }
        }
    }
}

impl Drop for Cluster {
    fn drop(&mut self) {
        let process = i32::try_from(self.process.id()).ok().and_then(Pid::from_raw).unwrap();
        // A second SIGTERM makes the process skip its graceful shutdown.
        for _ in 0..2 {
            let _ = kill_process(process, Signal::TERM);
        }
        let _ = self.process.wait();
    }
}

/// Returns the path of the `flin-node` binary. `cargo test --workspace` builds it before running
/// any tests, in the directory above the test binary's.
fn program() -> PathBuf {
    let beside = || env::current_exe().unwrap().parent().unwrap().with_file_name("flin-node");
    env::var_os("FLIN_NODE").map_or_else(beside, PathBuf::from)
}

/// Returns a base port with enough free ports for three nodes. Each node uses five ports, and its
/// range starts ten above the previous node's.
fn free_ports() -> u16 {
    let is_free = |port: u16| TcpListener::bind(("127.0.0.1", port)).is_ok();
    let mut candidates = (24_000..30_000).step_by(30);
    let all_free =
        |first: &u16| (0..3).all(|node| (0..5).all(|port| is_free(first + node * 10 + port)));
    candidates.find(all_free).expect("fifteen free ports")
}
