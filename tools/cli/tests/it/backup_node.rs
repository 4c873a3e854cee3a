//! Tests `flin backup` against a node with no keys, checking which errors stop a command and which
//! do not.

use std::io::{BufRead, BufReader};
use std::path::PathBuf;
use std::process::Command;
use std::sync::{Arc, Mutex};
use std::{fs, thread};

use flin_proto::admin::admin_server::AdminServer;
use flin_proto::admin::backup_server::{Backup, BackupServer};
use flin_proto::admin::*;
use serde_json::Value;
use tonic::transport::Server;
use tonic::transport::server::TcpIncoming;
use tonic::{Code, Request, Response, Status};

use crate::command;
use crate::upgrade::FakeAdmin;

type RpcResult<T> = Result<Response<T>, Status>;

const CLUSTER_ID: &str = "00000000-0000-0000-0000-000000000007";

/// A node and a store for one test.
struct Fixture {
    address: String,
    store: PathBuf,
    /// If set, the node fails every call with this code.
    refusal: Arc<Mutex<Option<Code>>>,
}

impl Fixture {
    fn start() -> Self {
        let listener = std::net::TcpListener::bind("127.0.0.1:0").unwrap();
        listener.set_nonblocking(true).unwrap();
        let address = listener.local_addr().unwrap();

        let refusal = Arc::new(Mutex::new(None));
        let shared = refusal.clone();
        let check = move |request: Request<()>| {
            shared.lock().unwrap().map_or(Ok(request), |code| Err(Status::new(code, "no")))
        };

        thread::spawn(|| {
            tokio::runtime::Runtime::new().unwrap().block_on(async {
                let incoming =
                    TcpIncoming::from(tokio::net::TcpListener::from_std(listener).unwrap());
                Server::builder()
                    .add_service(AdminServer::with_interceptor(
                        FakeAdmin(Mutex::default()),
                        check.clone(),
                    ))
                    .add_service(BackupServer::with_interceptor(EmptyNode, check))
                    .serve_with_incoming(incoming)
                    .await
                    .unwrap();
            });
        });

        let name = format!("flin-cli-store-{}-{}", std::process::id(), address.port());
        Fixture { address: address.to_string(), store: std::env::temp_dir().join(name), refusal }
    }

    fn command(&self, task: &str) -> Command {
        let mut command = command(&format!("backup {task} -o json --address {}", self.address));
        command.env("FLIN_BACKUP_STORE", &self.store);
        command
    }

    /// Runs a command that is expected to succeed, and returns its result.
    fn result(&self, task: &str) -> Value {
        let output = self.command(task).output().unwrap();
        assert!(output.status.success(), "{task}: {output:?}");
        serde_json::from_str(str::from_utf8(&output.stdout).unwrap().lines().last().unwrap())
            .unwrap()
    }
}

impl Drop for Fixture {
    fn drop(&mut self) {
        let _ = fs::remove_dir_all(&self.store);
    }
}

struct EmptyNode;

#[tonic::async_trait]
impl Backup for EmptyNode {
    async fn get_positions(
        &self,
        _: Request<GetPositionsRequest>,
    ) -> RpcResult<GetPositionsResponse> {
        Ok(Response::new(GetPositionsResponse {
            cluster_id: CLUSTER_ID.into(),
            feature_level: 2,
            time_ms: jiff::Timestamp::now().as_millisecond().unsigned_abs(),
            positions: vec![LogPosition::default()],
            ..GetPositionsResponse::default()
        }))
    }

    async fn read_snapshot(
        &self,
        _: Request<ReadSnapshotRequest>,
    ) -> RpcResult<ReadSnapshotResponse> {
        Ok(Response::new(ReadSnapshotResponse::default()))
    }

    async fn read_users(&self, _: Request<ReadUsersRequest>) -> RpcResult<ReadUsersResponse> {
        Ok(Response::new(ReadUsersResponse::default()))
    }

    async fn read_log(&self, _: Request<ReadLogRequest>) -> RpcResult<ReadLogResponse> {
        Err(Status::unimplemented("read_log"))
    }

    async fn restore(&self, _: Request<RestoreRequest>) -> RpcResult<RestoreResponse> {
        Err(Status::unimplemented("restore"))
    }

    async fn set_demoted(&self, _: Request<SetDemotedRequest>) -> RpcResult<SetDemotedResponse> {
        Err(Status::unimplemented("set_demoted"))
    }

    async fn adopt_key_families(
        &self,
        _: Request<AdoptKeyFamiliesRequest>,
    ) -> RpcResult<AdoptKeyFamiliesResponse> {
        Err(Status::unimplemented("adopt_key_families"))
    }

