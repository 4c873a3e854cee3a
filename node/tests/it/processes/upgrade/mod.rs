//! Tests upgrading a cluster from a release to this version while clients are using it.
//!
//! Nodes of both versions run side by side for a while. They restart in random order, and some of
//! them roll back to the release. One node joins and another is removed, so that snapshots are sent
//! in both directions. Then all nodes run this version and the upgrade is finalized. If that raises
//! the feature level, the release must no longer start. Otherwise, all nodes roll back to the
//! release.

mod founding;
mod keys;
mod old_data;
mod old_levels;
mod queues;
mod snapshots;
mod stored_nodes;
mod streams;

use std::collections::BTreeMap;
use std::fs;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::{Duration, Instant};

use flin_storage::feature_level::FeatureLevel;
use rand::rngs::StdRng;
use rand::seq::SliceRandom as _;
use rand::{Rng as _, SeedableRng as _};
use tokio::time::timeout;

use crate::processes::chaos::clients::Client;
use crate::processes::chaos::recorder::HistoryRecorder;
use crate::processes::chaos::replicas;
use crate::processes::cluster::{Cluster, wait_for_exit};
use crate::processes::place::Place;
use crate::processes::version::{Release, Version};
use crate::processes::{EXIT_RETIRED, EXIT_UNUSABLE_DATA, settled};
use crate::resp::wire::Wire;
use keys::Keys;
use queues::Queues;
use streams::Streams;

const PARTITIONS: u16 = 8;
const FIRST_MEMBERS: usize = 3;
const NODES: usize = FIRST_MEMBERS + 1;
/// The node that joins during the upgrade.
const JOINING: usize = FIRST_MEMBERS;
/// Settings that keep the logs small, so that they are truncated and the state is flushed to table
/// files during the test.
const SETTINGS: [(&str, &str); 2] = [("log-segment-bytes", "1MiB"), ("log-budget-bytes", "4MiB")];
/// How long the whole upgrade may take on a busy host.
const TIMEOUT: Duration = Duration::from_secs(600);

/// A cluster that is being upgraded.
struct Upgrade {
    release: &'static Release,
    cluster: Cluster,
    random: StdRng,
    recorder: Arc<HistoryRecorder>,
    keys: Keys,
    began: Instant,
}

impl Upgrade {
    async fn begin(release: &'static Release, seed: u64) -> Self {
        let places = (0..FIRST_MEMBERS).map(|_| Place::default()).collect();
        let released = Version::Released(release);
        let mut cluster = Cluster::start_version(released, places, PARTITIONS, &SETTINGS).await;
        assert_eq!(cluster.reserve(), JOINING);
        Upgrade {
            release,
            cluster,
            random: StdRng::seed_from_u64(seed),
            recorder: Arc::new(HistoryRecorder::new()),
            keys: Keys::default(),
            began: Instant::now(),
        }
    }

    /// Returns whether this version supports a newer feature level than the release.
    fn raises_level(&self) -> bool {
        self.release.level() < FeatureLevel::NEWEST
    }

    /// Runs nodes of both versions at the same time. At the end, all nodes but one run this
    /// version.
    async fn mix_versions(&mut self) {
        let (queues, streams) = self.start_clients("mixed").await;

        // All partition leaders run the release, so they send snapshots to a node of this version.
        self.cluster.launch(JOINING);
        self.all_settled().await;
        self.assert_got_snapshots(JOINING).await;

        for (node, version) in restarts(self.release, &mut self.random) {
            self.restart(node, version).await;
        }

        let leaving = self.random.random_range(0..FIRST_MEMBERS);
        for node in (0..NODES).filter(|node| *node != leaving) {
            if self.cluster.version(node) != Version::Current {
                self.restart(node, Version::Current).await;
            }
        }

        // Then send snapshots in the other direction, from this version to the release.
        self.replace(leaving, Version::Released(self.release)).await;
        self.assert_got_snapshots(leaving).await;

        self.assert_level_stays(leaving).await;
        self.stop_clients(queues, streams).await;
        self.compare_replicas().await;
    }

    /// Asserts that, while the node `older` runs the release, the cluster offers the features of
    /// the release's level and nothing newer.
    async fn assert_level_stays(&self, older: usize) {
        let mut wire = Wire::connect(self.cluster.resp_address(JOINING).parse().unwrap()).await;
        let reply = wire.query("ACL SETUSER ada").await;
        assert_eq!(reply, "OK");

        // The release would disable a user whose rules it cannot read.
        if self.release.level() < FeatureLevel::SIXTH {
            for rule in ["unordered", "-client|unordered", "(+client|unordered)"] {
                let reply = wire.query(&format!("ACL SETUSER ada {rule}")).await;
                assert!(reply.contains("is finalized"), "{rule}: {reply}");
            }
        }

        wire.check_pipeline(
            "Q.ADD probe ID a PAYLOAD a => [*
            Q.DELETE probe => :1",
        )
        .await;

        let finalized = self.cluster.finalize_upgrade(JOINING).await;
        if self.raises_level() {
            let rejection = finalized.expect_err("a node is older");
            let version = &self.release.version;
            let reason = format!("n{older} runs Flin {version}, which is older than others");
            assert!(rejection.message().starts_with(&reason), "{rejection}");
        } else {
            assert_eq!(finalized.expect("there is nothing to finalize"), self.release.level());
        }
    }

