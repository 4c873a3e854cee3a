//! Tests how real node processes handle jumps of their wall clocks.

use std::fs::{self, File};
use std::path::{Path, PathBuf};
use std::process::Command;
use std::time::{Duration, Instant};

use flin_proto::admin::{Cluster as ClusterStatus, ResetTimeRequest};
use tempfile::TempDir;

use super::cluster::{CLUSTER_ID, Cluster, TIMEOUT};
use super::place::Place;
use super::retry_until_ok;
use super::version::Version;

const DAY_S: u64 = 86_400;

/// The source of a library that shifts the wall clock forward by one second for each byte in the
/// file that `SHIFT_FILE` names.
const SHIFTED_CLOCK: &str = r#"
#define _GNU_SOURCE
#include <dlfcn.h>
#include <stdlib.h>
#include <sys/stat.h>
#include <time.h>

int clock_gettime(clockid_t clock, struct timespec *now) {
    static int (*real)(clockid_t, struct timespec *);
    struct stat shift;
    if (!real) real = dlsym(RTLD_NEXT, "clock_gettime");
    if (real(clock, now) != 0) return -1;
    if (clock == CLOCK_REALTIME && stat(getenv("SHIFT_FILE"), &shift) == 0) now->tv_sec += shift.st_size;
    return 0;
}
"#;

/// Compiles the C source `code` into a shared library in `dir`, for a node to preload.
pub(super) fn compile_library(dir: &Path, code: &str) -> PathBuf {
    let source = dir.join("preload.c");
    let library = dir.join("preload.so");
    fs::write(&source, code).expect("it is written");

    let mut compile = Command::new("cc");
    compile.args(["-shared", "-fPIC", "-o"]).args([&library, &source]);
    assert!(compile.status().expect("cc is installed, because Rust links with it").success());
    library
}

struct Clocks(TempDir);

impl Clocks {
    /// Starts three nodes whose clocks the test can set.
    async fn start() -> (Clocks, Cluster) {
        let directory = tempfile::tempdir().expect("a directory");
        let library = compile_library(directory.path(), SHIFTED_CLOCK);

        let places = (0..3).map(|_| Place::default()).collect();
        let mut cluster = Cluster::new(Version::Current, places, 4, &[]);
        for node in 0..3 {
            cluster.set_variable(node, "LD_PRELOAD", library.clone());
            cluster.set_variable(node, "SHIFT_FILE", directory.path().join(node.to_string()));
        }
        cluster.form().await;
        cluster.regroup(1).await;
        (Clocks(directory), cluster)
    }

    fn set(&self, node: usize, ahead_s: u64) {
        let file = File::create(self.0.path().join(node.to_string())).expect("a file");
        file.set_len(ahead_s).expect("it is sparse");
    }
}

/// Sets a key with a TTL of `ms` milliseconds unless the key already exists. Returns whether the
/// key was set.
async fn lock(cluster: &Cluster, node: usize, key: &str, ms: u64) -> bool {
    let redis = cluster.redis(node).await;
    let mut set = redis::cmd("SET");
    set.arg(key).arg(1).arg("NX").arg("PX").arg(ms);
    let reply: Option<String> =
        retry_until_ok(|| async { set.query_async(&mut redis.clone()).await }).await;
    reply.is_some()
}

async fn assert_lock_expires(cluster: &Cluster, key: &str) {
    let deadline = Instant::now() + TIMEOUT;
    lock(cluster, 0, key, 200).await;
    while !lock(cluster, 0, key, 200).await {
        assert!(Instant::now() < deadline, "{key} does not expire");
        tokio::time::sleep(Duration::from_millis(50)).await;
    }
}

fn defect_reasons(answer: &ClusterStatus) -> Vec<&str> {
    answer
        .members
        .iter()
        .flat_map(|member| &member.defects)
        .map(|defect| defect.reason.as_str())
        .collect()
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "needs running nodes"]
async fn leader_with_a_clock_jump_expires_no_keys_and_leads_again_once_corrected() {
    let (clocks, cluster) = Clocks::start().await;
    let leader = cluster.leader(0).await;
    let leads = |answer: &ClusterStatus| answer.raft_groups[0].leader == leader as u64 + 1;
    lock(&cluster, leader, "{app}session", 3_600_000).await;

    clocks.set(leader, DAY_S);
    assert!(!lock(&cluster, leader, "{app}session", 1).await);
    cluster
        .poll_status(0, |answer| defect_reasons(answer) == ["ClockSkew"] && !leads(answer))
        .await;
    let offset = cluster.metric(leader, "flin_clock_offset_seconds").await;
    assert_eq!((offset / 60.0).round(), 24.0 * 60.0);

    clocks.set(leader, 0);
    cluster.poll_status(0, |answer| defect_reasons(answer).is_empty() && leads(answer)).await;
    assert_lock_expires(&cluster, "{app}lock").await;
    assert!(!lock(&cluster, leader, "{app}session", 1).await);
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "needs running nodes"]
async fn forward_jump_of_all_clocks_is_reported_and_the_time_can_be_reset() {
    let (clocks, cluster) = Clocks::start().await;
    lock(&cluster, 0, "{app}session", 3_600_000).await;
    (0..3).for_each(|node| clocks.set(node, DAY_S));
    assert_lock_expires(&cluster, "{app}session").await;

    (0..3).for_each(|node| clocks.set(node, 0));
    let mut admin = cluster.wait_for(0, |answer| defect_reasons(answer) == ["TimeAhead"]).await;
    let request = || ResetTimeRequest { cluster_id: CLUSTER_ID.into() };
    let reset = admin.reset_time(request()).await.expect("it is reset").into_inner();
    assert_eq!((reset.partitions, reset.ahead_ms.div_ceil(3_600_000)), (1, 24));

    cluster.poll_status(0, |answer| defect_reasons(answer).is_empty()).await;
    assert_lock_expires(&cluster, "{app}lock").await;
    assert_eq!(admin.reset_time(request()).await.expect("no error").into_inner().partitions, 0);
}
