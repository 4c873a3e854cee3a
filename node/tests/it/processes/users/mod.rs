//! Tests users and their permissions on real nodes.

mod every_command;
mod grpc;
mod names;
mod replication;
mod resp;

use std::time::{Duration, Instant};

use base64::prelude::{BASE64_STANDARD, Engine as _};

use super::cluster::{Cluster, TIMEOUT};
use crate::resp::wire::Wire;

/// The password of most users in these tests.
const PASSWORD: &str = "s3cret";

async fn connect(cluster: &Cluster, node: usize) -> Wire {
    Wire::connect(cluster.resp_address(node).parse().unwrap()).await
}

async fn log_in(cluster: &Cluster, node: usize, user: &str, password: &str) -> Wire {
    let mut wire = connect(cluster, node).await;
    wait_for_reply(&mut wire, &format!("AUTH {user} {password}"), "OK").await;
    wire
}

/// Starts one node and returns it with two connections: one for the default user, and one for the
/// user `ada`, who has `rules`.
async fn with_user(rules: &str) -> (Cluster, Wire, Wire) {
    let cluster = Cluster::start(1, 2, &[]).await;
    let mut admin = connect(&cluster, 0).await;
    set_user(&mut admin, &format!("ada on >{PASSWORD} {rules}")).await;
    let ada = log_in(&cluster, 0, "ada", PASSWORD).await;
    (cluster, admin, ada)
}

async fn set_user(admin: &mut Wire, arguments: &str) {
    wait_for_reply(admin, &format!("ACL SETUSER {arguments}"), "OK").await;
}

async fn wait_for_reply(wire: &mut Wire, request: &str, part: &str) {
    let deadline = Instant::now() + TIMEOUT;
    loop {
        match wire.query(request).await {
            reply if reply.contains(part) => return,
            reply => assert!(Instant::now() < deadline, "{request}: {reply}"),
        }
        tokio::time::sleep(Duration::from_millis(20)).await;
    }
}

/// Runs a script in which each line consists of a request, ` => ` and the expected prefix of its
/// reply.
async fn expect(wire: &mut Wire, script: &str) {
    for line in script.lines() {
        let (request, expected) = line.trim().split_once(" => ").unwrap();
        let reply = wire.query(request).await;
        assert!(reply.starts_with(expected), "{request}: {reply}");
    }
}

fn basic_auth_header(user: &str) -> String {
    format!("Basic {}", BASE64_STANDARD.encode(format!("{user}:{PASSWORD}")))
}

fn authenticated_request<T>(user: &str, message: T) -> tonic::Request<T> {
    let mut request = tonic::Request::new(message);
    request.metadata_mut().insert("authorization", basic_auth_header(user).parse().unwrap());
    request
}
