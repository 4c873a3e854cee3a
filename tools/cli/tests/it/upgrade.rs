//! The versions of nodes, and the end of an upgrade. Each test has a node of its own, because the end is for ever.

use std::sync::Mutex;
use std::thread;

use flin_proto::admin::admin_server::{Admin, AdminServer};
use flin_proto::admin::*;
use serde_json::{Value, json};
use tonic::transport::Server;
use tonic::transport::server::TcpIncoming;
use tonic::{Request, Response, Status};

use crate::{answer, failure};

type RpcResult<T> = Result<Response<T>, Status>;

/// A node that knows the versions of its cluster.
pub struct FakeAdmin(pub Mutex<Cluster>);

/// The address of a node of a cluster with these versions, which uses feature level 1.
fn node_of(versions: &[&str]) -> String {
    let member = |(node_id, version): (u64, &&str)| Member {
        node_id,
        name: format!("demo-{}", node_id - 1),
        alive: true,
        version: (*version).to_owned(),
        feature_level: if *version == "0.1.0" { 1 } else { 2 },
        ..Member::default()
    };
    let cluster = Cluster {
        cluster_id: "00000000-0000-0000-0000-000000000007".to_owned(),
        formed: true,
        meta_led: true,
        members: (1..).zip(versions).map(member).collect(),
        feature_level: 1,
        oldest_version: "0.1.0".to_owned(),
        ..Cluster::default()
    };
    serve(cluster)
}

fn serve(cluster: Cluster) -> String {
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
        if let Some(older) = cluster.members.iter().find(|member| member.feature_level == 1) {
            let words =
                format!("{} runs Flin {}, which is older than others", older.name, older.version);
            return Err(Status::failed_precondition(words));
        }
        (cluster.feature_level, cluster.oldest_version) = (2, "0.2.0".to_owned());
        Ok(Response::new(FinalizeUpgradeResponse { feature_level: 2 }))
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
        Err(Status::unimplemented("list_partitions"))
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
fn upgrade_is_finalized_once_and_repeating_it_is_no_error() {
    let node = node_of(&["0.2.0", "0.2.0", "0.2.0"]);
    let done = answer(&format!("--address {node} cluster finalize"));
    assert!(done.contains("feature level 2, and versions before 0.2.0 do not start"), "{done}");
    let again = answer(&format!("--address {node} cluster finalize -o json"));
    let again: Value = serde_json::from_str(&again).unwrap();
    assert_eq!(again, json!({"raised": false, "featureLevel": 2, "oldestVersion": "0.2.0"}));
}

#[test]
fn refusal_names_the_older_node_and_says_what_is_missing() {
    let node = node_of(&["0.2.0", "0.1.0", "0.2.0"]);
    let (code, words) = failure(&format!("--address {node} cluster finalize"));
    assert_eq!(code, 11, "{words}");
    assert!(words.contains("refused: demo-1 runs Flin 0.1.0"), "{words}");
    assert!(words.contains("when every node runs the new version"), "{words}");
}

#[test]
fn node_of_the_first_release_cannot_finalize() {
    let node = serve(Cluster { formed: true, ..Cluster::default() });
    let (code, words) = failure(&format!("--address {node} cluster finalize"));
    assert_eq!(code, 11, "{words}");
    assert!(words.contains("runs the first release of Flin"), "{words}");
}

#[test]
fn status_names_the_nodes_of_each_version() {
    let node = node_of(&["0.1.0", "0.1.0", "0.2.0"]);
    let status = answer(&format!("--address {node} cluster status"));
    assert!(status.contains("0.1.0 on demo-0, demo-1; 0.2.0 on demo-2\n"), "{status}");
    assert!(status.contains("level 1, for nodes from version 0.1.0 on\n"), "{status}");
}

#[test]
fn number_of_raft_groups_can_be_set_only_after_the_upgrade() {
    let older = node_of(&["0.2.0", "0.2.0", "0.2.0"]);
    let (code, words) = failure(&format!("--address {older} cluster raft-groups --set 2"));
    assert_eq!(code, 11, "{words}");
    assert!(words.contains("flin cluster finalize"), "{words}");

    let node = serve(Cluster { feature_level: 3, partitions: 64, ..Cluster::default() });
    let fixed = |option: &str| {
        let listing = answer(&format!("--address {node} cluster raft-groups {option} -o json"));
        serde_json::from_str::<Value>(&listing).unwrap()["fixed"].clone()
    };
    assert_eq!(fixed("--set 2"), json!(2));
    assert_eq!(fixed("--auto"), Value::Null);
}
