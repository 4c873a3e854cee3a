//! Takes the measurements that a FlinCluster's status is compared with: the state that the nodes
//! report over gRPC, and whether every partition answers reads.

use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use anyhow::Result;
use clap::Args;
use flin_bench::client::{Answer, Client, Login, Mode, Topology, one_key_per_partition};
use flin_proto::admin::admin_client::AdminClient;
use flin_proto::admin::member::State;
use flin_proto::admin::{Cluster, GetClusterRequest};
use flin_tls::Connector;
use tokio::task::JoinSet;
use tonic::transport::{Channel, Endpoint};

use super::TargetOptions;
use super::note::{self, Note};
use super::recorder::unix_us;
use super::results::{ClusterInfo, MemberInfo, ProbeResult, TransferInfo};

/// How often a node is queried.
const ASK_INTERVAL: Duration = Duration::from_millis(250);
/// The interval at which unchanged results are printed. Changes are printed immediately.
const PRINT_INTERVAL: Duration = Duration::from_secs(1);
/// The timeout for a single call.
const CALL_TIMEOUT: Duration = Duration::from_secs(2);
/// The time without a reply after which a partition counts as silent, in microseconds.
const SILENCE_US: u64 = 3_000_000;

/// The options of `traffic watch`.
#[derive(Debug, Clone, Args)]
pub(crate) struct Options {
    #[command(flatten)]
    target: TargetOptions,
    /// The `host:port` of the client Service's admin port (6381).
    #[arg(long)]
    admin: String,
    /// The number of partitions in the cluster.
    #[arg(long)]
    partitions: u16,
    /// The interval between reads of each partition, in milliseconds.
    #[arg(long, default_value_t = 500)]
    probe_ms: u64,
}

/// Measures until the process is stopped.
///
/// # Errors
/// Fails if the address is invalid.
pub(super) async fn run(options: &Options) -> Result<()> {
    let answered = (0..options.partitions).map(|_| AtomicU64::new(unix_us())).collect::<Vec<_>>();
    let answered = Arc::new(answered);
    let mut probes = JoinSet::new();
    let interval = Duration::from_millis(options.probe_ms);
    for (partition, key) in
        one_key_per_partition("watch:", options.partitions).into_iter().enumerate()
    {
        let target = options.target.in_mode(Mode::Plain);
        let client = Client::new(target, Arc::new(Topology::default()));
        probes.spawn(probe(client, key, interval, Arc::clone(&answered), partition));
    }

    let mut admin = AdminConnection::new(options)?;
    let mut last = ProbeResult::default();
    loop {
        let cluster = admin.query().await.or_else(|| last.cluster.clone());
        let now_us = unix_us();
        let is_silent =
            |last: &&AtomicU64| now_us.saturating_sub(last.load(Ordering::Relaxed)) > SILENCE_US;
        let silent = answered.iter().filter(is_silent).count();
        let current = ProbeResult { at_us: now_us, silent: u32::try_from(silent)?, cluster };

        let since = Duration::from_micros(now_us.saturating_sub(last.at_us));
        if since >= PRINT_INTERVAL || last != (ProbeResult { at_us: last.at_us, ..current.clone() })
        {
            note::print(&Note::ProbeResult(current.clone()));
            last = current;
        }
        tokio::time::sleep(ASK_INTERVAL).await;
    }
}

/// Reads one key indefinitely and records when a read last succeeded.
async fn probe(
    mut client: Client,
    key: String,
    every: Duration,
    answered: Arc<Vec<AtomicU64>>,
    at: usize,
) {
    loop {
        if let Answer::Done(_) = client.attempt(key.as_bytes(), &[b"GET", key.as_bytes()]).await {
            answered[at].store(unix_us(), Ordering::Relaxed);
        }
        tokio::time::sleep(every).await;
    }
}

/// A connection to whichever node the Service picked. It is reestablished if it breaks.
struct AdminConnection {
    endpoint: Endpoint,
    login: Login,
    connection: Option<AdminClient<Channel>>,
    /// The highest revision seen so far. Nodes learn about changes at different times.
    revision: u64,
}

impl AdminConnection {
    fn new(options: &Options) -> Result<Self> {
        let endpoint = flin_tls::grpc_endpoint(&options.admin, CALL_TIMEOUT)?.timeout(CALL_TIMEOUT);
        Ok(Self { endpoint, login: options.target.login.clone(), connection: None, revision: 0 })
    }

    /// Returns a node's report, or `None` if the node does not respond or its report is older than
    /// a previous one.
    async fn query(&mut self) -> Option<ClusterInfo> {
        let credentials = self.login.read();
        let mut admin = match self.connection.take() {
            Some(admin) => admin,
            None => {
                let tls = credentials.ca.as_deref().map(Connector::from_ca_pem).transpose().ok()?;
                AdminClient::new(
                    tls.unwrap_or_else(Connector::plain).channel(&self.endpoint).await.ok()?,
                )
            }
        };

        let mut request = tonic::Request::new(GetClusterRequest {});
        request.metadata_mut().insert("authorization", credentials.authorization().parse().ok()?);
        let cluster = admin.get_cluster(request).await.ok()?.into_inner();
        if cluster.revision < self.revision {
            // Drop the connection, because another node may be more up to date.
            return None;
        }

        self.connection = Some(admin);
        self.revision = cluster.revision;
        Some(ClusterInfo::from(cluster))
    }
}

impl From<Cluster> for ClusterInfo {
    fn from(cluster: Cluster) -> Self {
        let rebalance = cluster.rebalance.unwrap_or_default();
        let name = |node_id: u64| {
            let member = cluster.members.iter().find(|member| member.node_id == node_id);
            member.map(|member| member.name.clone()).unwrap_or_default()
        };
        let meta_leader = name(cluster.meta_leader);

        let transfers: Vec<_> = rebalance
            .transfers
            .iter()
            .map(|transfer| TransferInfo {
                raft_group: transfer.raft_group,
                leader: name(transfer.from),
                receiver: name(transfer.to),
                bytes_done: transfer.bytes_done,
                bytes_total: transfer.bytes_total,
            })
            .collect();

        let mut members: Vec<_> = cluster
            .members
            .into_iter()
            .map(|member| MemberInfo {
                node_id: member.node_id,
                state: State::try_from(member.state)
                    .map_or_else(|_| "Unknown".to_owned(), |state| format!("{state:?}")),
                name: member.name,
                zone: member.zone,
                replicas: member.replicas,
                leaders: member.leaders,
                holds: member.holds,
            })
            .collect();
        members.sort_by(|a, b| (&a.name, a.node_id).cmp(&(&b.name, b.node_id)));

        Self {
            revision: cluster.revision,
            replication_factor: cluster.replication_factor,
            under_replicated: cluster.under_replicated,
            meta_leader,
            moving: rebalance.moving,
            transfers,
            bytes_per_second: rebalance.settings.map_or(0, |settings| settings.bytes_per_second),
            replicas_left: rebalance.replicas_left,
            replicas_moved: rebalance.replicas_moved,
            bytes_moved: rebalance.bytes_moved,
            balanced: rebalance.balanced,
            blocked: rebalance.blocked,
            members,
        }
    }
}
