//! Tests the local cluster, with a shell script in place of the node binary and a fake admin
//! service.

use std::collections::BTreeSet;
use std::fs;
use std::os::unix::fs::PermissionsExt as _;
use std::path::Path;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

use flin_meta::Change;
use flin_proto::admin::{
    Cluster, ListPartitionsResponse, Node, Partition, RecoverResponse, ResetTimeResponse,
};
use flin_storage::feature_level::FeatureLevel;
use flin_storage::ids::{ClusterId, NodeId};
use tempfile::TempDir;
use tokio::net::TcpListener;
use tokio_util::sync::CancellationToken;

use super::*;
use crate::api::grpc::admin::{AdminError, AdminService, Administration};
use crate::bootstrap::{Phase, read_genesis};
use crate::procfs::parse_bytes_field;

fn options(dir: &TempDir, nodes: u16, base_port: u16) -> DevOptions {
    let data = dir.path().join("data");
    DevOptions { nodes, data, base_port, partitions: Some(2), tls: false, server_flags: Vec::new() }
}

fn script(dir: &TempDir, body: &str) -> PathBuf {
    let path = dir.path().join("node");
    fs::write(&path, format!("#!/bin/sh\n{body}\n")).unwrap();
    fs::set_permissions(&path, fs::Permissions::from_mode(0o755)).unwrap();
    path
}

/// A fake admin service that reports a leader for every partition.
#[derive(Default)]
struct FakeAdmin {
    confirmed: AtomicBool,
}

#[tonic::async_trait]
impl Administration for FakeAdmin {
    async fn get_cluster(&self) -> Result<Cluster, AdminError> {
        Err(AdminError::TryLater("not asked for".into()))
    }

    async fn list_partitions(&self) -> Result<ListPartitionsResponse, AdminError> {
        let partition = |partition| Partition { partition, leader: 1, ..Default::default() };
        Ok(ListPartitionsResponse { partitions: (0..2).map(partition).collect() })
    }

    async fn get_node(&self) -> Result<Node, AdminError> {
        let ready = self.confirmed.load(Ordering::SeqCst);
        Ok(Node { ready, not_ready_reason: "not formed".into(), ..Default::default() })
    }

    async fn confirm_formed(&self, _: ClusterId) -> Result<(), AdminError> {
        self.confirmed.store(true, Ordering::SeqCst);
        Ok(())
    }

    async fn finalize_upgrade(&self, _: ClusterId) -> Result<FeatureLevel, AdminError> {
        Ok(FeatureLevel::NEWEST)
    }

    async fn reset_time(&self, _: ClusterId) -> Result<ResetTimeResponse, AdminError> {
        Ok(ResetTimeResponse::default())
    }

    async fn step_down(&self, _: bool) -> Result<u32, AdminError> {
        Ok(0)
    }

    async fn apply(&self, _: ClusterId, _: Vec<Change>) -> Result<(), AdminError> {
        Err(AdminError::Refused("nothing moves here".into()))
    }

    async fn recover(
        &self,
        _: ClusterId,
        _: BTreeSet<NodeId>,
        _: bool,
    ) -> Result<RecoverResponse, AdminError> {
        Err(AdminError::Refused("nothing is lost here".into()))
    }
}

/// Serves `led` on a free port, and returns the base port that makes it the first node's gRPC port.
async fn serve(led: Arc<FakeAdmin>, stop: CancellationToken) -> u16 {
    let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let port = listener.local_addr().unwrap().port();
    let admin = flin_proto::admin::admin_server::AdminServer::new(AdminService(led));
    let incoming = tokio_stream::wrappers::TcpListenerStream::new(listener);
    tokio::spawn(
        tonic::transport::Server::builder()
            .add_service(admin)
            .serve_with_incoming_shutdown(incoming, stop.cancelled_owned()),
    );
    port - 1
}

fn phase(data: &Path) -> Phase {
    read_genesis(&data.join("cluster.json")).unwrap().1
}

#[tokio::test]
async fn cluster_is_formed_once_every_partition_has_a_leader_and_stops_on_request() {
    let dir = tempfile::tempdir().unwrap();
    let end = CancellationToken::new();
    let led = Arc::new(FakeAdmin::default());
    let base_port = serve(led.clone(), end.clone()).await;
    let options = options(&dir, 1, base_port);
    // A shell runs traps only between commands, so `sleep` runs in the background, and the trap has
    // to kill it.
    let program =
        script(&dir, "sleep 1000 & trap 'echo told; kill $!; exit 0' TERM; echo \"$@\"; wait");
    let (stop, stopped) = mpsc::channel(2);
    // The fake service responds in place of the shell, so the cluster may form before the trap is
    // installed.
    let read_log = || fs::read_to_string(options.data.join("node-0.log")).unwrap_or_default();

    let running = supervise(program, &options, stopped);
    tokio::pin!(running);
    let formed = async {
        while read_log().is_empty() || phase(&options.data) != Phase::Formed {
            tokio::time::sleep(Duration::from_millis(10)).await;
        }
    };
    tokio::select! {
        ended = &mut running => panic!("ended early: {ended:?}"),
        () = formed => {}
    }
    assert!(led.confirmed.load(Ordering::SeqCst));

    stop.send(()).await.unwrap();
    running.await.unwrap();
    let log = read_log();
    assert!(
        log.starts_with("server --end-with-parent --listen-when-ready --node-name=node-0 "),
        "{log}"
    );
    assert!(log.ends_with("told\n"), "{log}");
    end.cancel();
}

