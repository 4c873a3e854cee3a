//! A cluster of three real nodes that the tests share.

use std::env;
use std::path::PathBuf;
use std::process::Command;
use std::sync::{Arc, Weak};
use std::time::{Duration, Instant};

use flin_client::Client;
use flin_kit::node::{PORTS_PER_NODE, dev_args};
use flin_kit::{Process, free_ports};
use tempfile::TempDir;
use tokio::sync::Mutex;

/// How long the nodes may take to form a cluster.
const STARTUP_TIMEOUT: Duration = Duration::from_secs(60);

/// A running cluster. It is killed when the last test that uses it finishes.
pub struct Cluster {
    pub url: String,
    process: Process,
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
        let port = free_ports(3 * PORTS_PER_NODE).unwrap();
        let mut command = Command::new(node_binary());
        command.args(dev_args(port, &data.path().join("nodes"))).args(["--nodes", "3"]);
        let process = Process::start(&mut command, &data.path().join("log"))
            .expect("flin-node starts: build it with `cargo build`, or set FLIN_NODE");
        let url = format!("redis://127.0.0.1:{port},127.0.0.1:{}", port + PORTS_PER_NODE);
        let mut cluster = Cluster { url, process, _data: data };

        let began = Instant::now();
        loop {
            cluster.process.check_running().unwrap();
            let ready = match Client::connect(&cluster.url).await {
                Ok(client) => client.set("ready", "yes").await,
                Err(error) => Err(error),
            };
            match ready {
                Ok(()) => return cluster,
                Err(error) => assert!(began.elapsed() < STARTUP_TIMEOUT, "{error}"),
            }
        }
    }
}

/// Returns the path of the `flin-node` binary. `cargo test --workspace` builds it before running
/// any tests, in the directory above the test binary's.
fn node_binary() -> PathBuf {
    let beside = || env::current_exe().unwrap().parent().unwrap().with_file_name("flin-node");
    env::var_os("FLIN_NODE").map_or_else(beside, PathBuf::from)
}
