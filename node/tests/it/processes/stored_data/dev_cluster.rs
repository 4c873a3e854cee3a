//! Runs clusters with `flin-node dev`, which is also how the stored data was created.

use std::io;
use std::path::Path;
use std::process::Command;
use std::time::{Duration, Instant};

use flin_backup::{GrpcCluster, StandbyTarget};
use flin_kit::{Process, kill_descendants, node};
use flin_proto::admin::admin_client::AdminClient;
use flin_proto::admin::{Cluster, GetClusterRequest, SetRaftGroupsRequest};
use redis::aio::MultiplexedConnection;
use tempfile::NamedTempFile;
use tokio::runtime::Handle;
use tokio::sync::{Mutex, MutexGuard};
use tonic::service::interceptor::InterceptedService;
use tonic::transport::{Channel, Endpoint};
use tonic::{Request, Status};

/// The timeout for any step of a test. It allows for a host that is busy with other tests.
pub const TIMEOUT: Duration = Duration::from_secs(60);

/// The first node's port. Node addresses are part of the stored data, so all clusters use the same
/// ports.
pub const FIRST_PORT: u16 = 7380;
/// The URL of the first node's gRPC port.
const GRPC_URL: &str = "http://127.0.0.1:7381";
/// A lock that a test holds while it runs nodes on these ports.
pub static PORTS: Mutex<()> = Mutex::const_new(());

/// A running cluster. Dropping it kills its nodes.
pub struct DevCluster {
    process: Process,
    _log: NamedTempFile,
    _ports: MutexGuard<'static, ()>,
}

impl DevCluster {
    /// Starts the cluster that is stored in `data`, or creates a new one there, and waits until it
    /// is ready.
    pub async fn start(data: &Path) -> Self {
        Self::start_with(data, &["--partitions", "16"]).await
    }

    /// Starts a single node with two partitions, so that its backup has few files.
    pub async fn start_small(data: &Path) -> Self {
        Self::start_with(data, &["--nodes", "1", "--partitions", "2"]).await
    }

    async fn start_with(data: &Path, size: &[&str]) -> Self {
        let ports = PORTS.lock().await;
        let deadline = Instant::now() + TIMEOUT;
        loop {
            let log = NamedTempFile::new().expect("a log file");
            match start(data, size, log.path()) {
                Ok(process) => return DevCluster { process, _log: log, _ports: ports },
                // The same test may be using the ports in another checkout.
                Err(error) if error.to_string().contains("in use") && Instant::now() < deadline => {
                    tokio::time::sleep(Duration::from_millis(500)).await;
                }
                Err(error) => panic!("flin-node dev does not start: {error}"),
            }
        }
    }

    /// Opens a connection to the first node.
    pub async fn redis(&self) -> MultiplexedConnection {
        let client = redis::Client::open(format!("redis://127.0.0.1:{FIRST_PORT}/"));
        let options = redis::AsyncConnectionConfig::new().set_response_timeout(Some(TIMEOUT));
        let client = client.expect("an address");
        let connected = client.get_multiplexed_async_connection_with_config(&options).await;
        connected.expect("the cluster serves")
    }

    /// Creates a channel to the first node's gRPC services.
    pub fn channel(&self) -> Channel {
        Endpoint::from_static(GRPC_URL).timeout(TIMEOUT).connect_lazy()
    }

    /// Returns a handle for using the cluster as a backup source or as a standby.
    pub fn remote(&self) -> impl StandbyTarget + use<> {
        let without_credentials: fn(Request<()>) -> Result<Request<()>, Status> = Ok;
        let service = InterceptedService::new(self.channel(), without_credentials);
        GrpcCluster::new(service, Handle::current())
    }

    /// Returns the cluster status as the first node sees it.
    pub async fn overview(&self) -> Cluster {
        let answer = AdminClient::new(self.channel()).get_cluster(GetClusterRequest {}).await;
        answer.expect("the node knows its cluster").into_inner()
    }

    /// Splits or merges Raft groups until there are `count` of them and each has a leader.
    pub async fn regroup(&self, count: usize) {
        let cluster_id = self.overview().await.cluster_id;
        let request = SetRaftGroupsRequest { cluster_id, count: count as u32 };
        let accepted = AdminClient::new(self.channel()).set_raft_groups(request).await;
        accepted.expect("the cluster agrees");

        let deadline = Instant::now() + TIMEOUT;
        loop {
            let cluster = self.overview().await;
            let is_balanced =
                cluster.rebalance.as_ref().is_some_and(|rebalance| rebalance.balanced);
            if cluster.raft_groups.len() == count && cluster.leaderless == 0 && is_balanced {
                return;
            }
            assert!(Instant::now() < deadline, "expected {count} Raft groups: {cluster:?}");
            tokio::time::sleep(Duration::from_millis(50)).await;
        }
    }

    /// Shuts down all nodes cleanly.
    pub fn stop(mut self) {
        let status = self.process.stop(TIMEOUT).expect("it ends");
        assert!(status.success(), "flin-node dev exited with {status}");
    }

    /// Kills all nodes, which makes their parent process exit.
    pub fn kill(mut self) {
        kill_descendants(self.process.id());
        self.process.wait(TIMEOUT).expect("it ends");
    }
}

/// Starts `flin-node dev` and waits until it is ready.
fn start(data: &Path, size: &[&str], log: &Path) -> io::Result<Process> {
    let mut command = Command::new(env!("CARGO_BIN_EXE_flin-node"));
    command.args(node::dev_args(FIRST_PORT, data)).args(size);
    let mut process = Process::start(&mut command, log)?;

    // The process gives up after a minute and logs the reason, so wait longer than that.
    process.wait_for_log(node::READY, 2 * TIMEOUT)?;
    Ok(process)
}