#[tokio::test]
async fn node_that_dies_at_startup_stops_the_cluster_and_its_output_is_shown() {
    let dir = tempfile::tempdir().unwrap();
    let program = script(&dir, "echo the disk is full; exit 3");
    let (_stop, stopped) = mpsc::channel(2);
    let error = supervise(program, &options(&dir, 3, 1), stopped).await.unwrap_err();
    let text = error.to_string();
    assert!(text.contains("exited unexpectedly (exit status: 3)"), "{text}");
    assert!(text.ends_with("the disk is full"), "{text}");
}

#[test]
fn nodes_have_ports_and_directories_of_their_own() {
    let dir = tempfile::tempdir().unwrap();
    let mut options = options(&dir, 3, 6380);
    options.server_flags = vec!["--log-level=debug".into()];
    let plan = Plan::make(&options).unwrap();
    assert_eq!(plan.genesis.replication_factor, 3);
    let peers: Vec<_> = plan.genesis.members.iter().map(|m| m.peer_address.as_str()).collect();
    assert_eq!(peers, ["127.0.0.1:6383", "127.0.0.1:6393", "127.0.0.1:6403"]);
    let arguments = plan.arguments(&plan.nodes[2]);
    assert!(arguments.contains(&"--resp-address=127.0.0.1:6400".to_owned()));
    assert!(arguments.iter().any(|a| a.starts_with("--data-dir=") && a.ends_with("/node-2")));
    assert_eq!(arguments.last().unwrap(), "--log-level=debug");
}

#[test]
fn nodes_share_a_quarter_of_the_memory() {
    let dir = tempfile::tempdir().unwrap();
    let plan = Plan::make(&options(&dir, 3, 6380)).unwrap();
    assert!((512 << 20..=4 << 30).contains(&plan.memory_bytes()));
    assert_eq!(
        parse_bytes_field("MemFree: 7 kB\nMemTotal:       24577436 kB\n", "MemTotal:"),
        Some(24_577_436 << 10)
    );
    assert_eq!(parse_bytes_field("nothing", "MemTotal:"), None);
}

#[test]
fn restart_reuses_the_cluster_and_rejects_different_options_or_a_second_instance() {
    let dir = tempfile::tempdir().unwrap();
    let first = Plan::make(&options(&dir, 3, 6380)).unwrap();
    first.write_bootstrap(Phase::Formed).unwrap();
    let genesis = first.genesis.clone();
    let data = first.data.clone();
    let error = Plan::make(&options(&dir, 3, 6380)).unwrap_err();
    assert!(matches!(error, DevError::InUse { .. }), "{error}");
    drop(first);

    let again = Plan::make(&options(&dir, 3, 6380)).unwrap();
    assert_eq!(again.genesis, genesis);
    assert_eq!(again.phase, Phase::Formed);
    drop(again);
    let error = Plan::make(&options(&dir, 1, 6380)).unwrap_err();
    assert!(error.to_string().contains("(3 nodes, 2 partitions, replication factor 3"), "{error}");
    assert!(Plan::make(&options(&dir, 3, 7000)).is_err());
    assert_eq!(phase(&data), Phase::Formed);
}

#[test]
fn ports_beyond_the_maximum_are_rejected() {
    let dir = tempfile::tempdir().unwrap();
    let error = Plan::make(&options(&dir, 3, 65_530)).unwrap_err();
    assert!(matches!(error, DevError::Ports { last: 65_554, .. }), "{error}");
    assert!(!dir.path().join("data").exists());
}

#[test]
fn ports_in_use_are_named() {
    let dir = tempfile::tempdir().unwrap();
    let listener = std::net::TcpListener::bind("127.0.0.1:0").unwrap();
    let port = listener.local_addr().unwrap().port();
    // The occupied port is the first node's gRPC port.
    let error = plan::check_ports(&options(&dir, 1, port - 1)).unwrap_err();
    let DevError::PortsInUse { ports } = &error else { panic!("{error}") };
    assert!(ports.contains(&port), "{ports:?}");
    assert!(error.to_string().contains(&port.to_string()), "{error}");
    assert!(error.to_string().contains("--base-port"), "{error}");
}

#[test]
fn long_port_list_is_abbreviated_with_a_count() {
    assert_eq!(format_ports(&[6380]), "port 6380 is");
    assert_eq!(format_ports(&[6380, 6381]), "ports 6380, 6381 are");
    let ports: Vec<u16> = (6380..6395).collect();
    assert_eq!(format_ports(&ports), "ports 6380, 6381, 6382, 6383, 6384 and 10 more are");
}