    async fn hold_log(&self, _: Request<HoldLogRequest>) -> RpcResult<HoldLogResponse> {
        Err(Status::unimplemented("hold_log"))
    }

    async fn adopt_ties(&self, _: Request<AdoptTiesRequest>) -> RpcResult<AdoptTiesResponse> {
        Err(Status::unimplemented("adopt_ties"))
    }
}

#[test]
fn existing_name_is_an_error_and_nothing_is_deleted() {
    let node = Fixture::start();
    node.result("create --name a");
    node.result("create --name b");

    let output = node.command("create --name a --keep 1").output().unwrap();
    assert_eq!(output.status.code(), Some(65));
    assert!(str::from_utf8(&output.stderr).unwrap().contains("the backup a already exists"));
    assert_eq!(node.result("list")["backups"].as_array().unwrap().len(), 2);
}

#[test]
fn existing_name_is_accepted_on_request_and_nothing_is_deleted() {
    let node = Fixture::start();
    let results = ["a", "b", "a --keep 1"]
        .map(|rest| node.result(&format!("create --if-not-exists --name {rest}")));
    assert_eq!(results.map(|result| result["existed"].as_bool()), [false, false, true].map(Some));
    assert_eq!(node.result("list")["backups"].as_array().unwrap().len(), 2);

    let mut retry = node.command("create --name a");
    assert!(retry.env("FLIN_BACKUP_IF_NOT_EXISTS", "true").output().unwrap().status.success());
}

#[test]
fn retention_spares_one_off_backups_and_other_jobs() {
    let node = Fixture::start();
    for rest in [
        "manual",
        "long --keep 30",
        "series-1 --series s",
        "short-1 --keep 1",
        "short-2 --keep 1",
        "series-2 --series s --keep 1",
    ] {
        node.result(&format!("create --name {rest}"));
    }
    let names = || {
        let backups = node.result("list")["backups"].as_array().unwrap().clone();
        backups.iter().map(|backup| backup["name"].clone()).collect::<Vec<_>>()
    };
    assert_eq!(names(), ["manual", "long", "short-2", "series-2"]);

    node.result("prune --keep 1");
    assert_eq!(names(), ["manual", "short-2", "series-2"]);
}

#[test]
fn backup_succeeds_even_if_pruning_fails() {
    let node = Fixture::start();
    fs::create_dir_all(node.store.join(CLUSTER_ID).join("unreadable.json")).unwrap();
    let result = node.result("create --name new --keep 1");
    assert_eq!(result["name"], "new");
    assert!(result["prune_error"].as_str().unwrap().contains("unreadable.json"), "{result}");
}

#[test]
fn wrong_password_at_startup_has_the_same_exit_code_as_in_other_commands() {
    let node = Fixture::start();
    node.result("create");
    *node.refusal.lock().unwrap() = Some(Code::Unauthenticated);
    for task in ["create", "archive", "restore"] {
        assert_eq!(node.command(task).output().unwrap().status.code(), Some(2), "{task}");
    }
}

#[test]
fn watch_says_when_the_backup_is_gone() {
    let node = Fixture::start();
    node.result("create --name daily");
    let mut watch = node.command("watch daily --every 100ms").spawn().unwrap();
    let lines = BufReader::new(watch.stdout.take().unwrap()).lines().map(Result::unwrap);
    let mut reports = lines.map(|line| serde_json::from_str::<Value>(&line).unwrap());
    let first = reports.next();

    fs::remove_dir_all(&node.store).unwrap();
    let gone = reports.take(600).find(|report| report["exists"] == false);
    watch.kill().unwrap();
    watch.wait().unwrap();
    assert_eq!(first.unwrap()["exists"], true);
    assert_eq!(gone.unwrap()["watched"], "daily");
}

#[test]
fn running_archiver_exits_when_its_credentials_are_rejected() {
    for code in [Code::Unauthenticated, Code::PermissionDenied] {
        let node = Fixture::start();
        let mut archive = node.command("archive --every 100ms").spawn().unwrap();
        let mut lines = BufReader::new(archive.stdout.take().unwrap()).lines().map(Result::unwrap);
        assert!(lines.any(|line| line.contains("archived_until")));

        *node.refusal.lock().unwrap() = Some(code);
        let mut errors = BufReader::new(archive.stderr.take().unwrap()).lines().map(Result::unwrap);
        let advice = errors.find(|line| line.contains("start again")).unwrap();
        if advice.contains("trying again") {
            archive.kill().unwrap();
        }
        assert_eq!(archive.wait().unwrap().code(), Some(1), "{advice}");
    }
}