    /// Upgrades the last node and finalizes the upgrade.
    async fn finalize(&mut self) {
        for node in 0..NODES {
            self.cluster.set_version(node, Version::Current);
            self.cluster.launch(node);
        }
        self.all_settled().await;

        let (queues, streams) = self.start_clients("finalized").await;
        self.cluster
            .poll_status(JOINING, |answer| answer.feature_level == self.release.level().0)
            .await;
        let level = self.cluster.finalize_upgrade(self.random.random_range(0..NODES)).await;
        assert_eq!(level.expect("all nodes run this version"), FeatureLevel::NEWEST);
        for node in 0..NODES {
            let newest = FeatureLevel::NEWEST.0;
            self.cluster.poll_status(node, |answer| answer.feature_level == newest).await;
        }

        self.cluster.poll_status(JOINING, |answer| settled(answer, NODES)).await;
        self.keys.renew(&mut || client(&self.cluster, &mut self.random, &self.recorder)).await;
        self.stop_clients(queues, streams).await;
    }

    /// Kills all processes at the same time, restarts them, and reads everything that was ever
    /// written.
    async fn read_after_kill(&mut self) {
        (0..NODES).for_each(|node| self.cluster.kill(node));
        (0..NODES).for_each(|node| self.cluster.launch(node));
        self.all_settled().await;
        let reader = client(&self.cluster, &mut self.random, &self.recorder);
        let verdict = self.keys.read_all(reader, &self.recorder).await;
        self.report(&format!("everything is read after the end of all processes: {verdict}"));
        self.compare_replicas().await;
    }

    /// Asserts that the release fails to start on every data directory, without modifying it.
    async fn assert_release_is_refused(&mut self) {
        for node in 0..NODES {
            let data = self.cluster.data(node);
            let before = files(&data);

            self.cluster.set_version(node, Version::Released(self.release));
            let mut process = self.cluster.command(node).spawn().expect("flin-node starts");
            assert_eq!(wait_for_exit(&mut process).await.code(), Some(EXIT_UNUSABLE_DATA));

            let reason = format!(
                "the data directory {} has format {}, this version reads up to {}; start the newer \
                 version of Flin again",
                data.display(),
                FeatureLevel::NEWEST,
                self.release.level()
            );
            let log = self.cluster.log(node);
            assert!(log.contains(&reason), "{reason}\nis not in\n{log}");
            assert!(before == files(&data), "the release changed {}", data.display());
        }
    }

    /// Rolls all nodes back to the release, and checks that it serves clients and has everything
    /// that was ever written.
    async fn roll_back(&mut self) {
        for node in 0..NODES {
            self.cluster.set_version(node, Version::Released(self.release));
            self.cluster.launch(node);
        }
        self.all_settled().await;
        let (queues, streams) = self.start_clients("returned").await;
        self.stop_clients(queues, streams).await;
        self.read_after_kill().await;
    }

    async fn start_clients(&mut self, phase: &str) -> (Queues, Streams) {
        let mut client = || client(&self.cluster, &mut self.random, &self.recorder);
        self.keys.renew(&mut client).await;
        (Queues::start(phase, &mut client), Streams::start(phase, &mut client))
    }

    async fn stop_clients(&mut self, queues: Queues, streams: Streams) {
        let keys = self.keys.stop(&self.recorder).await;
        let queues = queues.stop().await;
        let streams = streams.stop().await;
        self.report(&format!("keys: {keys}\n  queues: {queues}\n  streams: {streams}"));
    }

    /// Restarts a node with `version` after either a clean shutdown or a crash, and waits until
    /// clients are being served.
    async fn restart(&mut self, node: usize, version: Version) {
        let crash = self.random.random_bool(0.5);
        if crash {
            self.cluster.kill(node);
        } else {
            let status = self.cluster.terminate(node).await;
            assert!(status.success(), "node {node} exited with {status}");
        }

        self.cluster.set_version(node, version);
        self.cluster.launch(node);
        self.cluster.ready().await;
        for node in 0..NODES {
            let is_whole = |answer: &flin_proto::admin::Cluster| {
                answer.leaderless == 0 && answer.under_replicated == 0
            };
            self.cluster.poll_status(node, is_whole).await;
        }

        self.keys.renew(&mut || client(&self.cluster, &mut self.random, &self.recorder)).await;
        let end = if crash { "a crash" } else { "an orderly end" };
        self.report(&format!("node {node} runs {version} after {end}"));
    }

