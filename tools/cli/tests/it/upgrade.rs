//! Tests for node versions and finalizing an upgrade. Each test has its own node, because
//! finalizing is irreversible.

use std::sync::Mutex;
use std::thread;

use flin_proto::admin::admin_server::{Admin, AdminServer};
use flin_proto::admin::member::State;
use flin_proto::admin::*;
use serde_json::{Value, json};
use tonic::transport::Server;
use tonic::transport::server::TcpIncoming;
use tonic::{Request, Response, Status};

use crate::{answer, run_err};

type RpcResult<T> = Result<Response<T>, Status>;

/// A fake admin service that knows the versions of its cluster's nodes.
pub struct FakeAdmin(pub Mutex<Cluster>);

/// The changes requested by a simulated second command, which runs concurrently with the first
/// change that the node receives.
const OTHER_DRAINED: u64 = 5;
const OTHER_MAX_MOVES: u32 = 9;

/// Starts a node in a cluster at feature level 5 whose members run these versions, and returns its
/// address.
fn start_node_with_versions(versions: &[&str]) -> String {
    let member = |(node_id, version): (u64, &&str)| Member {
        node_id,
        name: format!("demo-{}", node_id - 1),
        alive: true,
        version: (*version).to_owned(),
        feature_level: if *version == "0.5.0" { 5 } else { 6 },
        ..Member::default()
    };

    let cluster = Cluster {
        cluster_id: "00000000-0000-0000-0000-000000000007".to_owned(),
        formed: true,
        meta_led: true,
        members: (1..).zip(versions).map(member).collect(),
        feature_level: 5,
        oldest_version: "0.5.0".to_owned(),
        ..Cluster::default()
    };
    serve(cluster)
}

pub fn serve(cluster: Cluster) -> String {
    let listener = std::net::TcpListener::bind("127.0.0.1:0").unwrap();
    listener.set_nonblocking(true).unwrap();
    let address = listener.local_addr().unwrap().to_string();
    thread::spawn(|| {
        tokio::runtime::Runtime::new().unwrap().block_on(async {
            let incoming = TcpIncoming::from(tokio::net::TcpListener::from_std(listener).unwrap());
            let admin = AdminServer::new(FakeAdmin(Mutex::new(cluster)));
            Server::builder().add_service(admin).serve_with_incoming(incoming).await.unwrap();
        });
    });
    address
}

#[tonic::async_trait]
impl Admin for FakeAdmin {
    async fn get_cluster(&self, _: Request<GetClusterRequest>) -> RpcResult<Cluster> {
        Ok(Response::new(self.0.lock().unwrap().clone()))
    }

    async fn finalize_upgrade(
        &self,
        _: Request<FinalizeUpgradeRequest>,
    ) -> RpcResult<FinalizeUpgradeResponse> {
        let mut cluster = self.0.lock().unwrap();
        if let Some(older) = cluster.members.iter().find(|member| member.feature_level == 5) {
            let message =
                format!("{} runs Flin {}, which is older than others", older.name, older.version);
            return Err(Status::failed_precondition(message));
        }
        cluster.feature_level = 6;
        cluster.oldest_version = "0.6.0".to_owned();
        Ok(Response::new(FinalizeUpgradeResponse { feature_level: 6 }))
    }

    /// Reports all partitions as one day ahead while any member has a defect.
    async fn reset_time(&self, request: Request<ResetTimeRequest>) -> RpcResult<ResetTimeResponse> {
        let mut cluster = self.0.lock().unwrap();
        assert_eq!(request.into_inner().cluster_id, cluster.cluster_id);

        let mut response = ResetTimeResponse::default();
        if cluster.members.iter().any(|member| !member.defects.is_empty()) {
            response = ResetTimeResponse { partitions: cluster.partitions, ahead_ms: 86_400_000 };
        }
        cluster.members.iter_mut().for_each(|member| member.defects.clear());
        Ok(Response::new(response))
    }

    async fn set_raft_groups(
        &self,
        request: Request<SetRaftGroupsRequest>,
    ) -> RpcResult<SetRaftGroupsResponse> {
        self.0.lock().unwrap().fixed_raft_groups = request.into_inner().count;
        Ok(Response::new(SetRaftGroupsResponse {}))
    }

    async fn list_partitions(
        &self,
        _: Request<ListPartitionsRequest>,
    ) -> RpcResult<ListPartitionsResponse> {
        let partition =
            Partition { last_slot: 16_383, adding: 2, raft_group: 1, ..Partition::default() };
        Ok(Response::new(ListPartitionsResponse { partitions: vec![partition] }))
    }

    async fn get_node(&self, _: Request<GetNodeRequest>) -> RpcResult<Node> {
        Err(Status::unimplemented("get_node"))
    }

    async fn confirm_formed(
        &self,
        _: Request<ConfirmFormedRequest>,
    ) -> RpcResult<ConfirmFormedResponse> {
        Err(Status::unimplemented("confirm_formed"))
    }

    async fn step_down(&self, _: Request<StepDownRequest>) -> RpcResult<StepDownResponse> {
        Err(Status::unimplemented("step_down"))
    }

    async fn set_draining(&self, _: Request<SetDrainingRequest>) -> RpcResult<SetDrainingResponse> {
        Err(Status::unimplemented("set_draining"))
    }

    async fn update_draining(
        &self,
        request: Request<UpdateDrainingRequest>,
    ) -> RpcResult<UpdateDrainingResponse> {
        let request = request.into_inner();
        for member in &mut self.0.lock().unwrap().members {
            if request.undo_node_ids.contains(&member.node_id) {
                member.set_state(State::Serving);
            } else if request.drain_node_ids.contains(&member.node_id)
                || member.node_id == OTHER_DRAINED
            {
                member.set_state(State::Draining);
            }
        }
        Ok(Response::new(UpdateDrainingResponse {}))
    }

    async fn update_rebalance(
        &self,
        request: Request<UpdateRebalanceRequest>,
    ) -> RpcResult<UpdateRebalanceResponse> {
        let request = request.into_inner();
        let settings = RebalanceSettings {
            paused: request.paused.unwrap_or_default(),
            max_moves: request.max_moves.unwrap_or(OTHER_MAX_MOVES),
            ..RebalanceSettings::default()
        };
        self.0.lock().unwrap().rebalance.get_or_insert_default().settings = Some(settings);
        Ok(Response::new(UpdateRebalanceResponse {}))
    }

    async fn remove_member(
        &self,
        _: Request<RemoveMemberRequest>,
    ) -> RpcResult<RemoveMemberResponse> {
        Err(Status::unimplemented("remove_member"))
    }

    async fn configure(&self, _: Request<ConfigureRequest>) -> RpcResult<ConfigureResponse> {
        Err(Status::unimplemented("configure"))
    }

    async fn recover(&self, _: Request<RecoverRequest>) -> RpcResult<RecoverResponse> {
        Err(Status::unimplemented("recover"))
    }
}

#[test]
fn finalizing_an_upgrade_is_idempotent() {
    let node = start_node_with_versions(&["0.6.0", "0.6.0", "0.6.0"]);
    let done = answer(&format!("--address {node} cluster finalize"));
    assert!(
        done.contains("feature level 6, and versions before 0.6.0 can no longer start"),
        "{done}"
    );
    let again = answer(&format!("--address {node} cluster finalize -o json"));
    let again: Value = serde_json::from_str(&again).unwrap();
    assert_eq!(again, json!({"raised": false, "featureLevel": 6, "oldestVersion": "0.6.0"}));
}

#[test]
fn rejection_names_the_older_node_and_says_what_is_missing() {
    let node = start_node_with_versions(&["0.6.0", "0.5.0", "0.6.0"]);
    let (code, message) = run_err(&format!("--address {node} cluster finalize"));
    assert_eq!(code, 11, "{message}");
    assert!(message.contains("refused: demo-1 runs Flin 0.5.0"), "{message}");
    assert!(message.contains("when every node runs the new version"), "{message}");
}

#[test]
fn status_names_the_nodes_of_each_version() {
    let node = start_node_with_versions(&["0.5.0", "0.5.0", "0.6.0"]);
    let status = answer(&format!("--address {node} cluster status"));
    assert!(status.contains("0.5.0 on demo-0, demo-1; 0.6.0 on demo-2\n"), "{status}");
    assert!(status.contains("level 5, for nodes of version 0.5.0 or later\n"), "{status}");
}

#[test]
fn number_of_raft_groups_can_be_fixed_and_made_automatic_again() {
    let node = serve(Cluster { partitions: 64, ..Cluster::default() });
    let fixed = |option: &str| {
        let listing = answer(&format!("--address {node} cluster raft-groups {option} -o json"));
        serde_json::from_str::<Value>(&listing).unwrap()["fixed"].clone()
    };
    assert_eq!(fixed("--set 2"), json!(2));
    assert_eq!(fixed("--auto"), Value::Null);
}

fn five_nodes() -> String {
    let member = |node_id| Member { node_id, name: format!("n{node_id}"), ..Member::default() };
    serve(Cluster { members: (1..=5).map(member).collect(), ..Cluster::default() })
}

fn run_json(node: &str, command: &str) -> Value {
    serde_json::from_str(&answer(&format!("--address {node} cluster {command} -o json"))).unwrap()
}

#[test]
fn two_concurrent_drains_both_take_effect() {
    let node = five_nodes();
    assert_eq!(run_json(&node, "drain n4 --no-wait")["state"], "draining");
    let members = run_json(&node, "members");
    assert_eq!([&members[3]["state"], &members[4]["state"]], ["draining", "draining"]);

    assert_eq!(run_json(&node, "drain n4 --undo")["state"], "serving");
    assert_eq!(run_json(&node, "members")[4]["state"], "draining");
}

#[test]
fn two_concurrent_rebalance_settings_both_take_effect() {
    let node = five_nodes();
    let settings = &run_json(&node, "rebalance --pause")["settings"];
    assert_eq!(settings["paused"], true);
    assert_eq!(settings["maxMoves"], OTHER_MAX_MOVES);
}