    /// Removes a node from the cluster and lets it rejoin as a new node that runs `version`.
    async fn replace(&mut self, node: usize, version: Version) {
        let member = self.cluster.member(JOINING, node).await;
        self.cluster.drain(JOINING, &[member.node_id]).await;
        let is_empty = |answer: &flin_proto::admin::Cluster| {
            answer.members.iter().any(|m| m.node_id == member.node_id && m.holds == 0)
        };
        self.cluster.poll_status(JOINING, is_empty).await;
        self.cluster.remove(JOINING, member.node_id).await;
        assert_eq!(self.cluster.ended(node).await.code(), Some(EXIT_RETIRED));

        self.cluster.set_version(node, version);
        self.cluster.launch(node);
        self.all_settled().await;
        assert!(self.cluster.member(JOINING, node).await.node_id > member.node_id);
        self.report(&format!("node {node} was removed, and joined again with {version}"));
    }

    async fn assert_got_snapshots(&self, node: usize) {
        let installed = self.cluster.metric(node, "flin_snapshots_installed_total").await;
        assert!(installed > 0.0, "node {node} has replicas, but got no snapshot");
    }

    /// Waits until every node is ready and every partition has all its replicas on the planned
    /// nodes.
    async fn all_settled(&self) {
        self.cluster.ready().await;
        for node in 0..NODES {
            self.cluster.poll_status(node, |answer| settled(answer, NODES)).await;
        }
    }

    /// Stops all nodes and compares the replicas on their disks. No client may be writing.
    async fn compare_replicas(&mut self) {
        self.all_settled().await;
        let records = replicas::stop_and_compare(&mut self.cluster, NODES, PARTITIONS).await;
        for node in 0..NODES {
            let log = self.cluster.log(node);
            assert!(!log.contains("panicked at"), "a thread of node {node} panicked:\n{log}");
        }
        self.report(&format!("{records} records are the same in all replicas"));
    }

    fn report(&self, event: &str) {
        println!("{:5.1} s  {event}", self.began.elapsed().as_secs_f64());
    }
}

/// Creates a client that may connect to any node.
fn client(cluster: &Cluster, random: &mut StdRng, recorder: &Arc<HistoryRecorder>) -> Client {
    let addresses = (0..NODES)
        .flat_map(|node| [cluster.resp_address(node), cluster.cluster_resp_address(node)]);
    Client {
        number: random.random(),
        addresses: Arc::new(addresses.collect()),
        rng: StdRng::from_rng(random),
        recorder: recorder.clone(),
        connection: None,
    }
}

/// Returns a random sequence of restarts, each as a node and its new version. Every founding member
/// is upgraded, and at least one node is rolled back along the way.
fn restarts(release: &'static Release, random: &mut StdRng) -> Vec<(usize, Version)> {
    let mut nodes: Vec<usize> = (0..FIRST_MEMBERS).collect();
    nodes.shuffle(random);
    let mut upgraded = vec![JOINING];
    let mut restarts = Vec::new();
    for (position, node) in nodes.into_iter().enumerate() {
        restarts.push((node, Version::Current));
        upgraded.push(node);
        if position == 0 || random.random_bool(0.5) {
            let back = upgraded.swap_remove(random.random_range(0..upgraded.len()));
            restarts.push((back, Version::Released(release)));
        }
    }
    restarts
}

/// Returns the contents of all files under a directory, keyed by path.
fn files(dir: &Path) -> BTreeMap<PathBuf, Vec<u8>> {
    let mut files = BTreeMap::new();
    for entry in fs::read_dir(dir).expect("a folder") {
        let path = entry.expect("an entry").path();
        if path.is_dir() {
            files.extend(self::files(&path));
        } else {
            files.insert(path.clone(), fs::read(&path).expect("a file"));
        }
    }
    files
}

async fn upgrade_from(release: &'static Release) {
    let seed = std::env::var("UPGRADE_SEED").map_or_else(
        |_| rand::random::<u32>().into(),
        |seed| seed.parse::<u64>().expect("UPGRADE_SEED is a number"),
    );
    println!("from {}, UPGRADE_SEED={seed}", release.version);

    let all = async {
        let mut upgrade = Upgrade::begin(release, seed).await;
        upgrade.mix_versions().await;
        upgrade.finalize().await;
        upgrade.read_after_kill().await;
        if upgrade.raises_level() {
            upgrade.assert_release_is_refused().await;
        } else {
            upgrade.roll_back().await;
        }
    };
    timeout(TIMEOUT, all).await.expect("the upgrade finishes in time");
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "needs the last release"]
async fn cluster_is_upgraded_under_load_and_can_be_downgraded_until_finalized() {
    upgrade_from(Release::last()).await;
}
